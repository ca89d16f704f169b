"""The test suite of Apache's C client, built from Debian's source package and run with its own scripts."""

import fcntl
import os
import shlex
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from ..harness import Context, check, test
from ..launcher import ISOLATED, java_environment
from ..maven import zookeeper_classpath
from ..products.packages import debian
from ..suites import run_to_end

CLIENT = "zookeeper-client/zookeeper-client-c"
PACKAGES = {
    "g++": "g++",
    "make": "make",
    "autoconf": "autoreconf",
    "automake": "automake",
    "libtool": "libtoolize",
    "pkg-config": "pkg-config",
    "libcppunit-dev": "/usr/include/cppunit",
    "libssl-dev": "/usr/include/openssl/ssl.h",
    "libsasl2-dev": "/usr/include/sasl/sasl.h",
    "libsasl2-modules": "/usr/lib/*/sasl2/libplain.so",
    "iproute2": "/usr/sbin/ip",
    "procps": "ps",
}
# The suites that use a server, with their numbers of tests in release 3.8.0. They run one by one, because some of them
# stop the server that Zookeeper_simpleSystem expects to find running.
SUITES = {
    "Zookeeper_simpleSystem": 26,
    "Zookeeper_SASLAuth": 5,
    "TestReconfigServer": 5,
    "Zookeeper_readOnly": 2,
    "Zookeeper_clientretry": 1,
    "Zookeeper_multi": 13,
}
LIMIT_S = 2400

# Leaves the machine's apt configuration alone: the source lists and their indexes live in the current directory.
DOWNLOAD = """
rm -rf source build.done zookeeper_*
mkdir -p apt/lists/partial apt/parts
apt-get indextargets --format 'deb-src $(REPO_URI) $(RELEASE) main' 'Identifier: Packages' 'Origin: Debian' |
    sort -u >apt/sources.list
apt="apt-get -qq -o Dir::Etc::SourceList=$PWD/apt/sources.list -o Dir::Etc::SourceParts=$PWD/apt/parts"
apt="$apt -o Dir::State::Lists=$PWD/apt/lists -o Dir::Cache=$PWD/apt"
$apt update
$apt source --download-only zookeeper
dpkg-source -x zookeeper_*.dsc source
"""
# Release 3.8.0 calls FIPS_mode, which OpenSSL 3 has removed, and one file lacks an include.
# Its probe for IPv6 is not valid in today's C, and the tests of IPv6 would be left out.
BUILD = f"""
echo '#define FIPS_mode() 0' >compat.h
compat=$PWD/compat.h
mkdir -p source/{CLIENT}/generated
cd source/{CLIENT}/generated
java -cp /usr/share/java/zookeeper-jute.jar org.apache.jute.compiler.generated.Rcc -l c \\
    ../../../zookeeper-jute/src/main/resources/zookeeper.jute
cd ..
autoreconf -if
./configure CFLAGS="-O0 -Wno-error -fpermissive -include $compat" CXXFLAGS='-O0 -include time.h'
cat >wrap_init.c <<'END'
{Path(__file__).with_name("wrap_init.c").read_text()}END
cc -c -DTHREADED -DHAVE_OPENSSL_H -DHAVE_CYRUS_SASL_H -Iinclude -Igenerated wrap_init.c
rm -f zktest-mt
# The variable is empty on Linux, and only the test program is linked with it.
make -s -j2 libzkmt.la libhashtable.la
make -s -j2 zktest-mt SOLARIS_LIB_LDFLAGS=-Wl,--wrap=zookeeper_init,wrap_init.o
"""
# The suite makes new certificates for every start of a server, which a client that uses TLS would not survive.
SAME_CERTIFICATES = """#!/bin/sh
[ -d /tmp/kept-certs ] || (mkdir /tmp/kept-certs && cd /tmp/kept-certs && {script})
cp /tmp/kept-certs/* .
"""


def run_once(name: str, script: str) -> Path:
    """Runs a shell script in the cache directory unless it has succeeded there before; returns the source tree."""
    directory = Path(os.environ.get("CARGO_TARGET_DIR", "target")).resolve() / "clients-apache-c"
    directory.mkdir(parents=True, exist_ok=True)
    with open(directory / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        stamp = directory / f"{name}.done"
        if not (stamp.exists() and stamp.read_text() == script):
            run_to_end(["sh", "-ec", script], dict(os.environ), directory / f"{name}.txt", directory, limit_s=LIMIT_S)
            stamp.write_text(script)
    return directory / "source"


def download(context: Context) -> Path:
    """Returns ZooKeeper's source tree, unpacked from Debian's source package."""
    debian(context, {"dpkg-dev": "dpkg-source"})
    # The download finds Debian's mirror in apt's indexes, and `install` fetches those.
    if not subprocess.check_output(["apt-get", "indextargets", "Identifier: Packages"]):
        subprocess.run(["tests/clients/install", "dpkg-dev"], check=True)
    return run_once("download", DOWNLOAD)


def build(context: Context) -> Path:
    """Returns the source tree with the test program built."""
    download(context)
    debian(context, PACKAGES)
    return run_once("build", BUILD)


def private_tmp(work: Path, needed: list[Path]) -> list[str]:
    """Returns a command prefix that mounts `work/tmp` on /tmp, where the suite's zkServer.sh keeps its files."""
    tmp = work / "tmp"
    tmp.mkdir()
    mounts = []
    for name in {path.parts[2] for path in needed if path.is_relative_to("/tmp")}:
        source = Path("/tmp", name)
        (tmp / name).mkdir() if source.is_dir() else (tmp / name).touch()
        mounts.append((source, tmp / name))
    lines = [shlex.join(["mount", "--rbind", str(source), str(target)]) for source, target in [*mounts, (tmp, "/tmp")]]
    return ["sh", "-ec", "\n".join([*lines, 'exec "$@"']), "sh"]


def output_of(context: Context, source: Path, suite: str, variables: dict[str, str], codes: tuple[int, ...]) -> str:
    """Runs one suite in a copy of the directories that it needs, and returns what it prints."""
    work, classpath = context.directory.resolve() / suite, zookeeper_classpath()
    for part in ("bin", "conf", f"{CLIENT}/tests", f"{CLIENT}/ssl"):
        shutil.copytree(source / part, work / part, ignore=shutil.ignore_patterns("*.o"))
    script = work / CLIENT / "ssl/gencerts.sh"
    script.write_text(SAME_CERTIFICATES.format(script=shlex.quote(str(source / CLIENT / "ssl/gencerts.sh"))))
    environment = {**java_environment(context, work), "ZKROOT": str(work), "CLASSPATH": classpath, **variables}
    # The script for the certificates runs keytool seven times.
    environment["JAVA_TOOL_OPTIONS"] = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
    paths = [work, source, *context.options.command.split()[:1], *classpath.split(":")]
    command = [*ISOLATED, *private_tmp(work, [Path(path).resolve() for path in paths])]
    command += [str(source / CLIENT / "zktest-mt"), suite]
    return run_to_end(command, environment, work / "cppunit.txt", work / CLIENT, codes, LIMIT_S)


def run_suite(context: Context, source: Path, suite: str, tests: int) -> None:
    """Checks that this many tests of a suite pass."""
    output = output_of(context, source, suite, {}, codes=(0,))
    check(f"OK ({tests})" in output.splitlines(), f"{suite}: expected {tests} tests:\n{output[-2000:]}")
    context.say(f"{tests} passed: {suite}")


@test("apache.c_client", 2 * LIMIT_S, ci=False)
def c_client(context: Context) -> None:
    """the C client's suites that use a server, with their own zkServer.sh, certificates and JAAS files"""
    source = build(context)
    with ThreadPoolExecutor(2) as pool:
        runs = [pool.submit(run_suite, context, source, *suite) for suite in SUITES.items()]
    failures = [str(run.exception()) for run in runs if run.exception()]
    check(not failures, "\n\n".join(failures))
