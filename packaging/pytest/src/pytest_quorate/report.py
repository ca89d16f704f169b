"""The text that accompanies a failure."""

import itertools

import pytest

from .attempt import Result
from .simulator import Message

NOTES_MAX = 20
SEEDS_MAX = 20
HEADINGS = {
    "application-failed": "The application failed. Quorate kept its guarantees.",
    "quorate-failed": "Quorate broke a guarantee. This is no failure of the application; please report it.",
    "inconclusive": "The scenario's faults left the ensemble no way to recover, so the application was not judged.",
}
CAUSES = (
    "Usual causes are state that outlives a run, such as a file, a path from tmp_path, and the order "
    "of a set, which for strings depends on PYTHONHASHSEED."
)
UNCONFIRMED = "The failure did not recur in a new process, so no fault is blamed and there is no replay."
WITHOUT_FAULTS = (
    "It fails without any fault. If the test passes on real servers, it uses something that is not simulated."
)


def count(number: int, noun: str) -> str:
    return f"{number} {noun}{'' if number == 1 else 's'}"


def story(attempt: Result, verdict: str | None = None) -> str:
    """Says who failed, and what happened in the run."""
    assert attempt.run is not None
    finished = attempt.finished
    lines = [verdict or HEADINGS[finished["verdict"]]]
    if violation := finished["violation"]:
        lines.append(f"  {violation['invariant']}: {violation['text']}")
    elif attempt.failure is None:
        lines.append(f"  {finished['failure']['text']}")
    lines.append(finished["story"].rstrip())
    for label, entries in (("clients", attempt.run.history), ("notes", attempt.run.notes)):
        lines += [f"  {'' if index else label:<10}{entry}" for index, entry in enumerate(entries[-NOTES_MAX:])]
    lines.append(f"  digest    {finished['digest']}")
    return "\n".join(lines)


def difference(first: Result, second: Result) -> str | None:
    """Says where two runs that should be equal are not, and whose fault that is."""
    assert first.run is not None and second.run is not None
    pairs = itertools.zip_longest(first.run.actions, second.run.actions, fillvalue="nothing more")
    results = [
        f"{attempt.failure['kind'] if attempt.failure else 'passed'} at {run.ended_us / 1e6:.6f} s"
        for attempt, run in ((first, first.run), (second, second.run))
    ]
    for one, other in [*pairs, results]:
        if one != other:
            heading = "The application is nondeterministic: two runs of one seed differ."
            return f"{heading}\n  first run:  {one}\n  second run: {other}\n{CAUSES}"
    if first.finished["digest"] != second.finished["digest"]:
        return "Quorate is nondeterministic: the same actions gave different digests; please report it."
    return None


def cause(finished: Message) -> str:
    """Returns what the runs that fail in the same way have in common."""
    violation, failure = finished["violation"], finished["failure"]
    return str(f"Quorate's {violation['invariant']}" if violation else failure["kind"])


def causes(seeds: dict[str, list[int]], total: int) -> str:
    """Lists the failed seeds by their causes."""
    lines = [f"{sum(map(len, seeds.values()))} of {count(total, 'seed')} failed, with {count(len(seeds), 'cause')}:"]
    for name, failed in seeds.items():
        listed = " ".join(map(str, failed[:SEEDS_MAX])) + (" ..." if len(failed) > SEEDS_MAX else "")
        lines.append(f"  {name} in {count(len(failed), 'seed')}: {listed}")
    return "\n".join(lines)


def append(reports: list[pytest.TestReport], text: str) -> None:
    """Adds the text below the traceback, or fails the test with it if there is none."""
    failed = next((report for report in reports if report.failed), None)
    if failed is None:
        replace(reports, text)
    elif add_section := getattr(failed.longrepr, "addsection", None):
        add_section("quorate", text)
    else:
        # `--show-capture=no` would hide a section of the report.
        failed.longrepr = f"{failed.longrepr}\n{text}"


def replace(reports: list[pytest.TestReport], text: str) -> None:
    """Fails the test with the text alone, even if it is expected to fail."""
    for report in reports:
        report.outcome, report.longrepr = "passed", None
        vars(report).pop("wasxfail", None)
    # The call's report, or the setup's if there was no call.
    reports[-2].outcome, reports[-2].longrepr = "failed", text
