"""The runner: `tests/clients/run [options] [tests]`."""

from __future__ import annotations

import argparse
import fnmatch
import importlib
import logging
import os
import shutil
import signal
import sys
import time
import traceback
from pathlib import Path

from . import lanes
from .harness import TESTS, Context, Options, Test

# In the order in which they run: what is most fundamental first.
for module in (
    "session",
    "shells",
    "watches",
    "events",
    "corners",
    "logins",
    "tickets",
    "curator",
    "storm",
    "suites",
    "durability",
    "kill9",
    "recipes",
    "badinput",
    "interop",
    "keeper",
    "membership",
    "reconfig",
    "observers",
    "metrics",
    "tls",
    "multi_address",
    "overload",
    "directories",
    "findings",
    "manual",
    "failover",
    "integrity",
    "products",
    "apache",
    "features",
    "parity",
):
    importlib.import_module(f".{module}", __package__)

parity_report = importlib.import_module(".parity.report", __package__)
drawn = importlib.import_module(".parity.drawn.suite", __package__)
drawn_report = importlib.import_module(".parity.drawn.report", __package__)

LOG_LINES_SHOWN = 30
LOG_LINE_WIDTH = 240


class TestLimit(BaseException):
    """A test took longer than it may."""


def main() -> int:
    arguments = parse_arguments()
    selected = select(arguments.tests)
    if not arguments.tests and arguments.ci:
        selected = [test for test in selected if test.ci]
    elif not arguments.tests and not arguments.list:
        selected = [test for test in selected if not test.on_request]
    if arguments.list:
        width = max(len(test.name) for test in selected)
        for test in selected:
            print(f"{test.name:{width}}  {test.summary}")
        return 0
    target = Path(os.environ.get("CARGO_TARGET_DIR", "target"))
    options = Options(
        kinds=arguments.server.split(","),
        command=arguments.command or default_command(target, arguments.server),
        rounds=arguments.rounds or (3 if arguments.ci else 10),
        clients=arguments.clients,
        reuse=arguments.reuse,
    )
    # kazoo logs what the tests provoke on purpose.
    logging.basicConfig(level=logging.CRITICAL)

    selected = drawn.expand(selected, arguments, options)
    root = (target / "clients").resolve()
    # Another run may be using the other directories.
    for test in selected:
        shutil.rmtree(root / test.name, ignore_errors=True)
        parity_report.forget(root, test)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    began = time.monotonic()

    def passes(test: Test) -> bool:
        print(f"{test.name}: {test.summary}", flush=True)
        started = time.monotonic()
        verdict = run_one(test, Context(test.name, root / test.name, options), arguments.keep)
        print(f"{verdict:>7}  {test.name}  ({time.monotonic() - started:.1f} s)\n", flush=True)
        return verdict == "passed"

    failed = lanes.failures(selected, passes, arguments.jobs)
    if options.kinds != ["java"]:
        parity_report.finish(root, selected)
    models_agree = drawn_report.finish(root, selected)
    if failed:
        print(f"failed: {' '.join(failed)}\nTheir servers' directories: {relative(root)}")
    print(f"{time.monotonic() - began:.0f} s in all, servers: {arguments.server}")
    print(f"{len(selected) - len(failed)} passed, {len(failed)} failed")
    return 1 if failed or not models_agree else 0


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="tests/clients/run", description=__doc__)
    parser.add_argument("tests", nargs="*", help="names, prefixes up to a dot, or globs; all of them by default")
    parser.add_argument("--list", action="store_true", help="list the tests and end")
    parser.add_argument(
        "--server",
        default="quorate",
        help="quorate (default), java (ZooKeeper), or one per server: java,quorate,quorate",
    )
    parser.add_argument(
        "--command",
        help="command of a Quorate server, {cfg} is its zoo.cfg (default: the release build, else the debug build)",
    )
    parser.add_argument(
        "--ci",
        action="store_true",
        help="3 rounds where the full run does 10, and without the tests that take long and tell little more",
    )
    parser.add_argument("--jobs", type=int, default=1, choices=range(1, 17), metavar="N", help="so many tests at a time")
    parser.add_argument("--rounds", type=int, help="rounds of kill9")
    parser.add_argument("--clients", type=int, default=32, help="writing clients of kill9")
    parser.add_argument("--keep", action="store_true", help="keep the servers' directories of passed tests too")
    parser.add_argument(
        "--reuse",
        type=Path,
        metavar="DIRECTORY",
        help="parity, drawn: take ZooKeeper's unchanged results from here (target/clients-parity/zookeeper)",
    )
    drawn.add_arguments(parser)
    arguments = parser.parse_args()
    if arguments.reuse and not arguments.reuse.is_dir():
        parser.error(f"--reuse: {arguments.reuse} is not a directory; a run of parity without --reuse creates it")
    unknown = set(arguments.server.split(",")) - {"quorate", "java"}
    if unknown:
        parser.error(f"--server: unknown kind {', '.join(sorted(unknown))}")
    return arguments


def select(patterns: list[str]) -> list[Test]:
    if not patterns:
        return list(TESTS.values())
    chosen = []
    for pattern in patterns:
        hits = [
            t for n, t in TESTS.items() if n == pattern or n.startswith(f"{pattern}.") or fnmatch.fnmatch(n, pattern)
        ]
        if not hits:
            sys.exit(f"no test is called {pattern}; --list shows them")
        chosen += [hit for hit in hits if hit not in chosen]
    return chosen


def default_command(target: Path, server: str) -> str:
    for profile in ("release", "quick", "debug"):
        binary = (target / profile / "quorate").resolve()
        if binary.exists():
            return f"{binary} serve {{cfg}}"
    if "quorate" in server:
        sys.exit("no quorate binary: run `cargo build --release -p quorate` first, or choose `--server java`")
    return ""


def run_one(test: Test, context: Context, keep: bool) -> str:
    def on_alarm(_signal: int, _frame: object) -> None:
        raise TestLimit(f"the test took longer than {test.limit_s} s")

    signal.signal(signal.SIGALRM, on_alarm)
    verdict = "passed"
    signal.alarm(test.limit_s)
    try:
        test.body(context)
    except (Exception, TestLimit):
        verdict = "failed"
        signal.alarm(0)
        traceback.print_exc(file=sys.stdout)
        # Before the servers are ended: what they say at their end is not what went wrong.
        show_logs(context)
    finally:
        signal.alarm(0)
        complaints = context.close()
    for complaint in complaints:
        print(f"    {complaint}")
    if complaints and verdict != "failed":
        verdict = "failed"
        show_logs(context)
    if verdict != "failed" and not keep:
        shutil.rmtree(context.directory, ignore_errors=True)
    return verdict


def show_logs(context: Context) -> None:
    logs = [(str(server), server.log) for ensemble in context.ensembles for server in ensemble.servers]
    for name, log in [*logs, *context.logs.items()]:
        print(f"    --- {name}: the last {LOG_LINES_SHOWN} lines of {relative(log)}")
        text = log.read_text(errors="replace") if log.exists() else ""
        for line in text.splitlines()[-LOG_LINES_SHOWN:]:
            print(f"    | {line[:LOG_LINE_WIDTH]}")


def relative(path: Path) -> str:
    return os.path.relpath(path)


if __name__ == "__main__":
    sys.exit(main())
