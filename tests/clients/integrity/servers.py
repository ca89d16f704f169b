"""Ensembles with small files, and what their servers report about checksums and repairs."""

import re
import signal
import urllib.request
from collections.abc import Iterable
from functools import partial
from pathlib import Path
from typing import Any

from ..ensemble import Ensemble, Server, free_port
from ..harness import PATIENCE_S, Context, check, equal, until
from ..reconfig.stage import SUPER, digest

MISMATCH = "checksum mismatch"
SETTINGS: dict[str, Any] = {
    "snapCount": 200,
    "preAllocSize": 64,
    # A stall of a busy machine rightly causes an election and a warning, which these tests would blame on a check.
    "quorate.leaderTimeout": 30_000,
    "fsync.warningthresholdms": 30_000,
}


class Cluster:
    """An ensemble whose servers each have an admin server and a metrics port. It is not started."""

    def __init__(self, context: Context, count: int, **settings: object) -> None:
        self.ensemble: Ensemble = context.ensemble(count, kinds=("quorate",), **SETTINGS | settings)
        self.servers = self.ensemble.servers
        self._admin_ports = {server: free_port() for server in self.servers}
        self._metrics_ports = {server: free_port() for server in self.servers}
        for server in self.servers:
            self.configure(server, self.ensemble.members)

    def configure(self, server: Server, members: list[str]) -> None:
        """Writes the server's zoo.cfg with these server lines."""
        own = {
            "admin.enableServer": "true",
            "admin.serverAddress": "127.0.0.1",
            "admin.serverPort": self._admin_ports[server],
            "DigestAuthenticationProvider.superDigest": digest(SUPER),
            "metricsProvider.httpHost": "127.0.0.1",
            "metricsProvider.httpPort": self._metrics_ports[server],
        }
        server.configure(self.ensemble.settings | own, members)

    def metric(self, server: Server, name: str) -> float:
        """Returns the value of `quorate_<name>`."""
        text = fetch(urllib.request.Request(f"http://127.0.0.1:{self._metrics_ports[server]}/metrics"))
        values = re.findall(rf"^quorate_{name}(?:_total)? (\S+)", text, re.MULTILINE)
        check(values, f"{server} has no metric quorate_{name}")
        return float(values[0])

    def total(self, name: str) -> int:
        """Returns the sum of a metric over all servers."""
        return int(sum(self.metric(server, name) for server in self.servers))

    def scrub(self, server: Server) -> None:
        """Asks the server to start a pass over its files."""
        url = f"http://127.0.0.1:{self._admin_ports[server]}/commands/scrub"
        fetch(urllib.request.Request(url, headers={"Authorization": f"digest {SUPER}"}, method="POST"))

    def await_clean_pass(self, servers: Iterable[Server]) -> None:
        """Waits until each server has completed a pass that began after this call and found nothing."""
        # The next pass to complete may have begun earlier.
        goals = {server: self.metric(server, "scrubs") + 2 for server in servers}

        def has_passed(server: Server) -> bool:
            return self.metric(server, "scrubs") >= goals[server] and not self.metric(server, "file_repair_pending")

        for server in goals:
            until(f"a clean pass of {server}", partial(has_passed, server), interval_s=0.15)

    def kill_all(self) -> list[Server]:
        """Kills the running servers at the same moment, and returns them."""
        running = [server for server in self.servers if server.process]
        for server in running:
            send(server, signal.SIGKILL)
        for server in running:
            server.wait_exit()
        return running

    def start_intact(self, servers: list[Server]) -> None:
        """Starts servers that must find their own files intact. A leader would hide a repair that was incomplete."""
        outputs = [Output(server) for server in servers]
        for server in servers:
            server.start()
        for output in outputs:
            equal(output.await_line("recovered: ").split()[-1], "Intact", f"the disk health of {output.server}")
        self.ensemble.wait_serving()


class Output:
    """What a server logs from now on."""

    def __init__(self, server: Server) -> None:
        self.server = server
        self._start = server.log.stat().st_size

    def lines(self, *texts: str) -> list[str]:
        """Returns the lines that contain any of the texts."""
        with self.server.log.open("rb") as log:
            log.seek(self._start)
            lines = log.read().decode(errors="replace").splitlines()
        return [line for line in lines if any(text in line for text in texts)]

    def await_line(self, text: str) -> str:
        """Returns the first line that contains the text."""
        until(f"{self.server} to log {text!r}", lambda: self.lines(text) or not self.server.running)
        check(self.lines(text), f"{self.server} has exited without logging {text!r}")
        return self.lines(text)[0]


def send(server: Server, number: signal.Signals) -> None:
    """Sends a signal without waiting for its effect."""
    assert server.process and server.running, f"{server} has exited by itself"
    server.process.send_signal(number)


def fetch(request: urllib.request.Request) -> str:
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, None, PATIENCE_S) as response:
        return str(response.read().decode())


def numbered_files(server: Server, prefix: str) -> list[Path]:
    """Returns the server's logs or snapshots, oldest first."""
    paths = [path for path in server.data.glob("version-2/*") if re.fullmatch(rf"{prefix}\.[0-9a-f]+", path.name)]
    return sorted(paths, key=lambda path: int(path.suffix[1:], 16))


def used_bytes(path: Path) -> int:
    """Returns the size of a file without the zeros that a log is preallocated with."""
    return len(path.read_bytes().rstrip(b"\0"))


def corrupt(path: Path, offset: int, mask: int) -> None:
    """Inverts bits of one byte in place."""
    with path.open("r+b") as file:
        file.seek(offset)
        byte = file.read(1) or b"\0"
        file.seek(offset)
        file.write(bytes([byte[0] ^ mask]))
