"""A real ensemble of `quorate dev`, and its fault API."""

import contextlib
import json
import os
import subprocess
import sys
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from kazoo.client import KazooClient
from kazoo.retry import KazooRetry

from .errors import FaultError

# The API's slowest request, `wait`, gives up after 60 s.
REQUEST_TIMEOUT_S = 90


class DevEnsemble:
    """The fixture `quorate_dev`. Its clients are closed and its faults are undone after each test; znodes stay."""

    def __init__(self, hosts: str, api: str) -> None:
        #: The connect string.
        self.hosts = hosts
        self._api = api
        self._clients: list[KazooClient] = []
        self._has_faults = False

    def client(self, **options: Any) -> KazooClient:
        """Returns a connected client. The options are those of `KazooClient`."""
        retry = KazooRetry(max_tries=-1, max_delay=0.5, deadline=60)
        client = KazooClient(**{"hosts": self.hosts, "command_retry": retry, **options})
        self._clients.append(client)
        client.start()
        return client

    def fault(self, name: str, **fields: object) -> dict[str, Any]:
        """Injects a fault, such as `fault("kill", node="leader", for_="2s")`, and returns the API's response."""
        self._has_faults = True
        body = json.dumps({key.removesuffix("_"): value for key, value in fields.items()}).encode()
        # The API is on this machine, so an HTTP proxy from the environment must not be used.
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with opener.open(f"{self._api}/{urllib.parse.quote(name, safe='')}", body, REQUEST_TIMEOUT_S) as response:
                return dict(json.load(response))
        except urllib.error.HTTPError as error:
            with error:
                raise FaultError(json.load(error)["error"]) from None

    def _reset(self) -> None:
        try:
            if self._has_faults:
                for command in ("heal", "start", "wait"):
                    self.fault(command)
        finally:
            for client in self._clients:
                client.stop()
                client.close()


@contextlib.contextmanager
def ensemble(program: Callable[[], str]) -> Iterator[tuple[str, str]]:
    """Yields the connect string and the API of the `quorate dev` that has started pytest, or else of a new one."""
    if "QUORATE_CONNECT" in os.environ and "QUORATE_DEV_API" in os.environ:
        yield os.environ["QUORATE_CONNECT"], os.environ["QUORATE_DEV_API"]
        return
    # The ensemble lives as long as its command. This one ends when the pipe closes, even if pytest is killed.
    command = [program(), "dev", "--json", "--", sys.executable, "-c", "import sys; sys.stdin.read()"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        try:
            line = process.stdout.readline()
            try:
                status = json.loads(line)
                addresses = status["connect"], status["api"]
            except (ValueError, KeyError, TypeError):
                message = f"`{command[0]} dev` did not start an ensemble; its standard error says why"
                raise pytest.fail.Exception(message, pytrace=False) from None
            yield addresses
        finally:
            process.communicate()
