"""Builds the command that replays a failure, and tries it in a new process, which no earlier run has changed."""

import os
import shlex
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from . import report

# Without these options, a test may not be found, or may be another.
KEPT_OPTIONS = ("-p", "-c", "-o", "--config-file", "--override-ini", "--rootdir", "--confcutdir", "--import-mode")
# These tie a process to the session that runs now.
SESSION_VARIABLES = ("PYTEST_CURRENT_TEST", "PYTEST_XDIST_")


def command(item: pytest.Item, module: str, file: str) -> str:
    words = ["pytest", f"{module}::{item.nodeid.partition('::')[2]}", *_kept_arguments(item.config)]
    words.append(f"--quorate-replay={file}")
    if program := item.config.getoption("quorate_bin"):
        words.append(f"--quorate-bin={program}")
    return shlex.join(words)


def _kept_arguments(config: pytest.Config) -> list[str]:
    """Returns the arguments that configure the test, including those that the project's conftest.py defines."""
    own = [name for option in config._parser._anonymous.options for name in option.names()]
    # A worker of pytest-xdist has the arguments of its controller, after the program's name.
    words = getattr(config, "workerinput", {}).get("mainargv", ["", *map(str, config.invocation_params.args)])[1:]
    kept, takes_value = [], False
    for word in words:
        if word.startswith("-"):
            name = word.partition("=")[0] if word.startswith("--") else word[:2]
            is_kept = name in KEPT_OPTIONS or name in own
            takes_value = is_kept and word == name
        else:
            is_kept, takes_value = takes_value and word not in config.option.file_or_dir, False
        kept += [word] if is_kept else []
    return kept


def confirm(config: pytest.Config, command: str, digest: str) -> tuple[bool, str]:
    """Returns whether the test has passed in a new process, and a remark unless it has failed with this digest."""
    with tempfile.TemporaryDirectory() as directory:
        digests = Path(directory, "digests")
        # The project's `addopts` must not make the new process touch the files of this session.
        words = [*shlex.split(command), f"--quorate-digests={digests}", f"--basetemp={directory}/tmp", "--tb=no"]
        words += ["-o", f"cache_dir={directory}/cache"] if hasattr(config, "cache") else []
        words += ["--no-cov"] if config.pluginmanager.hasplugin("pytest_cov") else []
        done = subprocess.run(
            [sys.executable, "-m", *words],
            cwd=config.invocation_params.dir,
            env={name: value for name, value in os.environ.items() if not name.startswith(SESSION_VARIABLES)},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )
        replayed = digests.read_text(encoding="utf-8").split()[-1:] if digests.exists() else []
    if not replayed or done.returncode not in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED):
        ending = "\n".join(done.stdout.decode(errors="replace").strip().splitlines()[-5:])
        return False, f"The replay is not confirmed, because a new process could not run the test:\n{ending}"
    if done.returncode == pytest.ExitCode.OK:
        return True, ""
    return False, "" if replayed == [digest] else f"A new process fails too, but its run differs. {report.CAUSES}"
