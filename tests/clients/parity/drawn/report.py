"""The tables at the end of a run, in Markdown and JSON."""

import collections
import json
import os
from collections.abc import Iterable, Sequence
from pathlib import Path

from ...harness import Test
from ...maven import ZOOKEEPER
from ..compare import row_file
from ..tools import WORK
from .case import Json

AGREEMENT_PERCENT = 90


def table(headings: Sequence[str], lines: Iterable[Sequence[object]]) -> str:
    return "\n".join(f"| {' | '.join(map(str, line))} |" for line in [headings, ["---"] * len(headings), *lines])


def who_is_worse(pair: Json | None) -> str:
    if not pair or not pair["in"]:
        return "neither" if pair else ""
    name, _, path = pair["in"].partition(" ")
    values = [pair[server][name] for server in ("quorate", "zookeeper")]
    ours, theirs = (value.get(path, "never") if path else value for value in values)
    return f"{pair['worse']}: {pair['in']} {ours} / {theirs}"


def markdown(rows: Sequence[Json]) -> str:
    cases = [
        (
            row["case"],
            row["description"],
            who_is_worse(row.get("model")),
            who_is_worse(row.get("real")),
            ": ".join(filter(None, [row["verdict"], row.get("reason")])),
        )
        for row in rows
    ]
    errors = [(row["case"], *error.values()) for row in rows for error in row.get("model_errors", [])]
    verdicts = collections.Counter(row["verdict"] for row in rows)
    worse = [row["case"] for row in rows if row.get("real", {}).get("worse") == "Quorate"]
    paragraphs = [
        table(("case", "conditions", "worse in the simulator", "worse on real servers", "verdict"), cases),
        f"Figures are Quorate / ZooKeeper {ZOOKEEPER}.",
        table(("case", "server", "figure that differs", "model", "real"), errors) if errors else "",
        f"Cases: {', '.join(f'{count} {verdict}' for verdict, count in verdicts.items())}.",
        f"Quorate is worse on real servers in: {', '.join(worse) or 'no case'}.",
    ]
    return "\n\n".join(filter(None, paragraphs)) + "\n"


def finish(root: Path, tests: Sequence[Test]) -> bool:
    """Prints and writes the tables, if any of the tests is a drawn case. Returns whether enough results agree."""
    rows = []
    for test in tests:
        if test.name.startswith("drawn."):
            file = row_file(root, test.name)
            row = json.loads(file.read_text()) if file.exists() else {"verdict": "did not finish"}
            rows.append({"case": test.name.removeprefix("drawn."), "description": test.summary, **row})
    if not rows:
        return True
    text = markdown(rows)
    (WORK / "drawn.md").write_text(text)
    (WORK / "drawn.json").write_text(json.dumps({"format": 1, "cases": rows}, indent=2) + "\n")
    print(f"{text}\nThe tables are also in {os.path.relpath(WORK)}/drawn.md and drawn.json.")
    agreed, disagreed = (sum(row["verdict"] == verdict for row in rows) for verdict in ("agree", "disagree"))
    enough = agreed > 0 and 100 * agreed >= AGREEMENT_PERCENT * (agreed + disagreed)
    if not enough:
        print(f"failed: {agreed} of {agreed + disagreed} results agree, and {AGREEMENT_PERCENT} % must")
    return enough
