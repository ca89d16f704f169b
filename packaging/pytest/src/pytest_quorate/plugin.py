"""The options, hooks and fixtures that pytest loads."""

import functools
from collections.abc import Generator, Iterator
from pathlib import Path
from typing import Any

import pytest

from . import attempt, dev, settings, watchdog
from .campaign import Campaign, file_prefix
from .sim import Sim

SETTINGS = pytest.StashKey[settings.Settings]()


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("quorate", "Quorate's simulator")
    group.addoption(
        "--quorate-seeds",
        type=settings.parse_seeds,
        metavar="SEEDS",
        help="run these seeds instead of each test's own: a count such as 1000, or a range such as 1000..2000",
    )
    group.addoption(
        "--quorate-keep-going", action="store_true", help="run all seeds despite failures, and group those by cause"
    )
    group.addoption("--quorate-replay", metavar="FILE", help="repeat the one run of a saved scenario file")
    group.addoption(
        "--quorate-out",
        metavar="DIR",
        default="quorate-failures",
        help="directory for the scenario files and diagrams of failures (default: %(default)s)",
    )
    group.addoption("--quorate-digests", metavar="FILE", help="write the digest of each seed's run to this file")
    group.addoption("--quorate-bin", metavar="PROGRAM", help="the program (default: $QUORATE_BIN, or quorate)")
    parser.addini(
        "quorate_block_timeout",
        "real seconds for which a task may keep simulated time from passing; 0 means no limit (default: 20)",
        type=float | str,
        default=20,
    )
    parser.addini(
        "quorate_confirm",
        "replay each failure in a new process before reporting it (default: true)",
        type="bool",
        default=True,
    )
    parser.addini(
        "quorate_fork",
        "give each run a process of its own: auto (default), true or false",
        type=bool | str,
        default="auto",
    )


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line(
        "markers",
        "quorate(seeds=100, servers=3, clients=3, duration=SECONDS, session_timeout=40, faults=True,"
        " faults_from='test', crashes=0, timeout=60, scenario=FILE, accept=[]): run the test in Quorate's simulator,"
        " once for each seed",
    )
    # A bad setting must not wait for the first failure that reads it.
    settings.block_timeout_s(config)
    settings.fork(config)
    config.getini("quorate_confirm")
    if replay := config.getoption("quorate_replay"):
        # A project's `addopts` must not keep its failures from being replayed.
        if any(str(word).startswith("--quorate-seeds") for word in config.invocation_params.args):
            raise pytest.UsageError("--quorate-replay uses the seed of its file; remove --quorate-seeds")
        if not Path(replay).is_file():
            raise pytest.UsageError(f"--quorate-replay: {replay} is not a file")
    if (digests := config.getoption("quorate_digests")) and not hasattr(config, "workerinput"):
        try:
            Path(digests).write_bytes(b"")
        except OSError as error:
            raise pytest.UsageError(f"--quorate-digests: cannot write {digests}: {error.strerror}") from None


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    simulated = [item for item in items if item.get_closest_marker("quorate") or _uses_sim(item)]
    for item in simulated:
        try:
            item.stash[SETTINGS] = settings.of_test(item)
        except ValueError as error:
            raise pytest.UsageError(f"{item.nodeid}: @pytest.mark.quorate: {error}") from None
    if replay := config.getoption("quorate_replay"):
        chosen = [item for item in simulated if Path(replay).name.startswith(file_prefix(item))] or simulated
        if len(chosen) != 1:
            raise pytest.UsageError(
                f"--quorate-replay: {len(chosen)} simulated tests are selected, and the name of {replay} belongs to"
                " none of them; select one, as in `pytest test_lock.py::test_lock`"
            )
        config.hook.pytest_deselected(items=[item for item in items if item not in chosen])
        items[:] = chosen


def _uses_sim(item: pytest.Item) -> bool:
    """A project's own fixture named `sim` does not count, and does not depend on `_quorate_sim`."""
    return "_quorate_sim" in getattr(item, "fixturenames", ())


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_protocol(item: pytest.Item, nextitem: pytest.Item | None) -> bool | None:
    if SETTINGS not in item.stash:
        return None
    item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
    campaign = Campaign(item, item.stash[SETTINGS])
    *reports, teardown = campaign.execute()
    vars(teardown)["quorate_summary"] = campaign.summary
    for report in [*reports, attempt.tear_down(item, nextitem) or teardown]:
        item.ihook.pytest_runtest_logreport(report=report)
    item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)
    return True


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_call(item: pytest.Item) -> None:
    current = item.stash.get(attempt.CURRENT, None)
    if current is not None and current.run is not None:
        current.run.is_in_test = True
        current.run.reach("test", may_skip_the_rest=True)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    if attempt.CURRENT not in item.stash:
        return (yield)
    with watchdog.suspended():
        item.stash[attempt.CURRENT].on_phase(call)
        return (yield)


def pytest_fixture_setup(fixturedef: pytest.FixtureDef[object], request: Any) -> None:
    current = request._pyfuncitem.stash.get(attempt.CURRENT, None)
    if current is not None and fixturedef.scope != "function":
        current.wide_fixtures.append((fixturedef, request))


def pytest_enter_pdb() -> None:
    watchdog.disarm()


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    # pytest files the reports of successful teardowns under the empty name.
    reports = [report for report in terminalreporter.stats.get("", []) if getattr(report, "quorate_summary", None)]
    if reports:
        terminalreporter.section("quorate")
    for report in reports:
        terminalreporter.line(f"{report.nodeid}: {report.quorate_summary}")


@pytest.fixture(autouse=True)
def _quorate_run(request: pytest.FixtureRequest) -> Iterator[Sim | None]:
    """Surrounds a simulated test's other fixtures with the simulation, except those of a wider scope."""
    current = request.node.stash.get(attempt.CURRENT, None)
    if current is None:
        yield None
        return
    yield Sim(current.enter())
    current.leave()


@pytest.fixture
def _quorate_sim(_quorate_run: Sim | None) -> Sim:
    if _quorate_run is None:
        pytest.fail("make `sim` an argument of the test or of a fixture, or add @pytest.mark.quorate", pytrace=False)
    return _quorate_run


@pytest.fixture
def sim(_quorate_sim: Sim) -> Sim:
    """Runs the test in Quorate's simulator, once for each seed."""
    return _quorate_sim


@pytest.fixture(scope="session")
def _quorate_ensemble(pytestconfig: pytest.Config) -> Iterator[tuple[str, str]]:
    with dev.ensemble(functools.partial(settings.program, pytestconfig)) as addresses:
        yield addresses


@pytest.fixture
def quorate_dev(_quorate_ensemble: tuple[str, str]) -> Iterator[dev.DevEnsemble]:
    """A real ensemble of `quorate dev`, which all tests of the session share."""
    ensemble = dev.DevEnsemble(*_quorate_ensemble)
    yield ensemble
    ensemble._reset()
