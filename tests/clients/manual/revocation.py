"""Follows "Revoking certificates" in docs/security.md, with revocation lists that OpenSSL makes."""

import os
import socket
import ssl
import subprocess
from pathlib import Path

from ..ensemble import Server, free_port
from ..findings import binary
from ..findings.certificates import CONNECT_REQUEST
from ..harness import PATIENCE_S, Context, check, equal, test, until
from .runbook import blocks

EXPIRED = "-crl_lastupdate 20200101000000Z -crl_nextupdate 20200102000000Z"
SECTIONS = """
[users]
issuingDistributionPoint=critical,onlyuser:TRUE
[cas]
issuingDistributionPoint=critical,onlyCA:TRUE
[here]
issuingDistributionPoint=critical,fullname:URI:http://ca.example.com/1.crl
[elsewhere]
issuingDistributionPoint=critical,fullname:URI:http://ca.example.com/2.crl
[indirect]
issuingDistributionPoint=critical,indirectCRL:TRUE
[reasons]
issuingDistributionPoint=critical,onlysomereasons:keyCompromise
[delta]
2.5.29.27=critical,ASN1:INTEGER:1
"""


class Ca:
    """A CA in a directory of its own, made with the manual's commands."""

    def __init__(self, directory: Path, parent: Ca | None = None) -> None:
        self.directory, self.file = directory, directory / "ca.pem"
        directory.mkdir(parents=True)
        create_ca, *self._create_key = blocks("security.md", "Keys and certificates")[0].splitlines()
        prepare, self._revoke, _ = blocks("security.md", "Revoking certificates")
        self._chain = ""
        if parent:
            parent.issue(directory.name, "basicConstraints=CA:TRUE")
            self.sh(
                f"cp {parent.directory / directory.name}.crt ca.pem; cp {parent.directory / directory.name}.key ca.key"
            )
            self._chain = self.file.read_text()
        else:
            self.sh(create_ca)
        self.sh(prepare)
        with (directory / "ca.cnf").open("a") as configuration:
            configuration.write(SECTIONS)

    def sh(self, script: str) -> bytes:
        done = subprocess.run(["sh", "-ec", script], cwd=self.directory, capture_output=True, check=False)
        equal(done.returncode, 0, done.stderr.decode())
        return done.stdout

    def issue(self, name: str, extension: str = "crlDistributionPoints=URI:http://ca.example.com/1.crl") -> Path:
        script = "\n".join(self._create_key).replace("DNS:zk1.example.com", f"IP:127.0.0.1\\n{extension}")
        self.sh(script.replace("zk1", name))
        file = self.directory / f"{name}.pem"
        file.write_text(file.read_text() + self._chain)
        return file

    def revoke(self, name: str) -> bytes:
        """Returns the new list."""
        return self.sh(self._revoke.replace("alice", name) + "cat crl.pem")

    def crl(self, options: str = "") -> bytes:
        return self.sh(f"openssl ca -config ca.cnf -gencrl {options}")


def accepts(port: int, client: Path, request: bytes = CONNECT_REQUEST) -> bool:
    """Returns whether the port answers a client with this certificate."""
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    tls.load_cert_chain(client)
    try:
        with socket.create_connection(("127.0.0.1", port), PATIENCE_S) as raw, tls.wrap_socket(raw) as link:
            link.sendall(request)
            return bool(link.recv(64))
    except (ssl.SSLError, ConnectionError):
        return False


def publish(file: Path, content: bytes) -> None:
    """Replaces a file in one step."""
    hidden = file.with_name(f".{file.name}")
    hidden.write_bytes(content)
    hidden.replace(file)


def quorate(context: Context, *words: object, **environment: str) -> tuple[int, str]:
    """Returns the exit code and the output of a command."""
    command = [binary(context), *map(str, words)]
    done = subprocess.run(command, env=os.environ | environment, capture_output=True, text=True, check=False)
    return done.returncode, done.stdout + done.stderr


def expect(result: tuple[int, str], code: int, text: str) -> None:
    check(result[0] == code and text in result[1], f"expected exit code {code} and {text!r}: {result}")


def secure_server(context: Context, key: Path, trust: Path, more: dict[str, object]) -> tuple[Server, int]:
    """Configures a standalone server, and returns it with its TLS port."""
    port = free_port()
    settings = {"secureClientPort": port, "secureClientPortAddress": "127.0.0.1"}
    settings |= {"ssl.keyStore.location": key, "ssl.trustStore.location": trust}
    return context.ensemble(1, kinds=("quorate",), **settings, **more).servers[0], port


@test("manual.revocation.clients")
def clients(context: Context) -> None:
    """a running server rejects a client once it is revoked, and the shell rejects a revoked server"""
    ca, crl = Ca(context.directory / "ca"), context.directory / "crl.pem"
    key, alice, bob = map(ca.issue, ("zk1", "alice", "bob"))
    publish(crl, ca.crl())
    lines = blocks("security.md", "Revoking certificates")[2].replace("/etc/quorate/crl.pem", str(crl))
    server, port = secure_server(context, key, ca.file, dict(line.split("=") for line in lines.split()))
    expect(quorate(context, "check", server.cfg), 0, "names 0 certificates")
    server.start()
    until("the server to accept alice", lambda: accepts(port, alice))
    publish(crl, ca.revoke("alice"))
    until("alice to be rejected", lambda: not accepts(port, alice))
    until("the reason in the log", lambda: "was revoked at" in server.log_text())
    publish(crl, b"<html>Not found</html>")
    until("the error in the log", lambda: "previous revocation lists stay in use" in server.log_text())
    equal((accepts(port, alice), accepts(port, bob)), (False, True), "the verdicts with the previous list")

    shell, ls = ["cli", "-server", f"127.0.0.1:{port}", "--ca", ca.file, "--cert", bob], ["ls", "/"]
    publish(crl, ca.crl())
    expect(quorate(context, *shell, "--crl", crl, *ls), 0, "[zookeeper]")
    expect(quorate(context, *shell, *ls, CLIENT_JVMFLAGS="-Dzookeeper.ssl.crl=true"), 1, "--crl FILE")
    publish(crl, ca.revoke("zk1"))
    expect(quorate(context, *shell, *ls, CLIENT_JVMFLAGS=f"-Dzookeeper.ssl.crl.location={crl}"), 1, "was revoked")
    expect(quorate(context, "check", server.cfg), 2, "in the key store, the certificate")


@test("manual.revocation.lists", ci=False)
def lists(context: Context) -> None:
    """chains, pinned certificates, and lists that are missing, expired, forged, partial or unsupported"""
    root, impostor = Ca(context.directory / "root"), Ca(context.directory / "impostor")
    branch = Ca(context.directory / "branch", root)
    key, direct, below, pinned = root.issue("zk1"), root.issue("direct"), branch.issue("below"), root.issue("pinned")
    trust, directory = context.directory / "trust.pem", context.directory / "lists"
    directory.mkdir()

    def verdicts(trusted: list[Path], files: list[bytes], expected: list[bool], reported: tuple[int, str]) -> None:
        trust.write_text("".join(file.read_text() for file in trusted))
        for old in directory.iterdir():
            old.unlink()
        for number, content in enumerate(files):
            (directory / f"{number}.crl").write_bytes(content)
        server, port = secure_server(context, key, trust, {"ssl.crl.location": directory})
        expect(quorate(context, "check", server.cfg), *reported)
        if expected:
            server.start()
            until("the server to serve", server.serves)
            equal([accepts(port, client) for client in (direct, below, pinned)], expected, f"with {reported}")
            server.stop()

    fine, only_root, of_branch = (0, "would start"), [root.file], branch.crl("| openssl crl -outform DER")
    verdicts(only_root, [root.crl(), of_branch], [True, True, True], fine)
    verdicts(only_root, [root.crl()], [True, False, True], fine)
    verdicts(only_root, [of_branch], [False, False, False], (2, "there is no revocation list of"))
    verdicts(only_root, [impostor.crl()], [False, False, False], (2, "another CA of that name"))
    verdicts([root.file, pinned], [root.crl(EXPIRED)], [False, False, True], (2, "expired at 2020-01-02"))
    verdicts(only_root, [root.crl(EXPIRED) + root.crl()], [True, False, True], fine)
    verdicts([root.file, branch.file], [of_branch], [False, True, False], (0, "there is no revocation list of"))
    for section, expected in {
        "users": [True, False, True],
        "cas": [False, True, False],
        "here": [True, False, True],
        "elsewhere": [False, False, False],
    }.items():
        verdicts(only_root, [root.crl(f"-crlexts {section}"), of_branch], expected, fine)
    for section, message in {"indirect": "is indirect", "reasons": "some reasons", "delta": "delta list"}.items():
        verdicts(only_root, [root.crl(f"-crlexts {section}")], [], (2, message))
    verdicts(only_root, [], [], (2, "contains no revocation list"))
    root.revoke("branch")
    revoked = [root.revoke("pinned"), of_branch]
    verdicts(only_root, revoked, [True, False, False], (0, "names 2 certificates"))
    verdicts([root.file, branch.file, pinned], revoked, [True, False, False], (0, "in the trust store, the"))

    for settings in ({"ssl.crl": "true"}, {"com.sun.net.ssl.checkRevocation": "true"}):
        server, _ = secure_server(context, key, trust, settings)
        trust.write_text(root.file.read_text())
        expect(quorate(context, "check", server.cfg), 2, "Quorate does not download them")
        trust.write_bytes(root.file.read_bytes() + root.crl())
        expect(quorate(context, "check", server.cfg), 0, "names 2 certificates")


@test("manual.revocation.servers", ci=False)
def servers(context: Context) -> None:
    """a revoked server cannot rejoin, and the admin and metrics ports reject its certificate"""
    ca, crl = Ca(context.directory / "ca"), context.directory / "crl.pem"
    publish(crl, ca.crl())
    ensemble = context.ensemble(3, kinds=("quorate",))
    keys, ports = {server: ca.issue(f"zk{server.sid}") for server in ensemble.servers}, {}
    for server, key in keys.items():
        admin, metrics = ports[server] = free_port(), free_port()
        settings = {"sslQuorum": "true", "ssl.quorum.crl": "true", "admin.enableServer": "true"}
        settings |= {"admin.serverAddress": "127.0.0.1", "admin.serverPort": admin}
        settings |= {"admin.forceHttps": "true", "admin.needClientAuth": "true"}
        settings["metricsProvider.className"] = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"
        settings |= {"metricsProvider.httpHost": "127.0.0.1", "metricsProvider.httpsPort": metrics}
        for prefix in ("ssl.quorum.", "metricsProvider.ssl."):
            files = {"keyStore": key, "trustStore": ca.file, "crl": crl}
            settings |= {f"{prefix}{name}.location": file for name, file in files.items()}
        server.configure(ensemble.settings | settings, ensemble.members)
    ensemble.start()
    first, second, third = ensemble.servers
    request = b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n"
    check(all(accepts(port, keys[third], request) for port in ports[first]), "a valid certificate is rejected")
    third.stop()
    publish(crl, ca.revoke("zk3"))
    for server in (first, second):
        until("the reload", lambda server=server: "ssl.quorum.*: reloaded the revocation" in server.log_text())
    until("the HTTP ports to reject it", lambda: not any(accepts(port, keys[third], request) for port in ports[first]))
    check(all(accepts(port, keys[second], request) for port in ports[first]), "a valid certificate is rejected")
    expect(quorate(context, "check", third.cfg), 2, "was revoked")
    third.start()
    until("a rejection in the log", lambda: "was revoked at" in first.log_text() + second.log_text())
    until("the others to serve", lambda: first.serves() and second.serves())
    check(not third.serves(), "the revoked server has joined")
