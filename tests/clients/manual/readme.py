"""Runs the examples in README.md, and the client code in docs/client-guarantees.md."""

import re
import shlex
import shutil
import subprocess
import sys

from ..findings import binary
from ..harness import PATIENCE_S, Context, check, equal, test, until
from .runbook import ROOT
from .tutorial import Terminals, files, matches


def examples(commands: str) -> list[tuple[str, str]]:
    """Returns the README's commands that match a pattern, each with the output that it shows."""
    return re.findall(rf"^\$ (quorate (?:{commands}).*)\n((?:[^`$].*\n)*)", (ROOT / "README.md").read_text(), re.M)


def prints(shown: str, printed: str) -> bool:
    """Whether the output has these lines in this order. Only `…` stands for other text; figures must be equal."""
    lines = iter(printed.splitlines())
    return all(any(matches(wanted, line) for line in lines) for wanted in shown.splitlines() if wanted != "…")


@test("manual.readme")
def readme(context: Context) -> None:
    """the README's replay and campaign print the lines and the figures that it shows"""
    scenario = "docs/examples/lying-disks.json"
    equal((ROOT / scenario).read_text(), dict(files())["lying-disks.json"], "the README's and the tutorial's scenario")
    (context.directory / scenario).parent.mkdir(parents=True, exist_ok=True)
    shutil.copy(ROOT / scenario, context.directory / scenario)
    equal(len(examples("sim")), 2, "the number of examples")
    for command, shown in examples("sim"):
        arguments = [binary(context).resolve(), *shlex.split(command)[1:]]
        done = subprocess.run(arguments, cwd=context.directory, capture_output=True, text=True, check=False)
        printed = done.stdout
        equal(done.returncode, int(shown.startswith("failed")), f"the exit code of {command}")
        check(prints(shown, printed), f"README.md shows:\n{shown}but `{command}` printed:\n{printed}")


@test("manual.readme-cluster")
def cluster(context: Context) -> None:
    """the README's commands for a running `quorate dev` print what it shows"""
    terminals = Terminals(context)
    terminals.start("quorate dev", "…127.0.0.1:2181…")
    until("the servers to serve", terminals.is_settled)
    create, (status, shown) = examples("cli|status")
    terminals.run(*create)

    def is_shown() -> bool:
        done = subprocess.run(terminals.arguments(status), capture_output=True, text=True, check=False)
        return prints(shown, done.stdout)

    # After one stall of a busy machine, a server counts as slow for a minute.
    until(f"`{status}` to print {shown!r}", is_shown, 3 * PATIENCE_S, interval_s=1)


@test("manual.fencing")
def fencing(context: Context) -> None:
    """each holder of the lock in docs/client-guarantees.md gets a higher fencing token, also under a new leader"""
    ensemble = context.ensemble(3, kinds=("quorate",))
    ensemble.start()
    (code,) = re.findall(r"```python\n(.*?)```", (ROOT / "docs/client-guarantees.md").read_text(), re.DOTALL)
    code, replaced = re.subn(r"127\.0\.0\.1:2181[^\"]*", ensemble.hosts, code)
    equal(replaced, 1, "the connect strings in the example")

    def token() -> int:
        return int(subprocess.check_output([sys.executable, "-c", code], text=True).split()[-1])

    first, second = token(), token()
    ensemble.leader().kill9()
    third = token()
    check(first < second < third, f"the tokens do not rise: {first}, {second}, {third}")
