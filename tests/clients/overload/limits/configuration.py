"""The limits on the files from which a server is configured."""

import base64
import socket
import ssl
import subprocess
from collections.abc import Callable

from ...ensemble import free_port
from ...harness import PATIENCE_S, Context, check, equal, test
from .lab import Lab, Result, lines
from .table import ROOT, case

CERTIFICATES = ROOT / "server/tests/vectors/security/certificates"
JAAS = "java.security.auth.login.config"
JAAS_START = "Server { org.apache.zookeeper.server.auth.DigestLoginModule required\n"
SASL = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n"
TOO_LARGE = "too large for a configuration file: the limit is 1 MiB"


def agree(results: list[bool]) -> bool:
    """Returns the result that several inputs of the same size have in common."""
    check(len(set(results)) == 1, f"inputs of the same size had different results: {results}")
    return results[0]


def ensemble_lines(lab: Lab) -> str:
    """Writes `myid`, and returns the settings and two members of an ensemble."""
    lab.file("data/myid", "1\n")
    members = "".join(f"server.{sid}=127.0.0.1:{free_port()}:{free_port()}\n" for sid in (1, 2))
    return f"initLimit=5\nsyncLimit=2\n{members}"


def check_dynamic(lab: Lab, size: int) -> Result:
    """Checks a dynamic file that repeats one line."""
    settings, _, members = ensemble_lines(lab).partition("server.")
    file = lab.padded("dynamic", size, lambda room: f"server.{members}" + lines(room - 200, "version=1\n"))
    return lab.check_config(f"{settings}dynamicConfigFile={file}\n")


@case("a configuration file", "1 MiB")
def configuration_file(lab: Lab, size: int) -> bool:
    """`zoo.cfg` full of distinct keys of one pattern, full of continued backslashes, and a dynamic file."""
    base = lab.base_config()
    results = [check_dynamic(lab, size)]
    for start, line in (("", "superUser.{}=user\n"), ("superUser=", "\\\\\\\n")):
        file = lab.padded("zoo.cfg", size, lambda room, s=start, x=line: base + s + lines(room - len(base + s), x))
        results.append(lab.run("check", file))
    return agree([result.accepted(2, TOO_LARGE) for result in results])


@case("a file with one value", "64 KiB")
def value_file(lab: Lab, size: int) -> bool:
    """`myid`, followed by empty lines."""
    settings = ensemble_lines(lab)
    lab.padded("data/myid", size, lambda _: "1")
    return lab.check_config(settings).accepted(2, "too large for a file with one value: the limit is 64 KiB")


def check_variables(lab: Lab, script: str) -> bool:
    """Returns whether every assignment in this `zookeeper-env.sh` was used."""
    lab.file("zookeeper-env.sh", script)
    result = lab.check_config()
    equal(result.code, 0, f"the exit code ({result})")
    return "ignored because JVMFLAGS would be longer than" not in result.text


@case("`JVMFLAGS` in an environment file", "128 KiB")
def flags_length(lab: Lab, size: int) -> bool:
    """One long flag. Beyond the limit, sixty further lines would each double it."""
    doubling = 'JVMFLAGS="-Xss1m"\n' + 'JVMFLAGS="$JVMFLAGS $JVMFLAGS"\n' * 60
    if lab.is_beyond:
        check(not check_variables(lab, doubling), "a variable was doubled sixty times")
    # Ten times the limit is more than a file may have, so the value is made of two halves.
    half = "-Dx=".ljust(size // 2, "x")
    return check_variables(lab, f'JVMFLAGS="{half}"\nJVMFLAGS="$JVMFLAGS${{JVMFLAGS}}{"x" * (size % 2)}"\n')


@case("assignments that extend it", "1,000")
def flags_parts(lab: Lab, size: int) -> bool:
    """Each line appends one flag."""
    return check_variables(lab, 'JVMFLAGS="$JVMFLAGS -Xss1m"\n' * size)


@case("files that `krb5.conf` includes, with itself", "256")
def included_files(lab: Lab, size: int) -> bool:
    """A chain of files, of which the last names the realm."""
    for number in range(1, size):
        lab.file(f"krb5/{number}", f"include {lab.directory}/krb5/{number + 1}\n")
    lab.file(f"krb5/{size}", "[libdefaults]\ndefault_realm = EXAMPLE.COM\n")
    users = lab.file("users", "bob=password\n")
    settings = f"quorate.sasl.users={users}\nkerberos.removeRealmFromPrincipal=true\n"
    result = lab.check_config(f"{settings}java.security.krb5.conf={lab.directory}/krb5/1\n")
    equal(result.code, 0, f"the exit code ({result})")
    return "more than 256 included files" not in result.text


@case("a JAAS or users file", "16 MiB", ci=False)
def credentials_file(lab: Lab, size: int) -> bool:
    """Many users in both formats, and one password with a long run of blanks."""
    jaas = lab.padded("jaas", size, lambda room: JAAS_START + lines(room - 200, 'user_{}="password"\n') + ";};")
    results = [lab.check_config(f"{SASL}{JAAS}={jaas}\n")]
    for content in (lambda room: lines(room, "user{}=password\n"), lambda room: "bob=p" + " " * (room - 10) + "w"):
        results.append(lab.check_config(f"quorate.sasl.users={lab.padded('users', size, content)}\n"))
    return agree([result.accepted(2, "too large for a JAAS or users file: the limit is 16 MiB") for result in results])


@case("values of all `${name}` in a JAAS file", "16 MiB", exact=False)
def expansions(lab: Lab, size: int) -> bool:
    """A small file names a property of 64 KiB many times."""
    jaas = lab.file("jaas", JAAS_START + 'user_bob="' + "${zookeeper.long}" * (size >> 16) + '";};')
    return lab.check_config(f"long={'x' * (1 << 16)}\n{SASL}{JAAS}={jaas}\n").accepted(2, "the limit of 16 MiB")


def check_key_store(lab: Lab, file: object) -> Result:
    """Checks a server with this key store."""
    stores = f"ssl.keyStore.location={file}\nssl.keyStore.password=testpass\n"
    return lab.check_config(f"secureClientPort={free_port()}\n{stores}ssl.trustStore.location={CERTIFICATES}/ca.pem\n")


@case("a key store, trust store or CRL file", "16 MiB")
def key_store(lab: Lab, size: int) -> bool:
    """A PEM file with empty lines after its blocks."""
    file = lab.padded("store.pem", size, lambda _: (CERTIFICATES / "server.pem").read_text())
    return check_key_store(lab, file).accepted(2, "too large for a key store")


@case("private keys in a PEM file", "64")
def private_keys(lab: Lab, size: int) -> bool:
    """The server's key, repeated."""
    text = (CERTIFICATES / "server.pem").read_text() + (CERTIFICATES / "server.key").read_text() * (size - 1)
    return check_key_store(lab, lab.file("store.pem", text)).accepted(2, "more than 64 private keys")


def der(tag: int, *content: bytes) -> bytes:
    """Encodes a value of less than 256 bytes."""
    body = b"".join(content)
    return bytes([tag, len(body)] if len(body) < 128 else [tag, 0x81, len(body)]) + body


def integer(value: int) -> bytes:
    """Encodes a positive INTEGER."""
    return der(2, value.to_bytes(value.bit_length() // 8 + 1, "big"))


def is_derived(lab: Lab, oid: str, parameters: bytes, message: str) -> bool:
    """Returns whether the key of a PBES2 file with this derivation was derived. Its content then fails to decrypt."""
    derivation = der(0x30, der(6, bytes.fromhex(oid)), der(0x30, der(4, bytes(8)), parameters))
    aes = der(0x30, der(6, bytes.fromhex("60864801650304012a")), der(4, bytes(16)))
    scheme = der(0x30, der(6, bytes.fromhex("2a864886f70d01050d")), der(0x30, derivation, aes))
    key = base64.encodebytes(der(0x30, scheme, der(4, bytes(32)))).decode()
    pem = f"-----BEGIN ENCRYPTED PRIVATE KEY-----\n{key}-----END ENCRYPTED PRIVATE KEY-----\n"
    result = check_key_store(lab, lab.file("store.pem", pem + (CERTIFICATES / "ca.pem").read_text()))
    check(result.code == 2 and (message in result.text or "the password is wrong" in result.text), str(result))
    return message not in result.text


@case("iterations of a key's derivation", "5,000,000", ci=False)
def iterations(lab: Lab, size: int) -> bool:
    """PBKDF2 with HMAC-SHA256."""
    sha256 = der(0x30, der(6, bytes.fromhex("2a864886f70d0209")), der(5))
    return is_derived(lab, "2a864886f70d01050c", integer(size) + sha256, "expected 1 to 5000000")


@case("data that scrypt processes for a key", "1 GiB", exact=False, ci=False)
def scrypt(lab: Lab, size: int) -> bool:
    """Lanes of 16 MiB each."""
    parameters = integer(1 << 14) + integer(8) + integer(size >> 24)
    return is_derived(lab, "2b06010401da47040b", parameters, "more than 1 GiB")


def check_revocation_lists(lab: Lab, count: int, size: int = 0) -> Result:
    """Checks a server whose directory of revocation lists has `count` copies of one list, padded to `size`."""
    lab.file("index.txt", "")
    lab.file("ca.cnf", "[ca]\ndefault_ca=own\n[own]\ndatabase=index.txt\ndefault_md=sha256\ndefault_crl_days=30\n")
    for command in (
        "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=ca -keyout ca.key -out ca.pem",
        "ca -config ca.cnf -cert ca.pem -keyfile ca.key -gencrl -out crl.pem",
    ):
        subprocess.run(["openssl", *command.split()], cwd=lab.directory, check=True, capture_output=True)
    first = lab.file("lists/0", (lab.directory / "crl.pem").read_text().ljust(size, "\n"))
    for number in range(1, count):
        first.with_name(str(number)).hardlink_to(first)
    stores = f"ssl.keyStore.location={CERTIFICATES}/server.pem\nssl.trustStore.location={lab.directory}/ca.pem\n"
    return lab.check_config(f"secureClientPort={free_port()}\n{stores}ssl.crl.location={first.parent}\n")


@case("files in a directory of CRLs", "1,000")
def revocation_files(lab: Lab, size: int) -> bool:
    """The same list under many names."""
    return check_revocation_lists(lab, size).accepted(2, "more than 1000 files")


@case("size of those files together", "64 MiB", exact=False, ci=False)
def revocation_bytes(lab: Lab, size: int) -> bool:
    """Lists that are followed by 4 MiB of empty lines."""
    return check_revocation_lists(lab, size >> 22, 1 << 22).accepted(2, "the files are too large")


@case("certificates that a peer sends", "10")
def chain(lab: Lab, size: int) -> bool:
    """A client sends its certificate, and its CA's many times."""
    port = free_port()
    stores = {"ssl.keyStore.location": CERTIFICATES / "server.pem", "ssl.trustStore.location": CERTIFICATES / "ca.pem"}
    lab.start({"secureClientPort": port, "secureClientPortAddress": "127.0.0.1", **stores})
    own = (CERTIFICATES / "client-localhost.pem").read_text() + (CERTIFICATES / "ca.pem").read_text() * (size - 1)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    tls.load_cert_chain(lab.file("chain.pem", own), CERTIFICATES / "client.key")
    try:
        with tls.wrap_socket(socket.create_connection(("127.0.0.1", port), PATIENCE_S)) as link:
            link.sendall(b"ruok")
            if link.recv(4) == b"imok":
                return True
    except (ssl.SSLError, ConnectionError):
        pass
    lab.logged("TLS handshake failed")
    return False


def check_members(lab: Lab, count: int, line: Callable[[int], str], settings: str = "") -> Result:
    """Checks an ensemble with `count` further members. `check` connects to none of them."""
    others = "".join(f"server.{sid}={line(sid)}\n" for sid in range(3, count + 3))
    return lab.check_config(settings + ensemble_lines(lab) + others)


@case("members", "10,000")
def members(lab: Lab, size: int) -> bool:
    """Server lines. Ten times the limit is also more than a configuration file may have."""
    result = check_members(lab, size - 2, lambda sid: f"127.{sid >> 16}.{sid >> 8 & 255}.{sid & 255}:1:2")
    return result.accepted(2, "10000", "10,000", TOO_LARGE)


@case("text of the membership", "500 KiB", exact=False)
def membership_text(lab: Lab, size: int) -> bool:
    """Members with long host names. Ten times the limit is also more than a configuration file may have."""
    host = ".".join(["h" * 50] * 4) + ".invalid"
    length = len(f"server.1000=h1000.{host}:1:2:participant\n")
    if lab.is_beyond:
        twice = check_members(lab, size // 6 // length, lambda sid: f"h{sid}.{host}:1:2")
        check(not twice.accepted(2, "500 KiB"), "a membership of 830 KiB was accepted")
    return check_members(lab, size // length, lambda sid: f"h{sid}.{host}:1:2").accepted(2, TOO_LARGE)


@case("addresses of a member", "8")
def addresses(lab: Lab, size: int) -> bool:
    """One member with many addresses."""
    line = "|".join(f"127.0.1.{number + 1}:1:2" for number in range(size))
    return check_members(lab, 1, lambda _: line, "multiAddress.enabled=true\n").accepted(2, "addresses")


@case("election addresses of a member", "2,048 bytes")
def address_bytes(lab: Lab, size: int) -> bool:
    """A name of many labels."""
    host = ("label." * size)[: size - len("x.invalid:2")] + "x.invalid"
    return check_members(lab, 1, lambda _: f"{host}:1:2").accepted(2, "2048 bytes")


@test("overload.limits.endless-files")
def endless_files(context: Context) -> None:
    """Every option that names a file refuses `/dev/zero` by its limit, and not for lack of memory."""
    with Lab(context, 0, True, {}, is_slow=False) as lab:
        endless, port = "/dev/zero", f"127.0.0.1:{free_port()}"
        results = [
            lab.run("check", endless),
            lab.run("serve", endless),
            lab.check_config(f"initLimit=5\nsyncLimit=2\ndynamicConfigFile={endless}\n"),
            lab.check_config(f"{SASL}{JAAS}={endless}\n"),
            lab.check_config(f"quorate.sasl.users={endless}\n"),
            check_key_store(lab, endless),
            lab.cli("import", "/a", endless),
            lab.cli("reconfig", "-file", endless),
            lab.cli("--jaas", endless, "ls", "/"),
            lab.cli("--sasl-users", endless, "ls", "/"),
            lab.cli("-client-configuration", endless, "ls", "/"),
            lab.cli("--ca", endless, "ls", "/"),
            lab.run("backup", "backup", "--admin", port, "--login-file", endless),
            lab.run("changes", "--admin", port, "--resume", endless),
            lab.run("dev", "--scenario", endless),
            *(lab.run("sim", command, endless) for command in ("replay", "convert", "fuzz", "merge")),
            lab.run("sim", "freeze", endless, "--out", "frozen.json"),
        ]
        for result in results:
            check(result.code in (1, 2) and "too large for" in result.text, f"expected a limit: {result}")
