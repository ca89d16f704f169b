"""Installs the client libraries from their registries, and builds the drivers."""

import fcntl
import os
import sys
from collections.abc import Sequence
from pathlib import Path

from ..harness import Context
from ..maven import classpath, zookeeper_classpath
from ..products.packages import debian, npm, run
from ..subject import PROGRAMS, built

DRIVERS = Path(__file__).parent / "drivers"
WORK = Path(os.environ.get("CARGO_TARGET_DIR", "target")).resolve() / "clients-parity"
# These options save CPU time at startup.
JAVA = ["java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData"]


def build(product: Path, sources: Sequence[Path], *command: str | Path) -> str:
    """Runs the command unless the product is newer than its sources, and returns the product's path."""
    if not product.exists() or any(product.stat().st_mtime < source.stat().st_mtime for source in sources):
        run(*command)
        product.touch()
    return str(product)


def slow_disk_library() -> str:
    """Returns the path of the library that delays fsync."""
    source, product = DRIVERS / "slow_disk.c", WORK / "slow_disk.so"
    with source.open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        return build(product, [source], "cc", "-O1", "-Wall", "-shared", "-fPIC", "-o", product, source)


def old_java_client(version: str) -> str:
    """Returns the class path of an older Java client. Later releases of 3.4 cannot connect on Java 14 or newer."""
    artifacts = (f"org.apache.zookeeper:zookeeper:{version}", "org.slf4j:log4j-over-slf4j:1.7.36")
    unused = ("io.netty:*", "jline:*", "log4j:*", "org.slf4j:slf4j-log4j12")
    return classpath(f"zookeeper-{version}", *artifacts, exclude=unused)


def drivers(context: Context) -> dict[str, list[str]]:
    """Returns the command of each library's driver."""
    java, go, rust = DRIVERS / "Driver.java", DRIVERS / "go", DRIVERS / "rust"
    with java.open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        debian(context, {"nodejs": "node", "npm": "npm", "golang-go": "go"})
        jars = {"3.4": old_java_client("3.4.6"), "3.6": old_java_client("3.6.4"), "3.10": zookeeper_classpath()}
        build(WORK / "Driver.class", [java], "javac", "-proc:none", "-d", WORK, "-cp", jars["3.4"], java)
        modules = npm(context, "node", "node-zookeeper-client@1.1.3") / "node_modules"
        go_build = ["env", "-C", go, "CGO_ENABLED=0", "go", "build", "-buildvcs=false", "-o", WORK / "go"]
        # The latest release of the crate `zookeeper` does not compile with Rust 1.100.
        cargo = ["rustup", "run", "--install", "1.95.0", "cargo", "build", "--locked"]
        cargo += ["--manifest-path", rust / "Cargo.toml", "--target-dir", WORK / "rust"]
        return {
            **{f"java-{name}": [*JAVA, "-Xmx64m", "-cp", f"{WORK}:{path}", "Driver"] for name, path in jars.items()},
            "c": [str(built("client.c"))],
            "kazoo": [sys.executable, str(DRIVERS / "with_kazoo.py")],
            "go": [build(WORK / "go", list(go.iterdir()), *go_build)],
            "node": ["node", str(PROGRAMS / "client.js"), str(modules)],
            "rust": [build(WORK / "rust/debug/driver", list(rust.iterdir()), *cargo)],
        }
