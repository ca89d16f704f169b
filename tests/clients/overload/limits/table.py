"""Reads the limits from the manual, and turns each row's case into a test."""

import re
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from ...harness import Context, Failure, check, equal, test
from .lab import Lab

ROOT = Path(__file__).parents[4]
# Every table with these columns lists limits on input.
COLUMNS = ["input", "limit", "key", "beyond the limit"]
UNITS = {"KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30, "TiB": 1 << 40, "h": 3600}

# Gives the product an input of this size. Returns True if it was accepted, and False if the product reacted as the
# row says. Anything else fails the test.
Attempt = Callable[[Lab, int], bool]

# The limit that each case expects, by the first cell of its row.
CASES: dict[str, str] = {}


@dataclass(frozen=True)
class Row:
    """One limit, as the manual states it."""

    input: str
    limit: str
    key: str
    beyond: str


def rows() -> list[Row]:
    """Returns the rows of all tables of limits."""
    found, is_limits = [], False
    for line in (ROOT / "docs/limits.md").read_text().splitlines():
        cells = [cell.strip() for cell in line.strip("|").split("|")]
        if not line.startswith("|") or cells == COLUMNS:
            is_limits = cells == COLUMNS
        elif is_limits and cells[0] != "---":
            found.append(Row(*cells))
    return found


def amount(limit: str, memory: int | None) -> int:
    """Returns the number with which a limit begins, such as `16 MiB`, `1,000 levels` or `M/8`."""
    if share := re.match(r"M/(\d+)", limit):
        check(memory, f"a case for the limit {limit} must choose the server's memory")
        return memory // int(share[1])
    if number := re.match(r"([\d,]+)(?: (\w+))?", limit):
        return int(number[1].replace(",", "")) * UNITS.get(number[2], 1)
    raise Failure(f"the limit {limit!r} does not begin with a number")


def case(
    name: str, limit: str, *, exact: bool = True, memory: int | None = None, lowered: int | None = None, ci: bool = True
) -> Callable[[Attempt], Attempt]:
    """Registers the function below it as the case of the row `name`, which must state `limit`.

    An `exact` limit is tried at its value and at one more, and any other at nine tenths. Both are tried at ten times
    their value. `memory` is the server's M. `lowered` is a value for the row's key, in place of its default.
    """

    def register(attempt: Attempt) -> Attempt:
        assert name not in CASES, name
        CASES[name] = limit

        def body(context: Context) -> None:
            row = next((row for row in rows() if row.input == name), None)
            check(row, f"docs/limits.md has no row {name!r}")
            equal(row.limit, limit, f"the limit on {name} in docs/limits.md")
            settings = {"quorate.memory.limit": memory} if memory else {}
            if lowered:
                settings[row.key.strip("`")] = lowered
            value = lowered or amount(row.limit, memory)
            below = [value] if exact else [value * 9 // 10]
            beyond = [value + 1, 10 * value] if exact else [10 * value]
            for size in below + beyond:
                with Lab(context, size, size > value, settings, is_slow=not ci) as lab:
                    outcome = "accepted" if attempt(lab, size) else row.beyond
                    equal(outcome, row.beyond if size > value else "accepted", f"{name} at {size:,}")
                context.say(f"{size:,}: {outcome}")

        body.__doc__ = attempt.__doc__
        test(f"overload.limits.{attempt.__name__.replace('_', '-')}", 300 if ci else 1800, ci=ci)(body)
        return attempt

    return register


@test("overload.limits.table")
def table(_: Context) -> None:
    """Every row has a case with the same limit, every case has a row, and every key exists."""
    stated = rows()
    equal(sorted(row.input for row in stated), sorted(CASES), "the rows of docs/limits.md and their cases")
    reference = (ROOT / "docs/configuration.md").read_text()
    for row in stated:
        equal(row.limit, CASES[row.input], f"the limit on {row.input}")
        check(row.key in reference, f"{row.input}: docs/configuration.md has no key {row.key}")
