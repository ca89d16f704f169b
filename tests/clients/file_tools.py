"""The tools that operators run on the data directory of a running server."""

import shutil
import subprocess

from .ensemble import JAVA_OPTIONS, Server
from .harness import check, equal
from .maven import zookeeper_classpath

BACKUPS = ("tar -cf backup/data.tar data", "cp -a data backup/copy", "cp -al data backup/links")


def purge(server: Server) -> bool:
    """Runs ZooKeeper's purge tool as zkCleanup.sh does, and returns whether it removed a file."""
    tool = ["java", *JAVA_OPTIONS.split(), "-cp", zookeeper_classpath(), "org.apache.zookeeper.server.PurgeTxnLog"]
    done = subprocess.run([*tool, server.data, server.data, "-n", "3"], capture_output=True, text=True, check=False)
    equal(done.returncode, 0, f"the exit code of the purge tool, which printed {done.stderr!r}")
    return "Removing file" in done.stdout


def back_up(server: Server) -> int:
    """Copies the data directory with tar, with cp and as hard links. Returns how many copies are complete."""
    shutil.rmtree(server.directory / "backup", ignore_errors=True)
    (server.directory / "backup").mkdir()
    runs = [subprocess.run(line.split(), cwd=server.directory, capture_output=True, check=False) for line in BACKUPS]
    for run in runs:
        # Both tools exit with 1 if a file changes or is purged while they run.
        check(run.returncode in (0, 1), f"{run.args}: {run.stderr!r}")
    return sum(run.returncode == 0 for run in runs)
