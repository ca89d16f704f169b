import os
import shutil
import textwrap
from pathlib import Path

import pytest

EXAMPLES = Path(__file__).parents[3] / "docs/examples"


@pytest.fixture
def run(pytester):
    """Writes a test module, and runs pytest on it. Only with `confirm` does a new process replay each failure."""

    def write_and_run(source, *arguments, confirm=False):
        pytester.makepyfile(test_app="import pytest\n" + textwrap.dedent(source))
        options = () if confirm else ("-o", "quorate_confirm=false")
        return pytester.runpytest("-p", "no:cacheprovider", *options, *arguments)

    return write_and_run


@pytest.fixture
def examples(pytester, monkeypatch):
    """Changes to a copy of the manual's examples for the simulator."""
    for name in ("pytest", "simulation"):
        shutil.copytree(EXAMPLES / name, pytester.path / name)
    monkeypatch.chdir(pytester.path / "simulation")
    return pytester.path / "simulation"


@pytest.fixture
def old_kazoo(monkeypatch):
    """Gives new processes kazoo 2.8, which `check` has installed."""
    monkeypatch.setenv("PYTHONPATH", os.environ["OLD_KAZOO"])
