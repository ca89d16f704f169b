"""The suites of kazoo, the C client and Curator over TLS and with SASL, on three servers and through an observer.

Only the way in which their clients connect is changed. Some tests cannot pass then, so one that fails is run on
ZooKeeper too, and counts only if it passes there.
"""

import dataclasses
import functools
import os
import re
import shlex
import signal
from collections.abc import Callable, Collection
from pathlib import Path
from unittest import mock

from .. import suites
from ..apache import c_client
from ..harness import Context, check, test
from ..launcher import JVM, server_command
from ..maven import zookeeper_classpath
from ..products import curator
from ..tls import CERTIFICATES, NETTY_FACTORY

HERE = Path(__file__).resolve().parent
LIMIT_S = 3 * 3600
# With fewer passes, the way in which the clients connect is broken, and ZooKeeper would fail too.
LEAST_SHARE = 0.8
JAAS = """
Server {
    org.apache.zookeeper.server.auth.DigestLoginModule required user_super="super_secret" user_jaasuser="jaas_password";
};
Client {
    org.apache.zookeeper.server.auth.DigestLoginModule required username="jaasuser" password="jaas_password";
};
"""
TLS = {
    "zookeeper.client.portUnification": "true",
    "zookeeper.serverCnxnFactory": NETTY_FACTORY,
    "zookeeper.authProvider.x509": "org.apache.zookeeper.server.auth.X509AuthenticationProvider",
}
# A test passes only if its clients really log in.
REQUIRED = {"zookeeper.sessionRequireClientSASLAuth": "true"}
# It expects an ACL to stop a deletion, but here all clients have the same login. A server then passes only if it is too
# slow to delete the znodes before the client closes.
NEEDS_TWO_LOGINS = "TestFramework.testBackgroundDeleteNotEmptyAndACLWithConcurrentClose"

# Runs the named tests, or all, and returns whether each one passed.
Suite = Callable[[Context, str, Collection[str]], dict[str, bool]]


def flags(properties: dict[str, str]) -> list[str]:
    return [f"-D{name}={value}" for name, value in properties.items()]


def sasl(context: Context) -> dict[str, str]:
    file = context.directory / "jaas.conf"
    file.write_text(JAAS)
    return {
        "java.security.auth.login.config": str(file),
        "zookeeper.authProvider.sasl": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
        "zookeeper.fips-mode": "false",
    }


def kazoo(context: Context, place: str, only: Collection[str]) -> dict[str, bool]:
    variables = {"FEATURE_FLAGS": " ".join(flags(TLS | sasl(context) | REQUIRED))}
    variables |= {"PYTEST_PLUGINS": "kazoo_plugin", "PYTHONPATH": str(HERE)}
    if place == "observer":
        variables |= {"ZOOKEEPER_CLUSTER_SIZE": "4", "ZOOKEEPER_OBSERVER_START_ID": "4"}
    outcomes = suites.kazoo_outcomes(context, variables, only)
    return {name: outcome == "passed" for name, outcome in outcomes.items() if outcome != "skipped"}


def c(feature: str, context: Context, _place: str, only: Collection[str]) -> dict[str, bool]:
    """The other suites of the C client choose their servers and logins themselves."""
    source, password = c_client.build(context), context.directory / "password"
    password.write_text("jaas_password")
    variables = {"FEATURE_FLAGS": " ".join(flags(TLS if feature == "tls" else sasl(context)))}
    variables |= {"CLIENT_FEATURE": feature, "CLIENT_PASSWORD_FILE": str(password)}
    passed = {}
    # The tests of a suite depend on each other, so it runs as a whole.
    for suite in {name.split("::")[0] for name in only} or ("Zookeeper_simpleSystem", "Zookeeper_multi"):
        output = c_client.output_of(context, source, suite, variables, codes=(0, 1, 128 + signal.SIGABRT))
        evidence = context.directory / suite / c_client.CLIENT / "wrapped"
        check(evidence.exists(), f"no client of {suite} used {feature}")
        results = re.findall(rf"({suite}::\w+).*? : (OK|assertion|error)", output, re.DOTALL)
        # An assertion in a thread aborts the suite. In a repetition, the tests after it count as not run.
        complete = len(results) == c_client.SUITES[suite]
        check(complete or bool(only), f"{suite} did not run to its end:\n{output[-2000:]}")
        passed |= {name: result == "OK" for name, result in results}
    return passed


def curator_suites(context: Context, _place: str, only: Collection[str]) -> dict[str, bool]:
    key = context.directory / "client.pem"
    key.write_text((CERTIFICATES / "client.key").read_text() + (CERTIFICATES / "client-alice.pem").read_text())
    # The kit passes the properties of the tests' JVM to the servers, whose own flags come later.
    client = sasl(context) | {
        # Some tests wait for ever when they fail.
        "junit.jupiter.execution.timeout.default": "90s",
        "zookeeper.client.secure": "true",
        "zookeeper.clientCnxnSocket": "org.apache.zookeeper.ClientCnxnSocketNetty",
        "zookeeper.ssl.keyStore.location": str(key),
        "zookeeper.ssl.trustStore.location": str(CERTIFICATES / "ca.pem"),
    }
    server = TLS | REQUIRED | {"zookeeper.ssl.keyStore.location": str(CERTIFICATES / "server.pem")}
    with mock.patch.dict(os.environ, FEATURE_FLAGS=" ".join(flags(server))):
        passed = curator.outcomes(context, flags(client), only)
    if passed.pop(NEEDS_TWO_LOGINS, None) is not None:
        context.say(f"not counted, as it needs two different logins: {NEEDS_TWO_LOGINS}")
    return passed


def attempt(
    context: Context, name: str, server: str, suite: Suite, place: str, only: Collection[str]
) -> dict[str, bool]:
    """Runs tests in a directory of their own. `server` is a shell line that starts a server with the file `$1`."""
    directory = context.directory.resolve() / name
    directory.mkdir(parents=True)
    script = directory / "start"
    script.write_text(f"#!/bin/sh\nexec {server}\n")
    script.chmod(0o755)
    command = shlex.join([str(HERE / "member"), place, "{cfg}", str(script)])
    inner = Context(context.name, directory, dataclasses.replace(context.options, kinds=["quorate"], command=command))
    try:
        return suite(inner, place, only)
    finally:
        inner.close()
        context.logs |= inner.logs


def compare(suite: Suite, place: str, context: Context) -> None:
    check(context.options.kinds == ["quorate"], "this runs on both kinds of server, and does not take --server")
    quorate = server_command(context, "$1")
    main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
    zookeeper = f'{JVM} -Djava.io.tmpdir="${{TMPDIR:-/tmp}}" $SERVER_JVMFLAGS -cp {zookeeper_classpath()} {main} "$1"'
    passed = attempt(context, "quorate", quorate, suite, place, ())
    failed = {name for name in passed if not passed[name]}
    context.say(f"{len(passed) - len(failed)} of {len(passed)} passed")
    check(len(failed) < (1 - LEAST_SHARE) * len(passed), f"too many failed: {' '.join(sorted(failed))}")
    if failed:
        reference = attempt(context, "zookeeper", zookeeper, suite, place, failed)
        both = {name for name in failed if reference.get(name) is False}
        context.say(f"{len(both)} fail on ZooKeeper too: {' '.join(sorted(both))}")
        failed -= both
    if failed:
        # These suites sleep instead of waiting for conditions.
        again = attempt(context, "again", quorate, suite, place, failed)
        context.say(f"repeated: {' '.join(sorted(failed))}")
        failed = {name for name in failed if not again.get(name)}
    check(not failed, f"these fail only on Quorate: {' '.join(sorted(failed))}")


SUITES: dict[str, tuple[Suite, str]] = {
    "kazoo": (kazoo, "kazoo's suite over TLS and with SASL"),
    "c-tls": (functools.partial(c, "tls"), "the C client's suites over TLS"),
    "c-sasl": (functools.partial(c, "sasl"), "the C client's suites with SASL"),
    "curator": (curator_suites, "Curator's suites over TLS and with SASL"),
}
PLACES = {"voter": "on three servers", "observer": "through an observer"}

for suite_name, (each_suite, what) in SUITES.items():
    for each_place, where in PLACES.items():
        body = functools.partial(compare, each_suite, each_place)
        body.__doc__ = f"{what}, {where}"
        test(f"features.{suite_name}.{each_place}", LIMIT_S, on_request=True)(body)
