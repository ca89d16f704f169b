"""docs/object-storage.md, against mocks and SeaweedFS. These tests need a build with `--features s3`."""

import base64
import itertools
import json
import os
import random
import re
import shutil
import signal
import socket
import threading
import time
import urllib.request
from collections import Counter
from pathlib import Path
from urllib.parse import parse_qsl, quote

from kazoo.client import KazooClient

from ..cloud import (
    CUSTOMER_KEY,
    Issuer,
    Request,
    Response,
    Server,
    Storage,
    batch,
    certificate,
    error,
    forward_to,
    isolated_test,
)
from ..ensemble import free_port
from ..harness import PATIENCE_S, Context, check, equal, until
from .backup import Site

DESTINATION = "s3://backups/zk"
KEYS = {"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "hidden-secret"}
SAMPLE = Path("server/tests/vectors/backup-format-1")


class Cloud(Site):
    """One server, and an environment in which every endpoint is a mock. Every secret contains the word `hidden`."""

    def __init__(self, context: Context, scheme: str = "s3") -> None:
        super().__init__(context, 1)
        self.storage, self.issuer = Storage(scheme), Issuer()
        self.store, self.tokens = Server(context, self.storage), Server(context, self.issuer)
        self.destination = f"{scheme}://backups/zk"
        self.environment |= {
            "AWS_ENDPOINT_URL": self.store.url,
            "AWS_ENDPOINT_URL_STS": self.tokens.url,
            "AWS_EC2_METADATA_SERVICE_ENDPOINT": self.tokens.url,
            "GOOGLE_BASE_URL": self.store.url,
            "GCE_METADATA_HOST": self.tokens.address,
            "GCE_METADATA_IP": self.tokens.address,
            "AZURE_STORAGE_ACCOUNT": "account",
            "AZURE_STORAGE_ENDPOINT": self.store.url,
            "AZURE_AUTHORITY_HOST": self.tokens.url,
            "IDENTITY_ENDPOINT": f"{self.tokens.url}/identity",
        }
        (self.directory / ".aws").mkdir()

    def file(self, name: str, text: str) -> str:
        (path := self.directory / name).write_text(text)
        return str(path)

    def add_sample(self, prefix: str = "zk") -> None:
        """Stores the backup that a release wrote."""
        self.storage.objects |= {f"{prefix}/{file.name}": (file.read_bytes(), 0) for file in SAMPLE.iterdir()}

    def listed(self, **variables: str) -> Request:
        """Lists the backup, and returns the last request to the store."""
        self.run("quorate", "backup", "list", self.destination, **variables)
        return self.store.take()[-1]

    def refused(self, message: str, *command: str, **variables: str) -> str:
        done = self.attempt(*(command or ["quorate", "backup", "list", self.destination]), **variables)
        printed = done.stdout + done.stderr
        check(done.returncode not in [0, 101] and message in printed, f"expected {message!r} in: {printed}")
        check("hidden" not in printed, f"a secret was printed: {printed}")
        return printed

    def fill(self, count: int = 11) -> None:
        """Makes the tree too large for a single upload."""
        for number in range(count):
            self.client.create(f"/large/{number}", os.urandom(900_000), makepath=True)

    def check_offline_restore(self, expected: dict[str, bytes]) -> None:
        restored = self.context.ensemble(1)
        self.run(
            "quorate", "restore", "--from", self.destination, "--data-dir", str(restored.servers[0].data.resolve())
        )
        restored.start()
        client = KazooClient(restored.hosts, timeout=40)
        client.start(PATIENCE_S)
        try:
            check(tree(client) == expected, "the offline restore gave another tree")
        finally:
            client.stop()
            client.close()


def tree(client: KazooClient, path: str = "/") -> dict[str, bytes]:
    found = {path: client.get(path)[0]}
    for child in client.get_children(path):
        if (below := f"{path.rstrip('/')}/{child}") != "/zookeeper":
            found |= tree(client, below)
    return found


def profile_keys(name: str) -> str:
    return f"aws_access_key_id = {name}\naws_secret_access_key = hidden-secret\n"


@isolated_test("manual.backup-s3-credentials")
def credentials(context: Context) -> None:
    """each source of AWS credentials signs the requests, in the documented order"""
    site = Cloud(context)
    site.add_sample()
    token = site.file("token", "jwt")
    script = site.file("a helper", f"echo '{json.dumps(site.issuer.keys('process', 'SessionToken') | {'Version': 1})}'")
    profiles = {
        "keys": profile_keys("config"),
        "both": profile_keys("config"),
        "process": f'credential_process = sh "{script}"',
        "role": "role_arn = a\nsource_profile = keys\nexternal_id = x y\nduration_seconds = 900\nrole_session_name = n",
        "chain": "role_arn = b\nsource_profile = role",
        "own": f"role_arn = a\nsource_profile = own\n{profile_keys('own')}",
        "web": f"role_arn = a\nweb_identity_token_file = {token}",
        "machine": "role_arn = a\ncredential_source = Ec2InstanceMetadata",
        "plain": "output = json",
    }
    site.file(".aws/config", "".join(f"[profile {name}]\n{text}\n" for name, text in profiles.items()))
    site.file(".aws/credentials", "[both] # comment\r\n  AWS_ACCESS_KEY_ID=credentials\r[other]\r\nnot a setting")
    web = {"AWS_WEB_IDENTITY_TOKEN_FILE": token, "AWS_ROLE_ARN": "pod"}
    container = {"AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{site.tokens.url}/container"}
    for variables, key_id in [
        (KEYS | web | {"AWS_PROFILE": "role"}, "key"),
        (web | {"AWS_PROFILE": "keys"}, "config"),
        ({"AWS_PROFILE": "both"}, "credentials"),
        ({"AWS_PROFILE": "process"}, "process"),
        ({"AWS_PROFILE": "chain"}, "b-by-a-by-config"),
        ({"AWS_PROFILE": "own"}, "a-by-own"),
        ({"AWS_PROFILE": "web"}, "a-by-jwt"),
        ({"AWS_PROFILE": "machine"}, "a-by-instance"),
        (web | container, "pod-by-jwt"),
        (container, "container-None"),
        (container | {"AWS_CONTAINER_AUTHORIZATION_TOKEN": "text"}, "container-text"),
        (container | {"AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": token}, "container-jwt"),
        ({"AWS_PROFILE": "plain"}, "instance"),
    ]:
        request = site.listed(**variables)
        equal(request.key_id, key_id, f"the key with {variables}")
        session = None if key_id in ["key", "config", "credentials"] else f"hidden-token-{key_id}"
        equal(request.headers.get("x-amz-security-token"), session, "the session token")

    for lifetime_s, is_cached in [(3600, True), (0, False)]:
        site.issuer.lifetime_s = lifetime_s
        site.tokens.take()
        site.run("quorate", "backup", "verify", DESTINATION, AWS_PROFILE="role")
        asked = site.tokens.take()
        equal(len(asked) == 1, is_cached, f"whether credentials for {lifetime_s} s are reused")
    sent = dict(parse_qsl(asked[0].body.decode()))
    equal(
        [sent[name] for name in ["ExternalId", "DurationSeconds", "RoleSessionName"]], ["x y", "900", "n"], "the role"
    )

    for variables in [web, container, {"AWS_PROFILE": "role"}, {}]:
        outage = iter([error(503, "Unavailable"), error(400, "Throttling"), error(400, "InvalidIdentityToken")])
        site.tokens.fault = lambda _, outage=outage: next(outage, None)
        site.listed(**variables)
    site.tokens.fault = lambda _: error(403, "AccessDenied")
    site.refused("cannot assume the role a", AWS_PROFILE="role")
    site.refused("AccessDenied", **web | {"AWS_WEB_IDENTITY_TOKEN_FILE": site.file("token", "hidden")})
    site.tokens.fault = lambda _: Response(404)
    site.refused("no S3 credentials")
    site.tokens.fault = lambda _: Response(200, b"<html>\n</html>")
    site.refused("no S3 credentials")
    site.refused("no S3 credentials", AWS_EC2_METADATA_SERVICE_ENDPOINT=f"http://127.0.0.1:{free_port()}")

    site.file(".aws/credentials", f"[default]\n{profile_keys('old')}")
    site.storage.objects.clear()
    follower = site.spawn(site.backup(DESTINATION, "--follow"))
    site.write_and_await(DESTINATION)
    site.store.fault = lambda request: error(400, "ExpiredToken") if request.key_id == "old" else None
    site.store.take()
    site.client.set("/", b"needs new keys")
    until("a request with the expired keys", site.store.take)
    site.file(".aws/credentials", f"[default]\n{profile_keys('new')}")
    site.write_and_await(DESTINATION)
    equal(follower.poll(), None, "the exit code of --follow")


def renewal_test(scheme: str) -> None:
    @isolated_test(f"manual.backup-s3-renewal-{scheme}")
    def renewal(context: Context) -> None:
        """--follow outlasts any failure of a source of credentials that has worked, and a token that has expired"""
        site = Cloud(context, scheme)
        site.issuer.lifetime_s = 0
        # A metadata service that is being updated is waited for from the start.
        updates = iter([Response(410)] * 2)
        site.tokens.fault = lambda _: next(updates, None)
        follower = site.spawn(site.backup(site.destination, "--follow"))
        until("the first write", lambda: site.storage.objects or follower.poll() is not None)
        expired = error(400, "ExpiredToken") if scheme == "s3" else error(401, "AuthenticationRequired")
        refusals = [Response(404), error(400, "ExpiredTokenException"), Response(200, b"{}")]
        for server, response in [*((site.tokens, refusal) for refusal in refusals), (site.store, expired)]:
            # Google's library asks two addresses in each attempt.
            left = [response] * 4
            server.fault = lambda _, left=left: left.pop() if left else None
            site.client.set("/", b"needs credentials")
            until(f"retries after {response}", lambda left=left: not left or follower.poll() is not None)
            equal(follower.poll(), None, f"the exit code of --follow after {response}")
            site.write_and_await(site.destination)
        site.store.fault = lambda _: error(401, "AuthenticationRequired")
        site.refused("check the credentials", *site.backup(site.destination, "--follow"))


for each in ["s3", "gs", "az"]:
    renewal_test(each)


@isolated_test("manual.backup-s3-scratch")
def scratch(context: Context) -> None:
    """a snapshot needs room for one copy in TMPDIR, or else in /var/tmp, or in /tmp if that is read-only"""
    site = Cloud(context)
    site.environment |= KEYS
    site.fill(4)

    def backup(var_tmp: str) -> list[str]:
        script = f'mount -t tmpfs -o {var_tmp} tmpfs /var/tmp && exec "$@"'
        return ["unshare", "--mount", "sh", "-c", script, "sh", *site.backup(f"{DESTINATION}/{next(numbers)}")]

    numbers = itertools.count()
    site.refused("cannot write a temporary file in /var/tmp", *backup("size=1m"))
    site.run(*backup("size=1m"), TMPDIR=str(site.directory))
    site.run(*backup("size=5m"))
    site.run(*backup("ro"))


@isolated_test("manual.backup-s3-refusals")
def refusals(context: Context) -> None:
    """settings that are wrong or not understood are refused before any request, and errors name the way out"""
    site = Cloud(context)
    site.add_sample()
    site.refused('there is no profile "typo"', **KEYS, AWS_PROFILE="typo")
    for text, message in [
        ("role_arn = a", "needs exactly one of"),
        ("role_arn = a\nsource_profile = gone", "correct source_profile"),
        ("role_arn = a\nsource_profile = default", "cycle"),
        ("role_arn = a\ncredential_source = Other", "credential_source must be"),
        ("role_arn = a\ncredential_source = Environment", "are not set"),
        ("role_arn = a\nmfa_serial = b", "without MFA"),
        ("source_profile = a", "also needs role_arn"),
        ("sso_session = a", "aws configure export-credentials"),
        ("aws_secret_access_key = hidden", "needs both"),
        ("aws_secret_access_key hidden", "line 2"),
        ("credential_process = 'hidden", "quotes"),
        ("credential_process = false hidden", "exit status: 1"),
        ("credential_process = ./absent hidden", "No such file"),
        ("credential_process = echo hidden", "not JSON"),
        ("credential_process = yes hidden", "credential_process yes"),
        ("""credential_process = echo '{"Version": 1, "SecretAccessKey": "hidden"}'""", "no AccessKeyId"),
        ("s3 =\n  addressing_style = other", "expected auto, path or virtual"),
        ("s3 =\n  addressing_style = virtual", "needs an endpoint with a host name"),
    ]:
        site.file(".aws/config", f"[default]\n{text}")
        site.refused(message)
    site.file(".aws/config", profile_keys("key"))
    site.refused("line 1: expected the name of a profile")
    site.file(".aws/config", "")
    for variables, message in [
        ({"AWS_EC2_METADATA_DISABLED": "true"}, "no S3 credentials"),
        ({"AWS_SECRET_ACCESS_KEY": "hidden"}, "set both"),
        ({"AWS_WEB_IDENTITY_TOKEN_FILE": "token"}, "also needs AWS_ROLE_ARN"),
        ({"AWS_WEB_IDENTITY_TOKEN_FILE": "absent", "AWS_ROLE_ARN": "a"}, "cannot read the web identity token"),
        (KEYS | {"AWS_SESSION_TOKEN": "hidden\nline"}, "line break"),
        (KEYS | {"AWS_ENDPOINT_URL": f"user:hidden@{site.store.address}"}, "invalid S3 endpoint"),
        (KEYS | {"AWS_REGION": "a b"}, "invalid region"),
        (KEYS | {"AWS_SSE_KMS_KEY_ID": "a"}, "must be aws:kms"),
        (KEYS | {"AWS_SERVER_SIDE_ENCRYPTION": "yes"}, "must be AES256"),
        (KEYS | {"AWS_SERVER_SIDE_ENCRYPTION": "sse-c"}, "cannot use the S3 settings"),
        (KEYS | {"AWS_CA_BUNDLE": site.file("empty", "")}, "has no PEM certificate"),
        (KEYS | {"http_proxy": f"ftp://user:hidden@{site.store.address}"}, "invalid HTTP_PROXY"),
    ]:
        site.refused(message, **variables)
    for location in ["s3://", "s3://a/../b", "gs://a:1/b", "az://a/b\nc", "s3://a/" + "b" * 70_000]:
        site.refused("/PREFIX; another endpoint goes in", "quorate", "backup", "list", location)
    equal(site.store.take() + site.tokens.take(), [], "requests")

    site.environment |= KEYS
    site.refused("NoSuchBucket", "quorate", "backup", "list", "s3://absent/zk")
    for response, message in [
        (Response(301, b"", {"x-amz-bucket-region": "eu-west-3"}), "set AWS_REGION=eu-west-3"),
        (error(400, "AuthorizationHeaderMalformed", "<Region>eu-west-3</Region>"), "set AWS_REGION=eu-west-3"),
        (Response(307, b"", {"location": site.tokens.url}), "redirects are not followed"),
        (error(403, "InvalidToken", "<Token-0>hidden</Token-0>"), "check the credentials"),
        (Response(404, b"<html>"), "404"),
    ]:
        site.store.take()
        site.store.fault = lambda _, response=response: response
        site.refused(message)
        check(len(site.store.take()) < 5 and not site.tokens.take(), f"{response.status} was retried or followed")


@isolated_test("manual.backup-s3-network")
def network(context: Context) -> None:
    """prefixes, endpoints, addressing styles, CAs and proxies"""
    site = Cloud(context)
    site.add_sample()
    site.environment |= KEYS
    site.add_sample("nested/a b+ü%41#[*]")
    site.verified_ranges("s3://backups//nested/a b+ü%41#[*]/")
    # The variable is unset, so any request that misses the profile's endpoint ends at this proxy.
    unset = {"AWS_ENDPOINT_URL": "", "https_proxy": site.tokens.url}
    for text in [
        f"endpoint_url = {site.store.url}",
        f"s3 =\n  endpoint_url = {site.store.url}",
        f"services = own\n[services own]\nsts =\n  endpoint_url = {site.tokens.url}\n"
        f"s3 =\n  endpoint_url = {site.store.url}",
    ]:
        site.file(".aws/config", f"[default]\nregion = eu-west-3\n{text}")
        check("/eu-west-3/s3/" in site.listed(**unset).headers["authorization"], "the region is not signed")
    site.file(".aws/config", "[default]\ns3 =\n  addressing_style = virtual")
    request = site.listed(AWS_ENDPOINT_URL="http://localhost", http_proxy=f"http://a:b@{site.store.address}")
    check(request.target.startswith("http://backups.localhost/"), request.target)
    equal(request.headers["proxy-authorization"], "Basic YTpi", "the proxy's login")
    site.file(".aws/config", "")

    own, authority = certificate(site.directory, "own"), certificate(site.directory, "authority")
    issued = certificate(site.directory, "issued", issuer=authority)
    elsewhere = certificate(site.directory, "elsewhere", "DNS:elsewhere.test")
    (site.directory / "roots").mkdir()
    for presented, trusted in [(own, own), (issued, authority)]:
        site.store = Server(context, site.storage, presented)
        site.environment["AWS_ENDPOINT_URL"] = site.store.url
        site.refused("invalid peer certificate")
        site.refused("invalid peer certificate", AWS_CA_BUNDLE=str(elsewhere), SSL_CERT_FILE=str(trusted))
        site.listed(AWS_CA_BUNDLE=str(trusted))
        site.listed(SSL_CERT_FILE=str(trusted))
        site.listed(SSL_CERT_DIR=str(Path(shutil.copy(trusted, site.directory / "roots")).parent))
    misnamed = Server(context, site.storage, elsewhere)
    site.refused("NotValidForName", AWS_ENDPOINT_URL=misnamed.url, AWS_CA_BUNDLE=str(elsewhere))
    site.refused("does not speak TLS", AWS_ENDPOINT_URL=f"https://{site.tokens.address}")

    site.environment["AWS_CA_BUNDLE"] = str(authority)
    proxy = Server(context, lambda _: Response(502))
    for variables, is_used in [
        ({"http_proxy": proxy.url}, False),
        ({"HTTPS_PROXY": proxy.url}, True),
        ({"ALL_PROXY": proxy.address}, True),
        ({"https_proxy": proxy.url, "NO_PROXY": "example.test, 127.0.0.1"}, False),
        ({"https_proxy": proxy.url, "no_proxy": "127.0.0.0/8"}, False),
        ({"https_proxy": proxy.url, "no_proxy": "*"}, False),
        ({"http_proxy": proxy.url, "AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": ""}, False),
    ]:
        site.listed(**variables)
        equal(bool(proxy.take()), is_used, f"whether the proxy is used with {variables}")
    site.refused("SOCKS", https_proxy=f"socks5://a:b@hidden@{proxy.address}")
    request = site.listed(https_proxy=f"http://a:b@{proxy.address}")
    logins = [found.headers.get("proxy-authorization") for found in [proxy.take()[0], request]]
    equal(logins, ["Basic YTpi", None], "the login at the proxy and at the store")


def transfer(site: Cloud) -> list[Request]:
    """Backs up and restores a large tree while each write loses its first response, and each large read is cut."""
    seen: set[tuple[str, str, bytes]] = set()
    busy = [error(503, "SlowDown"), error(400, "RequestTimeout"), Response(429), error(400, "KMS.ThrottlingException")]
    refusals = itertools.cycle([*busy, *[None] * 9])

    def fault(request: Request) -> Response | None:
        if refusal := next(refusals):
            return refusal
        # Each attempt at an Azure block has a new id, and each batch a new boundary and date.
        deleted = re.search(rb"DELETE \S+", request.body[:1000])
        content = deleted[0] if deleted else request.body[:10_000]
        identity = (request.method, request.target.partition("blockid=")[0], content)
        response = site.storage(request)
        if request.method == "GET":
            response.cut = 3_000_000 if len(response.body) > 3_000_000 else None
        elif identity not in seen and "uploads" not in request.query:
            response.cut = -1
        seen.add(identity)
        return response

    site.store.fault = fault
    site.refused("404", *site.backup(site.destination.replace("backups", "absent")))
    site.run(*site.backup(site.destination))
    first = set(site.storage.objects) - {"zk/manifest"}
    site.fill()
    site.run(*site.backup(site.destination, "--snapshot", "--keep", "1"))
    equal(first & set(site.storage.objects), set(), "the objects that retention should have removed")
    site.client.create("/later", b"value")
    site.run(*site.backup(site.destination))
    equal(len(site.verified_ranges(site.destination)), 1, "ranges")
    site.check_offline_restore(tree(site.client))
    equal(site.storage.uploads, {}, "unfinished uploads")
    requests = site.store.take()
    check(any(found.query.keys() & {"partNumber", "blockid"} for found in requests), "nothing was uploaded in parts")
    check(any(found.headers.get("range") == "bytes=6000000-" for found in requests), "no read was resumed")
    site.store.fault = lambda _: None
    return requests


def check_superseded_writer_stops(site: Cloud) -> None:
    """Replaces the manifest between a writer's read and its write."""

    def fault(request: Request) -> None:
        if request.method == "PUT" and request.path.endswith("/manifest"):
            site.storage.objects["zk/manifest"] = (manifest, next(site.storage.numbers))

    manifest = site.storage.objects["zk/manifest"][0]
    site.client.set("/", b"new")
    site.store.fault = fault
    site.refused("another", *site.backup(site.destination))
    equal(site.storage.objects["zk/manifest"][0], manifest, "the manifest")
    site.store.fault = lambda _: None


@isolated_test("manual.backup-s3-transfers")
def transfers(context: Context) -> None:
    """S3: checksums, encryption, multipart uploads, lost responses and resumed reads"""
    site = Cloud(context)
    site.environment |= KEYS | {"AWS_SERVER_SIDE_ENCRYPTION": "aws:kms", "AWS_SSE_KMS_KEY_ID": "alias/zk"}
    for request in transfer(site):
        headers, what = request.headers, f"{request.method} {request.target}: {request.headers}"
        check(request.method != "PUT" or "x-amz-checksum-sha256" in headers, f"no checksum in {what}")
        if "uploads" in request.query or (request.method == "PUT" and not request.query):
            equal(headers.get("x-amz-server-side-encryption-aws-kms-key-id"), "alias/zk", what)
        check(not request.creates_object or headers.keys() & {"if-match", "if-none-match"}, f"no condition in {what}")
    check_superseded_writer_stops(site)

    customer = {"AWS_SERVER_SIDE_ENCRYPTION": "sse-c", "AWS_SSE_KMS_KEY_ID": "", "AWS_SSE_CUSTOMER_KEY_BASE64": "YWJj"}
    site.store.take()
    site.run("quorate", "backup", "verify", DESTINATION, **customer)
    reads = [found for found in site.store.take() if not found.query]
    equal({found.headers[CUSTOMER_KEY] for found in reads}, {"YWJj"}, "the key")
    site.run(*site.backup("s3://backups/customer"), **customer)
    uploads = [found for found in site.store.take() if found.method == "PUT"]
    check(any("partNumber" in found.query for found in uploads), "nothing was uploaded in parts")
    check(all({CUSTOMER_KEY, "content-md5"} <= found.headers.keys() for found in uploads), "no key or no checksum")

    late = iter([error(200, "InternalError")])
    site.store.fault = lambda request: (
        next(late, None) if "uploadId" in request.query and request.creates_object else None
    )
    site.run(*site.backup("s3://backups/plain"), AWS_REQUEST_CHECKSUM_CALCULATION="when_required")
    check(not any("x-amz-checksum-sha256" in found.headers for found in site.store.take()), "a checksum was sent")
    equal(next(late, None), None, "the error that a completion was to get")

    site.store.fault = lambda request: error(403, "QuotaExceeded") if request.query.get("partNumber") == "2" else None
    site.refused("QuotaExceeded", *site.backup("s3://backups/full"))
    equal(site.storage.uploads, {}, "unfinished uploads")

    def take_name(request: Request) -> None:
        if request.creates_object and "/snapshot." in request.path:
            site.storage.objects.setdefault(request.path.removeprefix("/backups/"), (b"foreign", 0))

    site.store.fault = take_name
    site.refused("exists already", *site.backup("s3://backups/taken"))
    kept = {content for key, (content, _) in site.storage.objects.items() if key.startswith("taken/snapshot.")}
    equal(kept, {b"foreign"}, "the object that existed")

    site.store.fault = lambda request: (
        Response(**vars(site.storage(request)) | {"cut": 0}) if "/snapshot." in request.path else None
    )
    for command in [["backup", "verify", DESTINATION], ["restore", "--from", DESTINATION, "--data-dir", "restored"]]:
        printed = site.refused("cannot reach", "quorate", *command)
        check("damage" not in printed and "--at" not in printed, f"an unreachable file counts as damage: {printed}")


@isolated_test("manual.backup-s3-unconfirmed")
def unconfirmed(context: Context) -> None:
    """--follow continues after writes that took effect, but were not confirmed before their retries ended"""
    site = Cloud(context)
    site.environment |= KEYS
    follower = site.spawn(site.backup(DESTINATION, "--follow"))
    site.write_and_await(DESTINATION)

    def lose_responses(name: str, began: threading.Event) -> None:
        def fault(request: Request) -> Response | None:
            if request.method == "PUT" and name in request.path and not began.is_set():
                site.storage(request)
                began.set()
            return Response(cut=-1) if began.is_set() else None

        site.store.fault = fault

    for name in ["/log.", "/manifest"]:
        lose_responses(name, began := threading.Event())
        site.client.set("/", b"first")
        until(f"a write of {name}", began.is_set)
        site.client.set("/", b"second")
        # This is longer than the retries of one request.
        time.sleep(15)
        site.store.fault = lambda _: None
        site.write_and_await(DESTINATION)
        equal(follower.poll(), None, "the exit code of --follow")
    equal(len(site.verified_ranges(DESTINATION)), 1, "ranges")


@isolated_test("manual.backup-s3-lease")
def lease(context: Context) -> None:
    """a writer with a long interval that was killed delays its successor by a minute, and SIGTERM ends that wait"""
    site = Cloud(context)
    site.environment |= KEYS
    killed = site.spawn(site.backup(DESTINATION, "--follow", "--interval", "1h"))
    until("a backup", lambda: '"last"' in site.attempt("quorate", "backup", "list", DESTINATION, "--json").stdout)
    killed.kill()
    killed.wait()
    waiting = site.spawn(site.backup(DESTINATION, "--follow"))
    until("the wait", lambda: "waiting up to 60 s" in (site.directory / "backup.log").read_text())
    manifest = site.storage.objects["zk/manifest"]
    waiting.terminate()
    equal(waiting.wait(PATIENCE_S / 2), 1, "the exit code of a backup that never began")
    equal(site.storage.objects["zk/manifest"], manifest, "the manifest")
    site.run(*site.backup(DESTINATION))


@isolated_test("manual.backup-s3-timeouts")
def timeouts(context: Context) -> None:
    """a silent service times out, and an upload that takes longer than that timeout does not"""
    site, released = Cloud(context), threading.Event()
    context.cleanup(released.set)
    site.environment |= KEYS
    site.fill(4)
    silences = iter([True])
    site.store.fault = lambda _: Response(cut=-1) if next(silences, False) and released.wait() else None
    # The snapshot takes half a minute, and would fit into the sender's socket buffer.
    site.store.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 16)
    site.store.seconds_per_byte = 30 / 3_600_000
    site.run(*site.backup(DESTINATION))
    uploads = [found for found in site.store.take() if found.method == "PUT" and "/snapshot." in found.path]
    equal(len(uploads), 1, "uploads of the snapshot")


@isolated_test("manual.backup-s3-google")
def google(context: Context) -> None:
    """gs:// against a mock, with the machine's identity and with a service account's key"""
    site = Cloud(context, "gs")
    for request in transfer(site):
        equal(request.headers["authorization"], "Bearer google-machine", "the token")
        check(request.method != "PUT" or "content-md5" in request.headers, f"no checksum for {request.target}")
    check_superseded_writer_stops(site)
    key = certificate(site.directory, "account").with_suffix(".key").read_text()
    account = json.dumps({"type": "service_account", "private_key": key, "private_key_id": "1", "client_email": "zk"})
    file = site.file("account.json", account)
    for variables in [{"GOOGLE_APPLICATION_CREDENTIALS": file}, {"GOOGLE_SERVICE_ACCOUNT_KEY": account}]:
        claims = site.listed(**variables).headers["authorization"].split(".")[1]
        equal(json.loads(base64.urlsafe_b64decode(claims + "=="))["sub"], "zk", "the account")
    site.file("account.json", '{"type": "external_account", "secret": "hidden"}')
    site.refused("expected the key of a service account", GOOGLE_APPLICATION_CREDENTIALS=file)
    site.tokens.fault = lambda _: Response(404)
    site.refused("no Google credentials")
    site.refused("invalid GCE_METADATA_HOST", GCE_METADATA_HOST=f"{site.tokens.address} ")


@isolated_test("manual.backup-s3-azure")
def azure(context: Context) -> None:
    """az:// against a mock, with each kind of credentials"""
    site = Cloud(context, "az")
    for request in transfer(site):
        equal(request.headers["authorization"], "Bearer azure-machine", "the token")
        check(request.method != "PUT" or "content-md5" in request.headers, f"no checksum for {request.target}")
    check_superseded_writer_stops(site)
    busy, before = iter([batch(error(503, "ServerBusy"))]), set(site.storage.objects)
    site.store.fault = lambda request: next(busy, None) if request.query.get("comp") == "batch" else None
    site.client.set("/", b"newer")
    site.run(*site.backup(site.destination, "--snapshot", "--keep", "1"))
    equal(before & set(site.storage.objects), {"zk/manifest"}, "the objects that retention left")
    application = {"AZURE_TENANT_ID": "tenant", "AZURE_CLIENT_ID": "client"}
    outage = iter([Response(400, b'{"error": "temporarily_unavailable"}')])
    site.tokens.fault = lambda _: next(outage, None)
    for variables, start in [
        ({"AZURE_STORAGE_KEY": "YWJj"}, "SharedKey account:"),
        (application | {"AZURE_CLIENT_SECRET": "secret"}, "Bearer entra-secret"),
        (application | {"AZURE_FEDERATED_TOKEN_FILE": site.file("token", "jwt")}, "Bearer entra-jwt"),
    ]:
        authorization = site.listed(**variables).headers["authorization"]
        check(authorization.startswith(start), f"{variables}: {authorization}")
    signature = {"AZURE_STORAGE_SAS_TOKEN": "sv=1&sig=hidden"}
    equal(site.listed(**signature).query["sig"], "hidden", "the signature")
    site.refused("ContainerNotFound", "quorate", "backup", "list", "az://absent/zk", **signature)
    site.refused("also needs AZURE_TENANT_ID", AZURE_CLIENT_SECRET="hidden")
    site.refused("set AZURE_STORAGE_ACCOUNT", AZURE_STORAGE_ACCOUNT="")
    site.tokens.fault = lambda _: Response(404)
    site.refused("no Azure credentials")


def start_seaweedfs(site: Site) -> int:
    """Starts an S3 server on loopback that has the bucket `backups`, and returns its port."""
    weed = shutil.which("weed")
    check(weed, "this test needs `weed` on PATH: install seaweedfs from conda-forge")
    directory = site.directory / "seaweedfs"
    directory.mkdir()
    identity = {
        "name": "test",
        "credentials": [{"accessKey": "key", "secretKey": "hidden-secret"}],
        "actions": ["Admin"],
    }
    (directory / "s3.json").write_text(json.dumps({"identities": [identity]}))
    parts = ["master", "volume", "filer", "s3"]
    ports = {f"{part}.port{kind}": free_port() for part in parts for kind in ["", ".grpc"]}
    options = {"dir": directory, "ip": "127.0.0.1", "ip.bind": "127.0.0.1", "s3.ip.bind": "127.0.0.1", **ports}
    options |= {"s3.config": directory / "s3.json", "s3.port.iceberg": 0, "master.telemetry": "false"}
    options |= {"master.volumeSizeLimitMB": 64, "volume.max": 32, "volume.minFreeSpace": 0}
    site.spawn([weed, "server", "-s3", *(f"-{name}={value}" for name, value in options.items())])
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def has_bucket() -> bool:
        # A bucket is a directory of the filer. Storing a large file in it shows that the volumes are ready too.
        url = f"http://127.0.0.1:{ports['filer.port']}/buckets/backups/other/file"
        try:
            direct.open(urllib.request.Request(url, bytes(100_000), method="PUT"), timeout=30).close()
            direct.open(f"http://127.0.0.1:{ports['s3.port']}/healthz", timeout=30).close()
        except OSError:
            return False
        return True

    until("SeaweedFS to start", has_bucket, patience_s=180, interval_s=0.5)
    return ports["s3.port"]


@isolated_test("manual.backup-s3")
def s3(context: Context) -> None:
    """a backup in SeaweedFS: increments, retention, competing writers and repair (needs `weed`)"""
    site, destination = Cloud(context), "s3://backups/nested/a b+ü%41#"
    site.environment["AWS_ENDPOINT_URL"] = f"http://127.0.0.1:{start_seaweedfs(site)}"
    site.file(".aws/credentials", f"[default]\n{profile_keys('key')}")
    site.refused("403", *site.backup(destination), AWS_ACCESS_KEY_ID="key", AWS_SECRET_ACCESS_KEY="wrong")
    site.refused("NoSuchBucket", *site.backup("s3://absent/backup"))
    site.refused("no backup manifest", *site.backup("s3://backups/other"))
    for number in range(3):
        site.client.create(f"/{number}", os.urandom(700_000))
        site.run(*site.backup(destination, "--snapshot", "--keep", "2"))
    kept = [(found["snapshots"], found["transactions"]) for found in site.verified_ranges(destination)]
    equal(kept, [(2, 1)], "snapshots and transactions")

    first = site.spawn(site.backup(destination, "--follow"))
    site.write_and_await(destination)
    site.write_and_await(destination)
    site.refused("another `quorate backup`", *site.backup(destination))
    # A paused writer loses its lease, and must fail when it continues.
    first.send_signal(signal.SIGSTOP)
    second = site.spawn(site.backup(destination, "--follow"))
    site.write_and_await(destination)
    first.send_signal(signal.SIGCONT)
    equal(first.wait(PATIENCE_S), 1, "the exit code of the superseded writer")
    site.write_and_await(destination)
    second.terminate()
    equal(second.wait(PATIENCE_S), 0, "the exit code after SIGTERM")
    equal(len(site.verified_ranges(destination)), 1, "ranges")

    site.run("quorate", "backup", "prune", destination, "--keep", "1")
    (pruned,) = site.verified_ranges(destination)
    equal(pruned["snapshots"], 1, "snapshots after pruning")
    signature = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", ":".join(KEYS.values())]
    url = f"{site.environment['AWS_ENDPOINT_URL']}/{quote(destination.removeprefix('s3://'))}/manifest"
    site.run("curl", "--fail", *signature, "--request", "DELETE", url)
    site.refused("repair", "quorate", "backup", "list", destination)
    site.run("quorate", "backup", "repair", destination)
    equal(site.verified_ranges(destination)[-1]["last"]["zxid"], pruned["last"]["zxid"], "the end after the repair")
    site.client.set("/", b"after the repair")
    site.run(*site.backup(destination))


@isolated_test("manual.backup-s3-outage", limit_s=900)
def outage(context: Context) -> None:
    """SeaweedFS over TLS, through a proxy that cuts, delays, answers 503 and is down for two minutes (needs `weed`)"""
    site, dice, down = Cloud(context), random.Random(1), threading.Event()
    forward, trusted = forward_to(start_seaweedfs(site)), certificate(site.directory, "proxy")
    written: Counter[str] = Counter()

    def unreliable(request: Request) -> Response:
        roll = dice.random()
        if down.is_set() or roll < 0.05:
            return dice.choice([error(503, "SlowDown"), Response(503, b"<html>"), Response(cut=-1)])
        time.sleep(1 if roll < 0.1 else 0)
        response = forward(request)
        if request.creates_object and response.status == 200 and b"<Error>" not in response.body:
            # SeaweedFS confirms a repeated completion of the same upload, and does not write again.
            identity = (request.path, request.query.get("uploadId"))
            written[request.path] += identity not in completed or request.method == "PUT"
            completed.add(identity)
        if roll > 0.9 or len(response.body) > 4_000_000:
            response.cut = dice.randint(-1, len(response.body) // 2)
        return response

    completed: set[tuple[str, str | None]] = set()
    proxy = Server(context, unreliable, trusted)
    site.environment |= KEYS | {"AWS_ENDPOINT_URL": proxy.url, "AWS_CA_BUNDLE": str(trusted)}
    site.fill()
    follower = site.spawn(site.backup(DESTINATION, "--follow"))
    site.write_and_await(DESTINATION)

    def write_for(seconds: int) -> None:
        for _ in range(seconds):
            site.client.create("/app/item-", os.urandom(1000), makepath=True, sequence=True)
            equal(follower.poll(), None, "the exit code of --follow")
            time.sleep(1)

    write_for(10)
    down.set()
    write_for(120)
    down.clear()
    write_for(10)
    site.write_and_await(DESTINATION)
    follower.terminate()
    equal(follower.wait(PATIENCE_S), 0, "the exit code after SIGTERM")
    equal(len(site.verified_ranges(DESTINATION)), 1, "ranges")
    del written["/backups/zk/manifest"]
    equal(set(written.values()), {1}, f"how often the objects were written ({written})")

    expected = tree(site.client)
    site.check_offline_restore(expected)
    site.client.delete("/large", recursive=True)
    site.client.set("/app", b"changed")
    site.client.create("/app/extra")
    site.run("quorate", "restore", "--from", DESTINATION, "--server", site.ensemble.hosts, "--path", "/", "--yes")
    check(tree(site.client) == expected, "the online restore gave another tree")
