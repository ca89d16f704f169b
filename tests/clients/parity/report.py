"""The table at the end of a run, in Markdown and JSON."""

import collections
import json
import os
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from ..harness import Test
from ..maven import ZOOKEEPER
from .compare import COUNTS, row_file
from .tools import WORK

HEADINGS = ("condition", *(count.replace("_", " ") for count in COUNTS), "longest pause (s)", "verdict")


def forget(root: Path, test: Test) -> None:
    """Deletes the row of an earlier run."""
    row_file(root, test.name).unlink(missing_ok=True)


def load(root: Path, test: Test) -> dict[str, Any]:
    """Returns the row that a condition has written, perhaps in another process."""
    file = row_file(root, test.name)
    row = json.loads(file.read_text()) if file.exists() else {"verdict": "did not finish"}
    return {"condition": test.name.removeprefix("parity."), "description": test.summary, **row}


def cells(row: dict[str, Any]) -> list[str]:
    if "quorate" not in row:
        return [row["condition"], *[""] * (len(HEADINGS) - 2), row["verdict"]]
    ours, theirs = row["quorate"], row["zookeeper"]
    marked = [f"**{ours[count]}**" if count in row["worse_in"] else ours[count] for count in COUNTS]
    return [
        row["condition"] + (" †" if row["zookeeper_reused"] else ""),
        *(f"{cell} / {theirs[count]}" for cell, count in zip(marked, COUNTS, strict=True)),
        f"{ours['pause_s']:.1f} / {theirs['pause_s']:.1f}",
        row["verdict"],
    ]


def markdown(rows: Sequence[dict[str, Any]]) -> str:
    table = [HEADINGS, ["---"] * len(HEADINGS), *map(cells, rows)]
    verdicts = collections.Counter(row["verdict"] for row in rows)
    legend = f"Each cell is Quorate / ZooKeeper {ZOOKEEPER}."
    if any(row.get("zookeeper_reused") for row in rows):
        legend += " † ZooKeeper's result is from an earlier run of the unchanged condition."
    paragraphs = [
        "\n".join(f"| {' | '.join(line)} |" for line in table),
        legend,
        f"Conditions: {', '.join(f'{count} {verdict}' for verdict, count in verdicts.items())}.",
    ]
    return "\n\n".join(filter(None, paragraphs)) + "\n"


def finish(root: Path, tests: Sequence[Test]) -> None:
    """Prints and writes the table, if any of the tests is a condition."""
    if rows := [load(root, test) for test in tests if test.name.startswith("parity.")]:
        table = markdown(rows)
        (WORK / "parity.md").write_text(table)
        (WORK / "parity.json").write_text(json.dumps({"format": 1, "conditions": rows}, indent=2) + "\n")
        print(f"{table}\nThe table is also in {os.path.relpath(WORK)}/parity.md and parity.json.")
