"""Mocks of object storage and of the services that issue credentials, and a network in which nothing else exists."""

import base64
import contextlib
import hashlib
import hmac
import http.client
import itertools
import json
import re
import select
import socket
import ssl
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, quote, unquote, urlsplit
from xml.sax.saxutils import escape

from .harness import TESTS, Context, Options, equal, test
from .launcher import ISOLATED

Body = Callable[[Context], None]
BUCKET = "backups"
CUSTOMER_KEY = "x-amz-server-side-encryption-customer-key"
# The secret of every AWS access key.
SECRET = "hidden-secret"
LONGEST_SKEW = timedelta(minutes=15)
MODIFIED = "Mon, 01 Jan 2024 00:00:00 GMT"


def isolated_test(name: str, limit_s: int = 600, *, on_request: bool = True) -> Callable[[Body], Body]:
    """Registers a test that runs in a process whose network has only loopback."""

    def register(body: Body) -> Body:
        def run(context: Context) -> None:
            if [interface for _, interface in socket.if_nameindex()] == ["lo"] and context.name == "isolated":
                body(context)
                return
            context.logs["the backup"] = context.directory / "backup.log"
            program = f"import {body.__module__}, {__name__}; {__name__}.run_isolated()"
            arguments = [name, str(context.directory), context.options.command]
            done = subprocess.run([*ISOLATED, sys.executable, "-c", program, *arguments], check=False)
            equal(done.returncode, 0, "the exit code")

        run.__doc__ = body.__doc__
        return test(name, limit_s, ci=False, on_request=on_request)(run)

    return register


def run_isolated() -> None:
    """Runs the test that the command line names. The caller has made the network."""
    name, directory, command = sys.argv[1:]
    equal([interface for _, interface in socket.if_nameindex()], ["lo"], "the network interfaces")
    context = Context("isolated", Path(directory), Options(["quorate"], command, 1, 1))
    try:
        TESTS[name].body(context)
    finally:
        complaints = context.close()
    equal(complaints, [], "how the servers ended")


@dataclass
class Request:
    method: str
    # A path, or a whole URL if the client uses the server as a proxy.
    target: str
    # The names are in lower case.
    headers: dict[str, str]
    body: bytes

    @property
    def path(self) -> str:
        return unquote(urlsplit(self.target).path)

    @property
    def query(self) -> dict[str, str]:
        return dict(parse_qsl(urlsplit(self.target).query, keep_blank_values=True))

    @property
    def key_id(self) -> str:
        """The access key of an AWS signature."""
        return "".join(re.findall(r"Credential=([^/]*)/", self.headers.get("authorization", "")))

    @property
    def creates_object(self) -> bool:
        """Whether this is a plain upload, or the end of one in parts."""
        is_upload = self.method == "PUT" and self.query.keys().isdisjoint({"partNumber", "blockid"})
        return is_upload or (self.method == "POST" and "uploadId" in self.query)


@dataclass
class Response:
    status: int = 200
    body: bytes = b""
    headers: dict[str, str] = field(default_factory=dict)
    # The connection is closed after this many bytes of the body. If it is negative, nothing is sent at all.
    cut: int | None = None


def error(status: int, code: str, extra: str = "") -> Response:
    return Response(status, f"<Error><Code>{code}</Code><Message>mocked</Message>{extra}</Error>".encode())


def signature_error(request: Request, service: str) -> Response | None:
    """Verifies a request by the rules of AWS Signature Version 4, and returns the response if it is refused."""
    headers = request.headers
    fields = r"AWS4-HMAC-SHA256 Credential=[^/]+/([^,]+), ?SignedHeaders=([^,]+), ?Signature=(\w+)"
    if not (parsed := re.fullmatch(fields, headers.get("authorization", ""))):
        return error(403, "AccessDenied")
    scope, signed, signature = parsed.groups()
    required = {name for name in headers if name in ("host", "content-md5") or name.startswith("x-amz-")}
    if unsigned := required - set(signed.split(";")):
        return error(403, "AccessDenied", f"<HeadersNotSigned>{', '.join(sorted(unsigned))}</HeadersNotSigned>")
    date = headers["x-amz-date"]
    if abs(datetime.strptime(date, "%Y%m%dT%H%M%S%z") - datetime.now(UTC)) > LONGEST_SKEW:
        return error(403, "RequestTimeTooSkewed")
    if not re.fullmatch(rf"{date[:8]}/[^/]+/{service}/aws4_request", scope):
        return error(400, "AuthorizationHeaderMalformed")
    payload = hashlib.sha256(request.body).hexdigest()
    if headers.get("x-amz-content-sha256", payload) != payload:
        return error(400, "XAmzContentSHA256Mismatch")
    query = sorted((quote(name, safe=""), quote(value, safe="")) for name, value in request.query.items())
    lines = [f"{name}:{' '.join(headers.get(name, '').split())}\n" for name in sorted(signed.split(";"))]
    canonical = [request.method, quote(request.path), "&".join(map("=".join, query)), "".join(lines), signed, payload]
    key = f"AWS4{SECRET}".encode()
    digest = hashlib.sha256("\n".join(canonical).encode()).hexdigest()
    for part in [*scope.split("/"), f"AWS4-HMAC-SHA256\n{date}\n{scope}\n{digest}"]:
        key = hmac.digest(key, part.encode(), "sha256")
    return None if key.hex() == signature else error(403, "SignatureDoesNotMatch")


def batch(result: Response) -> Response:
    """Returns Azure's response to a batch of one request."""
    body = b"--b\r\nContent-ID: 0\r\n\r\nHTTP/1.1 %d Reason\r\n\r\n%s\r\n--b--\r\n" % (result.status, result.body)
    return Response(202, body, {"content-type": "multipart/mixed; boundary=b"})


Service = Callable[[Request], Response]


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Server

    def receive(self) -> Request:
        headers = {name.lower(): value for name, value in self.headers.items()}
        body, length = bytearray(), int(headers.get("content-length", 0))
        while len(body) < length:
            chunk = self.rfile.read(min(length - len(body), 1 << 15))
            if not chunk:
                raise ConnectionError
            body += chunk
            time.sleep(self.server.seconds_per_byte * len(chunk))
        self.server.requests.append(request := Request(self.command, self.path, headers, bytes(body)))
        return request

    def answer(self) -> None:
        request = self.receive()
        response = self.server.fault(request) or self.server.service(request)
        self.close_connection = response.cut is not None
        if (response.cut or 0) >= 0:
            self.send_response_only(response.status)
            for name, value in (response.headers | {"content-length": str(len(response.body))}).items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(response.body[: response.cut])

    def tunnel(self) -> None:
        """Connects the client to the port that it names, on loopback."""
        request, self.close_connection = self.receive(), True
        with socket.create_connection(("127.0.0.1", int(request.target.rsplit(":", 1)[1]))) as target:
            self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            other = {target: self.connection, self.connection: target}
            while data := (ready := select.select(list(other), [], [])[0][0]).recv(1 << 16):
                other[ready].sendall(data)

    do_GET = do_PUT = do_POST = do_DELETE = answer
    do_CONNECT = tunnel

    def log_message(self, *_: object) -> None:
        """The tests check the recorded requests instead."""

    def handle(self) -> None:
        with contextlib.suppress(OSError):
            super().handle()


class Server(ThreadingHTTPServer):
    """Serves HTTP on loopback and records the requests. `fault` may answer in place of the service."""

    def __init__(self, context: Context, service: Service, certificate: Path | None = None) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.service = service
        self.fault: Callable[[Request], Response | None] = lambda _: None
        self.requests: list[Request] = []
        self.seconds_per_byte = 0.0
        self.address = f"127.0.0.1:{self.server_port}"
        self.url = f"{'https' if certificate else 'http'}://{self.address}"
        if certificate:
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            tls.load_cert_chain(certificate, certificate.with_suffix(".key"))
            self.socket = tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=self.serve_forever, daemon=True).start()
        context.cleanup(self.shutdown)

    def take(self) -> list[Request]:
        """Returns the requests since the last call."""
        taken, self.requests = self.requests, []
        return taken


def forward_to(port: int) -> Service:
    """Returns a service that passes each request to a port on loopback."""

    def forward(request: Request) -> Response:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
            connection.request(request.method, request.target, request.body or None, request.headers)
            answer = connection.getresponse()
            headers = {name.lower(): value for name, value in answer.getheaders()}
            headers.pop("transfer-encoding", None)
            return Response(answer.status, answer.read(), headers)

    return forward


def certificate(directory: Path, name: str, host: str = "IP:127.0.0.1", issuer: Path | None = None) -> Path:
    """Makes a certificate with `openssl req -x509`, which is self-signed unless there is an issuer."""
    file = directory / f"{name}.pem"
    command = ["openssl", "req", "-x509", "-nodes", "-newkey", "rsa:2048", "-subj", f"/CN={name}", "-out", file]
    command += ["-keyout", file.with_suffix(".key"), "-addext", f"subjectAltName={host}"]
    if issuer:
        command += ["-CA", issuer, "-CAkey", issuer.with_suffix(".key"), "-addext", "basicConstraints=CA:FALSE"]
    subprocess.run(command, check=True, capture_output=True)
    return file


class Storage:
    """The bucket `backups`, in the protocol of the scheme `s3`, `gs` or `az`. A listing has two objects per page."""

    def __init__(self, scheme: str) -> None:
        self.scheme = scheme
        # The content and the generation, by key.
        self.objects: dict[str, tuple[bytes, int]] = {}
        self.uploads: dict[str, dict[int, bytes]] = {}
        # The uploads whose completion needs the customer's key, as in S3: those with that key and a checksum algorithm.
        self.keyed_uploads: set[str] = set()
        self.blocks: dict[str, bytes] = {}
        self.numbers = itertools.count(1)
        self.lock = threading.Lock()

    def __call__(self, request: Request) -> Response:
        path = f"/{BUCKET}{request.path}" if request.headers["host"].startswith(f"{BUCKET}.") else request.path
        bucket, _, key = path[1:].partition("/")
        if self.scheme == "s3" and (refusal := signature_error(request, "s3")):
            return refusal
        if bucket != BUCKET:
            return error(404, "ContainerNotFound" if self.scheme == "az" else "NoSuchBucket")
        for header, algorithm in [("content-md5", "md5"), ("x-amz-checksum-sha256", "sha256")]:
            digest = base64.b64encode(hashlib.new(algorithm, request.body).digest()).decode()
            if request.headers.get(header, digest) != digest:
                return error(400, "BadDigest")
        with self.lock:
            if request.method == "GET":
                return self.read(key, request) if key else self.listing(request.query)
            return self.change(key, request)

    def missing(self) -> Response:
        return error(404, "BlobNotFound" if self.scheme == "az" else "NoSuchKey")

    def version(self, key: str) -> dict[str, str]:
        generation = self.objects[key][1]
        return {"etag": f'"e{generation}"', "x-goog-generation": str(generation), "last-modified": MODIFIED}

    def read(self, key: str, request: Request) -> Response:
        if key not in self.objects:
            return self.missing()
        content = self.objects[key][0]
        if "range" not in request.headers:
            return Response(200, content, self.version(key))
        start = int(request.headers["range"].removeprefix("bytes=").removesuffix("-"))
        if start >= len(content):
            return error(416, "InvalidRange")
        span = {"content-range": f"bytes {start}-{len(content) - 1}/{len(content)}"}
        return Response(206, content[start:], self.version(key) | span)

    def listing(self, query: dict[str, str]) -> Response:
        prefix, after = query.get("prefix", ""), query.get("continuation-token") or query.get("marker", "")
        keys = sorted(key for key in self.objects if key.startswith(prefix) and "/" not in key[len(prefix) :])
        keys = [key for key in keys if key > after]
        page = [(escape(key), len(self.objects[key][0])) for key in keys[:2]]
        token = page[-1][0] if len(keys) > 2 else ""
        if self.scheme == "az":
            entry = "<Blob><Name>{}</Name><Properties><Content-Length>{}</Content-Length><Content-Type>a/b"
            entry += f"</Content-Type><Last-Modified>{MODIFIED}</Last-Modified></Properties></Blob>"
            whole = "<EnumerationResults><Blobs>{}</Blobs><NextMarker>{}</NextMarker></EnumerationResults>"
        else:
            entry = "<Contents><Key>{}</Key><Size>{}</Size><LastModified>2024-01-01T00:00:00Z</LastModified></Contents>"
            whole = "<ListBucketResult>{}<NextContinuationToken>{}</NextContinuationToken></ListBucketResult>"
        return Response(200, whole.format("".join(entry.format(*found) for found in page), token).encode())

    def write(self, key: str, content: bytes, request: Request) -> Response:
        current = self.version(key) if key in self.objects else {"etag": "", "x-goog-generation": "0"}
        if self.scheme == "gs":
            generation = current["x-goog-generation"]
            if request.headers.get("x-goog-if-generation-match", generation) != generation:
                return error(412, "PreconditionFailed")
        elif "if-none-match" in request.headers and key in self.objects:
            return error(409, "BlobAlreadyExists") if self.scheme == "az" else error(412, "PreconditionFailed")
        elif request.headers.get("if-match", current["etag"]) != current["etag"]:
            return error(412, "PreconditionFailed")
        self.objects[key] = (content, next(self.numbers))
        return Response(200, b"", self.version(key))

    def change(self, key: str, request: Request) -> Response:
        query = request.query
        if "uploads" in query:
            self.uploads[upload := str(next(self.numbers))] = {}
            if {CUSTOMER_KEY, "x-amz-checksum-algorithm"} <= request.headers.keys():
                self.keyed_uploads.add(upload)
            return Response(200, f"<Result><UploadId>{upload}</UploadId></Result>".encode())
        if "uploadId" in query:
            return self.continue_upload(key, request)
        if query.get("comp") == "block":
            self.blocks[query["blockid"]] = request.body
            return Response(201, b"", {"etag": '"block"'})
        if query.get("comp") == "blocklist":
            blocks = re.findall("<Uncommitted>(.*?)<", request.body.decode())
            if not all(block in self.blocks for block in blocks):
                return error(400, "InvalidBlockList")
            return self.write(key, b"".join(self.blocks.pop(block) for block in blocks), request)
        if query.get("comp") == "batch":
            key = unquote(re.findall(rf"DELETE /{BUCKET}/([^ ?]*)", request.body.decode())[0])
            return batch(Response(202) if self.objects.pop(key, None) else self.missing())
        if request.method == "DELETE":
            return Response(204) if self.objects.pop(key, None) else self.missing()
        return self.write(key, request.body, request)

    def continue_upload(self, key: str, request: Request) -> Response:
        upload = request.query["uploadId"]
        if upload not in self.uploads:
            return error(404, "NoSuchUpload")
        if request.method == "PUT":
            self.uploads[upload][int(request.query["partNumber"])] = request.body
            return Response(200, b"", {"etag": '"part"'})
        if request.method == "POST" and upload in self.keyed_uploads and CUSTOMER_KEY not in request.headers:
            return error(400, "InvalidRequest")
        parts = self.uploads.pop(upload)
        if request.method == "DELETE":
            return Response(204)
        numbers = re.findall(r"<PartNumber>(\d+)", request.body.decode())
        response = self.write(key, b"".join(parts[int(number)] for number in numbers), request)
        response.body = response.body or f"<Result><ETag>{response.headers['etag']}</ETag></Result>".encode()
        return response


class Issuer:
    """STS, Microsoft Entra ID, a container agent, and the metadata services. A key or token names who issued it."""

    def __init__(self) -> None:
        self.lifetime_s = 3600

    def keys(self, name: str, token_field: str) -> dict[str, str]:
        expiry = datetime.now(UTC) + timedelta(seconds=self.lifetime_s)
        keys = {"AccessKeyId": name, "SecretAccessKey": SECRET, token_field: f"hidden-token-{name}"}
        return keys | {"Expiration": expiry.strftime("%Y-%m-%dT%H:%M:%SZ")}

    def __call__(self, request: Request) -> Response:
        form, path = request.query | dict(parse_qsl(request.body.decode())), request.path
        if action := form.get("Action"):
            if action == "AssumeRole" and (refusal := signature_error(request, "sts")):
                return refusal
            keys = self.keys(f"{form['RoleArn']}-by-{request.key_id or form['WebIdentityToken']}", "SessionToken")
            fields = "".join(f"<{name}>{value}</{name}>" for name, value in keys.items())
            result = f"<{action}Result><Credentials>{fields}</Credentials></{action}Result>"
            return Response(200, f"<{action}Response>{result}</{action}Response>".encode())
        if path in ["/latest/api/token", "/latest/meta-data/iam/security-credentials/"]:
            return Response(200, b"name")
        if path == "/latest/meta-data/iam/security-credentials/name":
            answer = self.keys("instance", "Token")
        elif path == "/container":
            answer = self.keys(f"container-{request.headers.get('authorization')}", "Token")
        elif path.startswith("/computeMetadata/"):
            answer = {"access_token": "google-machine", "expires_in": self.lifetime_s}
        elif path == "/identity":
            answer = {"access_token": "azure-machine", "expires_on": str(int(time.time()) + self.lifetime_s)}
        elif path.endswith("/oauth2/v2.0/token"):
            proof = form.get("client_assertion") or form["client_secret"]
            answer = {"access_token": f"entra-{proof}", "expires_in": self.lifetime_s}
        else:
            return Response(404)
        return Response(200, json.dumps(answer).encode())
