"""Checks the JSON Schema of `quorate sim schema` with an independent validator, against Quorate's own reader."""

import json
import re
import subprocess

from ..findings import binary
from ..harness import Context, check, equal, test
from .runbook import ROOT

# Keys that both the reader and the JSON Schema must refuse.
INVALID = [
    {"topolgy": {}},
    {"seed": -1},
    {"generator": 4},
    {"settings": {"skip_acl": 1}},
    {"knobs": ["unknown"]},
    {"topology": {"servers": 0}},
    {"timing": {"tick": 100}},
    {"faults": {"swarm": False}},
    {"faults": [{"do": "heal"}]},
    {"faults": [{"at": "3", "do": "heal"}]},
    {"faults": [{"at": "3s", "do": "explode"}]},
    {"faults": [{"at": "3s", "do": "crash"}]},
    {"faults": [{"at": "3s", "do": "crash", "node": "rest"}]},
    {"faults": [{"at": "3s", "do": "crash", "node": []}]},
    {"faults": [{"at": "3s", "do": "kill", "node": "s1", "torn": True}]},
    {"faults": [{"at": "3s", "do": "pause", "node": "s1", "for": "-1s"}]},
    {"operations": [{"at": "1s", "do": "get", "path": "/a", "expect": "fine"}]},
    {"operations": [{"at": "1s", "do": "multi", "ops": [{"do": "set"}]}]},
    {"expect": {"longest_outage": 2}},
    {"expect": {"znodes": {"/a": 1}}},
]


def without_comments(text: str) -> dict:
    return json.loads(re.sub(r"^\s*//.*$", "", text, flags=re.MULTILINE))


@test("manual.scenario-schema")
def scenario_schema(context: Context) -> None:
    """an independent validator and `quorate sim` agree on which scenario files are valid"""
    from jsonschema import Draft202012Validator

    def sim(*arguments: object) -> subprocess.CompletedProcess[str]:
        return subprocess.run([binary(context), "sim", *map(str, arguments)], capture_output=True, text=True)

    schema = json.loads(sim("schema").stdout)
    Draft202012Validator.check_schema(schema)
    validator = Draft202012Validator(schema)
    context.directory.mkdir(parents=True, exist_ok=True)
    file = context.directory / "scenario.json"

    page = (ROOT / "docs/scenarios.md").read_text()
    valid = ['{"seed": 7}', sim("new").stdout]
    valid += re.findall(r"^```json\n(.*?)^```", page, re.DOTALL | re.MULTILINE)
    for folder in ("examples", "disk", "members"):
        valid += [sim("convert", path).stdout for path in sorted((ROOT / "scenarios" / folder).glob("*.json"))]
    equal(sim("freeze", 7, "-o", file).returncode, 0, "the exit code of freeze")
    for text in [*valid, file.read_text()]:
        errors = [error.message for error in validator.iter_errors(without_comments(text))]
        equal(errors, [], f"the validator's errors for {text[:300]}")

    for keys in INVALID:
        document = {"schema": "quorate-scenario/2", **keys}
        check(not validator.is_valid(document), f"the JSON Schema accepts {keys}")
        file.write_text(json.dumps(document))
        equal(sim("convert", file).returncode, 2, f"the reader's exit code for {keys}")
