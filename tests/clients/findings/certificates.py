"""Compares which certificates and stores Quorate and ZooKeeper accept (server/tests/vectors/security/pki)."""

import itertools
import socket
import ssl
import struct
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from ..ensemble import Server, free_port
from ..harness import PATIENCE_S, Context, check, test, until
from ..maven import zookeeper_classpath

ROOT = Path(__file__).resolve().parents[3]
PKI = ROOT / "server/tests/vectors/security/pki"
CONNECT_REQUEST = struct.pack(">iiqiqi16s?", 45, 0, 0, 10_000, 0, 16, b"", False)


class Case(NamedTuple):
    keys: str
    trust: str
    client: str
    zookeeper: str
    quorate: str


def servers(context: Context) -> Iterator[tuple[Server, int, list[Case]]]:
    """Yields a configured server, its TLS port and its cases for each pair of stores."""
    lines = (PKI / "cases.txt").read_text().splitlines()
    cases = [Case(*line.split(maxsplit=4)) for line in lines if line and not line.startswith("#")]
    for (keys, trust), group in itertools.groupby(cases, lambda case: (case.keys, case.trust)):
        port = free_port()
        settings: dict[str, object] = {
            "secureClientPort": port,
            "secureClientPortAddress": "127.0.0.1",
            "serverCnxnFactory": "org.apache.zookeeper.server.NettyServerCnxnFactory",
        }
        for store, file in (("keyStore", PKI / "keys" / keys), ("trustStore", PKI / "trust" / trust)):
            settings[f"ssl.{store}.location"] = file
            if file.name.startswith("encrypted") or (file.suffix != ".pem" and file.stem != "no-password"):
                settings[f"ssl.{store}.password"] = "testpass"
        yield context.ensemble(1, kinds=("quorate",), **settings).servers[0], port, list(group)


def accepts(port: int, client: str, version: ssl.TLSVersion) -> bool:
    """Returns whether a client with this certificate gets a session from a server that presents CN=server."""
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    tls.minimum_version = tls.maximum_version = version
    tls.set_ciphers("DEFAULT:@SECLEVEL=0")
    tls.load_cert_chain(PKI / "clients" / f"{client}.pem")
    try:
        with socket.create_connection(("127.0.0.1", port), PATIENCE_S) as raw, tls.wrap_socket(raw) as link:
            link.sendall(CONNECT_REQUEST)
            return bool(link.recv(64)) and b"\x06server" in (link.getpeercert(binary_form=True) or b"")
    except (ssl.SSLError, ConnectionError):
        return False


def differences(port: int, case: Case, expected: str) -> list[str]:
    """Tries a case with both TLS versions and describes each unexpected verdict."""
    versions = [ssl.TLSVersion.TLSv1_3, ssl.TLSVersion.TLSv1_2]
    wrong = [v for v in versions if accepts(port, case.client, v) != (expected in ("accepts", v.name))]
    return [f"{version.name}, {case.keys}, {case.trust}, {case.client}: expected {expected}" for version in wrong]


@test("certificates.quorate", ci=False)
def quorate(context: Context) -> None:
    """Quorate gives each case its recorded verdict"""
    wrong: list[str] = []
    for server, port, cases in servers(context):
        server.start()
        until("the server to start or exit", lambda server=server: server.mode() or not server.running)
        for case in cases:
            wrong += differences(port, case, case.quorate)
        if server.running:
            server.stop()
        else:
            check(server.wait_exit() == 2 and cases[0].quorate in server.log_text(), server.log_text())
    check(not wrong, "\n".join(wrong))


@test("certificates.zookeeper", limit_s=900, ci=False)
def zookeeper(context: Context) -> None:
    """ZooKeeper gives each case its recorded verdict"""
    context.directory.mkdir(parents=True, exist_ok=True)
    context.logs["ZooKeeper"] = context.directory / "zookeeper.log"
    command = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", zookeeper_classpath()]
    command.append(str(ROOT / "tests/clients/programs/Servers.java"))
    with context.logs["ZooKeeper"].open("w") as log:
        java = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)
    context.cleanup(java.wait)
    context.cleanup(java.kill)
    assert java.stdin and java.stdout
    wrong: list[str] = []
    for server, port, cases in servers(context):
        print(server.cfg, file=java.stdin, flush=True)
        check(java.stdout.readline() == "started\n", f"ZooKeeper did not start with {cases[0]}")
        for case in cases:
            wrong += differences(port, case, case.zookeeper)
    check(not wrong, "\n".join(wrong))
