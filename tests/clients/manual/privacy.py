"""With default settings, no stranger finds a secret through any port, route, word, log or file."""

import re
import socket
import stat
from collections.abc import Callable, Iterator
from pathlib import Path

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
from kazoo.security import CREATOR_ALL_ACL

from ..ensemble import Server, four_letter, free_port
from ..findings import binary
from ..harness import Context, check, equal, test, until
from .containers import Container
from .passwords import can_take_over
from .runbook import ROOT

MARK = "planted"
# The settings that hold a secret. The key store is unused, because no port has TLS.
SETTINGS = {
    "ssl.keyStore.password": f"{MARK}-store",
    "DigestAuthenticationProvider.superDigest": f"super:{MARK}AAAAAAAAAAAAAAAAAAAA=",
}
PATHS = ("/", "/vault", f"/vault/{MARK}-name", "/changed", "/deleted")
CALLERS = ("", "Authorization: digest eve:anything\r\n", "Authorization: ip\r\n")


def plant(address: str) -> KazooClient:
    """Writes secrets into protected, overwritten and deleted znodes. Returns their owner."""
    owner = KazooClient(address, auth_data=[("digest", f"{MARK}-user:{MARK}-login")])
    owner.start()
    owner.create("/vault", f"{MARK}-protected".encode(), acl=CREATOR_ALL_ACL)
    owner.create(PATHS[2], ephemeral=True, acl=CREATOR_ALL_ACL)
    owner.get(PATHS[2], watch=lambda _: None)
    owner.create("/changed", f"{MARK}-overwritten".encode())
    owner.set("/changed", b"public")
    owner.create("/deleted", f"{MARK}-deleted".encode())
    owner.delete("/deleted")
    return owner


def request(host: str, port: int, target: str, headers: str) -> str:
    """The response, or the start of a stream."""
    received = b""
    with socket.create_connection((host, port), timeout=10) as connection:
        connection.sendall(f"GET {target} HTTP/1.0\r\nHost: localhost\r\n{headers}\r\n".encode())
        while part := connection.recv(1 << 20):
            received += part
            if b"event-stream" in received and b"data:" in received:
                break
    return received.decode("latin-1")


def responses(address: str, ports: list[int]) -> Iterator[tuple[str, str]]:
    """What strangers get from the client port, and from these HTTP ports."""
    host, _, client_port = address.partition(":")
    table = (ROOT / "docs/http.md").read_text()
    routes = re.findall(r"`GET (\w+)`", table)
    for port in ports:
        commands = re.findall(r'href="([^"]+)"', request(host, port, "/commands", ""))
        known = [path for path in PATHS if MARK not in path]
        queries = [f"path={path}&q={MARK[:4]}{more}" for path in known for more in ("", "&version=0")]
        pages = [f"/console/api/{route}?{query}" for route in routes for query in queries]
        for target in ["/metrics", *commands, *pages]:
            yield from ((f"{target} with {caller!r}", request(host, port, target, caller)) for caller in CALLERS)
    for word in re.findall(r"`(\w{4})`", table.split("| **word** |")[1].splitlines()[0]):
        yield word, four_letter(int(client_port), word, host=host) or ""
    guest = KazooClient(address, auth_data=[("digest", "eve:anything")])
    guest.start()
    for path in PATHS:
        for read in (guest.get, guest.get_children, guest.get_acls):
            try:
                yield f"{read.__name__} of {path}", repr(read(path))
            except KazooException:
                continue
    guest.stop()


def open_files(directory: Path) -> Iterator[Path]:
    """The files below a directory that another user can read."""
    for path in directory.iterdir():
        mode = path.lstat().st_mode
        if stat.S_ISDIR(mode) and mode & stat.S_IXOTH:
            yield from open_files(path)
        elif stat.S_ISREG(mode) and mode & stat.S_IROTH:
            yield path


def search(
    address: str, ports: list[int], directory: Path, log: Callable[[], str], restart: Callable[[], None]
) -> None:
    """Plants the secrets, and fails if a stranger finds one. `restart` lets the server rewrite its files."""
    owner = plant(address)
    seen = dict(responses(address, ports))
    check(any("public" in text for text in seen.values()), "the search reads nothing")
    host, _, client_port = address.partition(":")
    check(not can_take_over(int(client_port), owner.client_id[0], host), "a stranger gets the session")
    owner.set_acls("/", CREATOR_ALL_ACL)
    owner.create(f"/{MARK}-top", acl=CREATOR_ALL_ACL)
    seen |= {f"{where} beside a closed root": text for where, text in responses(address, ports)}
    restart()
    owner.stop()
    for file in open_files(directory):
        seen[str(file)] = file.read_text("latin-1")
    seen["the log"] = log()
    equal([where for where, text in seen.items() if MARK in text], [], "where a secret shows")


def search_server(server: Server, admin_port: int) -> None:
    def restart() -> None:
        equal(server.stop(), None, "the stop")
        server.start()
        until("the server to serve", server.serves)

    until("the server to serve", server.serves)
    search(server.address, [admin_port], server.directory, server.log_text, restart)
    written = (file.read_bytes() for file in (server.data / "version-2").iterdir())
    check(any(MARK.encode() in content for content in written), "the files have no secret to protect")


def configured(context: Context, text: str) -> None:
    """Searches a server with this zoo.cfg, in a directory that ZooKeeper has left open, under the usual umask."""
    server, admin_port = Server(context, context.directory / "server", 1, "quorate"), free_port()
    context.ensemble(0).servers = [server]
    (server.data / "version-2").mkdir(0o755)
    ours = {"dataDir": server.data, "clientPort": server.client_port, "clientPortAddress": "127.0.0.1"} | SETTINGS
    ours |= {"admin.serverAddress": "127.0.0.1", "admin.serverPort": admin_port, "standaloneEnabled": "false"}
    # With reconfiguration, the server rewrites this file, and keeps a copy.
    ours |= {"reconfigEnabled": "true", "initLimit": 5, "syncLimit": 2}
    kept = [line for line in text.splitlines() if line.partition("=")[0] not in ours]
    server.cfg.write_text("\n".join([*kept, *(f"{key}={value}" for key, value in ours.items()), server.member, ""]))
    server.cfg.chmod(0o600)
    (server.data / "myid").write_text("1\n")
    server.wrapper = ["sh", "-c", 'umask 022 && exec "$@"', "sh"]
    server.template = f"{binary(context)} serve {{cfg}}"
    server.start()
    search_server(server, admin_port)
    check(server.cfg.with_suffix(".cfg.bak").exists(), "zoo.cfg has no copy")


@test("manual.privacy.program")
def program(context: Context) -> None:
    """The program's defaults."""
    configured(context, "")


@test("manual.privacy.words")
def words(context: Context) -> None:
    """Every four-letter word is enabled, as many installations have it."""
    configured(context, "4lw.commands.whitelist=*")


@test("manual.privacy.package")
def package(context: Context) -> None:
    """The zoo.cfg of the Debian package."""
    configured(context, (ROOT / "packaging/debian/zoo.cfg").read_text())


@test("manual.privacy.image")
def image(context: Context) -> None:
    """The configuration that the image generates."""
    container, admin_port = Container(context, 1), free_port()
    context.ensemble(0).servers = [container]
    extra = SETTINGS | {"admin.serverAddress": "127.0.0.1", "admin.serverPort": admin_port}
    container.create(ZOO_ADMINSERVER_ENABLED="true", ZOO_CFG_EXTRA=" ".join(f"{k}={v}" for k, v in extra.items()))
    search_server(container, admin_port)
