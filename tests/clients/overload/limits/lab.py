"""Servers and commands for one attempt, all under caps on address space and CPU time."""

import base64
import contextlib
import hashlib
import itertools
import resource
import shlex
import shutil
import socket
import struct
import subprocess
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from http.client import HTTPResponse
from pathlib import Path

from ... import wire
from ...ensemble import Ensemble, Server, free_port
from ...harness import PATIENCE_S, Context, check, equal, until

MIB = 1 << 20
SUPER = "super:secret"
# The caps of each process: its address space in bytes and its CPU time in seconds. The second pair is for the cases
# that are too slow for `--ci`.
CAPS, SLOW_CAPS = (1024 * MIB, 60), (6144 * MIB, 600)


class Client(wire.Client):
    """A client that receives large replies in linear time."""

    def _receive(self, count: int) -> bytes:
        received = bytearray(count)
        rest = memoryview(received)
        while rest:
            length = self.socket.recv_into(rest)
            if not length:
                raise ConnectionError("the server closed the connection")
            rest = rest[length:]
        return bytes(received)

    def ok(self, op: int, body: bytes = b"") -> wire.Reply:
        """Sends a request that must succeed."""
        reply = self.call(op, body)
        equal(reply.err, 0, f"the error of operation {op}")
        return reply

    def errors(self, op: int, bodies: Iterable[bytes]) -> set[int]:
        """Sends requests with short replies, many at a time, and returns the distinct error codes."""
        found, rest = set(), iter(bodies)
        while sent := [self.send(op, body) for body in itertools.islice(rest, 200)]:
            found.update(self.receive().err for _ in sent)
        return found

    def create_all(self, paths: Iterable[str]) -> None:
        """Creates empty znodes."""
        equal(self.errors(wire.CREATE, (wire.create(path, b"") for path in paths)), {0}, "the errors of the creates")

    def log_in(self, credentials: str) -> int:
        """Adds a digest identity, and returns the error code."""
        return self.call(100, struct.pack(">i", 0) + wire.text("digest") + wire.text(credentials)).err

    def is_open(self) -> bool:
        """Returns whether the server still answers, after everything that it has sent so far."""
        try:
            xid = self.send(wire.EXISTS, wire.read("/"))
            while self.receive().xid != xid:
                pass
        except ConnectionError:
            return False
        return True


def accepted(code: object, refusal: object, success: object = 0) -> bool:
    """Returns whether `code` is that of success. The only other code allowed is `refusal`."""
    check(code in (success, refusal), f"got {code!r}, expected {success!r} or {refusal!r}")
    return code == success


@dataclass
class Result:
    """How a command ended, or how an HTTP request was answered."""

    code: int
    text: str

    def accepted(self, refusal: int, *messages: str, success: int = 0) -> bool:
        """Returns whether this is a success. Otherwise it must have the code `refusal` and one of `messages`."""
        is_refusal = self.code == refusal and any(message in self.text for message in messages)
        check(is_refusal or self.code == success, f"expected {success}, or {refusal} with {messages}: {self}")
        return not is_refusal

    def __str__(self) -> str:
        return f"code {self.code}, {self.text[-600:]!r}"


class Lab:
    """The directory, servers and connections of one attempt. A server must still serve when the attempt ends."""

    def __init__(
        self, context: Context, size: int, is_beyond: bool, settings: dict[str, object], *, is_slow: bool
    ) -> None:
        self.context = context
        # A server may react to an excess some time later. A case waits for that only if this is set.
        self.is_beyond = is_beyond
        self.directory = context.directory / str(size)
        self.directory.mkdir(parents=True)
        self.binary = shlex.split(context.options.command)[0]
        memory, cpu = SLOW_CAPS if is_slow else CAPS
        # glibc reserves 64 MiB of address space for each arena, and their number depends on the machine.
        self.caps = ["env", "MALLOC_ARENA_MAX=2", "prlimit", f"--as={memory}", f"--cpu={cpu}", "--core=0", "--"]
        self.settings = settings
        self.admin_port = free_port()
        self.ensemble: Ensemble | None = None
        self.resources = contextlib.ExitStack()
        # Some cases open a thousand connections.
        resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)

    def __enter__(self) -> Lab:
        return self

    def __exit__(self, failure: type[BaseException] | None, *_: object) -> None:
        self.resources.close()
        if failure is None:
            if self.ensemble:
                self.ensemble.wait_serving()
                equal(self.ensemble.close(), [], "how the servers ended")
            shutil.rmtree(self.directory)

    def start(self, settings: dict[str, object] | None = None, servers: int = 1) -> Server:
        """Starts servers and returns the first. A single one has an admin server. `None` leaves a key unset."""
        digest = base64.b64encode(hashlib.sha1(SUPER.encode()).digest()).decode()
        settings = {
            "forceSync": "no",
            "preAllocSize": 64,
            "maxSessionTimeout": 600_000,
            "nio.sessionlessCnxnTimeout": 120_000,
            "DigestAuthenticationProvider.superDigest": f"super:{digest}",
            "admin.enableServer": "true" if servers == 1 else "false",
            "admin.serverAddress": "127.0.0.1",
            "admin.serverPort": self.admin_port,
            "admin.idleTimeout": 120_000,
            **(settings or {}),
            **self.settings,
        }
        self.ensemble = self.context.ensemble(servers, kinds=("quorate",), **settings)
        chosen = {key: value for key, value in self.ensemble.settings.items() if value is not None}
        for server in self.ensemble.servers:
            server.configure(chosen, self.ensemble.members)
            server.wrapper = self.caps
        self.ensemble.start()
        return self.server

    @property
    def server(self) -> Server:
        """The first server, which is started with the default settings if there is none."""
        return self.ensemble.servers[0] if self.ensemble else self.start()

    def client(self) -> Client:
        """Opens a session on the first server."""
        return self.resources.enter_context(Client(self.server.client_port, wire.Session(timeout_ms=600_000)))

    def connect(self, port: int) -> socket.socket:
        """Opens a connection that stays open until the attempt ends."""
        return self.resources.enter_context(socket.create_connection(("127.0.0.1", port), timeout=PATIENCE_S))

    def logged(self, text: str) -> str:
        """Waits for a line of the server's log that has `text`, and returns it."""
        lines = self.server.log_text
        return until(f"{text!r} in the log", lambda: next((x for x in lines().splitlines() if text in x), None))

    def send_http(self, request: str, body: bytes = b"", *headers: str, length: int | None = None) -> socket.socket:
        """Sends `METHOD PATH` to the admin server as the super user, with three headers besides `headers`."""
        check(self.server.running, "the server has ended")
        head = [f"{request} HTTP/1.1", "Host: localhost", f"Content-Length: {len(body) if length is None else length}"]
        head += [f"Authorization: digest {SUPER}", *headers, "", ""]
        return self.send("\r\n".join(head).encode() + body)

    def send(self, data: bytes, port: int | None = None) -> socket.socket:
        """Sends bytes to the admin server or to `port`, which may refuse them before it has read them all."""
        link = self.connect(port or self.admin_port)
        with contextlib.suppress(ConnectionError):
            link.sendall(data)
        return link

    def http(self, request: str, body: bytes = b"", *headers: str) -> Result:
        """Like `send_http`, and returns the response."""
        with self.send_http(request, body, *headers) as link:
            return response(link)

    def file(self, name: str, content: str | bytes, size: int | None = None) -> Path:
        """Writes a file. If it has a `size`, a hole makes up the rest."""
        path = self.directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("wb") as file:
            file.write(content.encode() if isinstance(content, str) else content)
            if size is not None:
                file.truncate(size)
        return path

    def padded(self, name: str, size: int, content: Callable[[int], str]) -> Path:
        """Writes `content(size)`, filled up with line breaks. Beyond the limit most of the file is a hole."""
        if self.is_beyond:
            return self.file(name, content(1000), size)
        text = content(size)
        check(len(text.encode()) <= size, f"{name} is longer than {size} bytes")
        return self.file(name, text.encode().ljust(size, b"\n"))

    def run(self, *arguments: object, stdin: Iterable[bytes] = (), variables: Iterable[str] = ()) -> Result:
        """Runs `quorate` with `stdin` on a pipe. A signal, such as that of a cap, fails the test."""
        words = ["env", *variables, *self.caps, self.binary, *map(str, arguments)]
        with (self.directory / "output").open("w+b") as output:
            process = subprocess.Popen(
                words, stdin=subprocess.PIPE, stdout=output, stderr=output, cwd=self.directory, bufsize=0
            )
            self.resources.callback(process.kill)
            with contextlib.suppress(BrokenPipeError), process.stdin:
                process.stdin.writelines(stdin)
            code = process.wait()
            output.seek(0)
            result = Result(code, output.read().decode(errors="replace"))
        check(0 <= result.code < 100, f"quorate {arguments[0]} crashed or exceeded a cap: {result}")
        return result

    def cli(self, *arguments: object, stdin: Iterable[bytes] = ()) -> Result:
        """Runs the shell against the first server."""
        return self.run("cli", "-server", self.server.address, *arguments, stdin=stdin)

    def base_config(self) -> str:
        """Returns the lines that a standalone server needs."""
        (self.directory / "data").mkdir(exist_ok=True)
        return f"dataDir={self.directory}/data\nclientPort={free_port()}\nadmin.enableServer=false\n"

    def check_config(self, lines: str = "") -> Result:
        """Runs `quorate check` on a standalone server's configuration with these further lines."""
        return self.run("check", self.file("zoo.cfg", self.base_config() + lines))


def response(link: socket.socket, *, has_end: bool = True) -> Result:
    """Reads an HTTP response. The body of a successful one is not read unless it `has_end`."""
    with HTTPResponse(link) as answer:
        answer.begin()
        return Result(answer.status, answer.read().decode() if has_end or answer.status != 200 else "")


def repeated(byte: bytes, count: int) -> Iterator[bytes]:
    """Yields `count` times the same byte, in chunks."""
    for start in range(0, count, MIB):
        yield byte * min(MIB, count - start)


def lines(size: int, line: str) -> str:
    """Returns as many copies of `line` as fit in `size` bytes. A copy's number replaces `{}`, with seven digits."""
    return "".join(line.format(f"{number:07}") for number in range(max(size, 0) // len(line.format("0" * 7))))
