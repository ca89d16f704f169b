"""A pytest plugin that makes the clients of kazoo's suite use TLS and SASL, unless a test chooses otherwise."""

import functools
import os
import signal
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
from kazoo.client import KazooClient
from kazoo.protocol.connection import ConnectionHandler
from kazoo.testing.harness import KazooTestHarness, get_global_cluster

LOGIN = {"mechanism": "DIGEST-MD5", "username": "jaasuser", "password": "jaas_password"}
# The suite waits for ever for a server that a test has stopped, if its client knows no other.
TEST_LIMIT_S = 90
plain_init, own_command, own_start = KazooClient.__init__, KazooClient.command, KazooClient.start
own_login = ConnectionHandler._authenticate_with_sasl


@functools.cache
def file_of(content: bytes) -> str:
    path = Path(tempfile.mkdtemp(), "file.pem")
    path.write_bytes(content)
    return str(path)


def secured_init(self: KazooClient, *arguments: Any, **options: Any) -> None:
    pem = get_global_cluster().get_ssl_client_configuration()
    files = {"ca": pem["ca_cert"], "certfile": pem["client_cert"], "keyfile": pem["client_key"]}
    defaults: dict[str, Any] = {"use_ssl": True} | {name: file_of(content) for name, content in files.items()}
    if not any(scheme == "sasl" for scheme, _ in options.get("auth_data") or ()):
        defaults["sasl_options"] = dict(LOGIN)
    plain_init(self, *arguments, **defaults | options)


def plain_command(self: KazooClient, *arguments: Any) -> str:
    """Sends a four-letter word in plain text. With TLS, kazoo takes the port for the host name and fails."""
    with mock.patch.object(self, "use_ssl", False):
        return own_command(self, *arguments)


def noted_login(self: ConnectionHandler, *arguments: Any) -> None:
    try:
        own_login(self, *arguments)
    finally:
        self.client.has_tried_login = True


def start_with_login(self: KazooClient, *arguments: Any, **options: Any) -> None:
    """kazoo returns before it logs in, and gives up for good if a test stops the server during the login."""
    own_start(self, *arguments, **options)
    while self.connected and self._connection.sasl_options and not hasattr(self, "has_tried_login"):
        self.handler.sleep_func(0.01)


KazooClient.__init__, KazooClient.command, KazooClient.start = secured_init, plain_command, start_with_login
ConnectionHandler._authenticate_with_sasl = noted_login
if "ZOOKEEPER_OBSERVER_START_ID" in os.environ:
    KazooTestHarness.servers = property(lambda harness: harness.cluster[-1].address)


@pytest.fixture(autouse=True)
def limit() -> Iterator[None]:
    signal.signal(signal.SIGALRM, lambda *_: pytest.fail(f"the test took more than {TEST_LIMIT_S} s"))
    signal.alarm(TEST_LIMIT_S)
    yield
    signal.alarm(0)
