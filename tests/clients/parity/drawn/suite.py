"""Draws cases, and compares each one's twins in the simulator with the real servers."""

import argparse
import ast
import dataclasses
import functools
import hashlib
import itertools
import json
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from ...harness import Context, Failure, Options, Test, check, test
from ...maven import zookeeper_classpath
from ...products.packages import debian
from ..compare import SAVED, row_file
from ..tools import DRIVERS, WORK
from .case import Case, Json, Unplayable, read, seconds
from .costs import TOLERANCES, Costs, differences, worse
from .play import Disturbed, Outcome, play

CASES = WORK / "drawn"
SERVERS = {"zookeeper": "java", "quorate": "quorate"}
ATTEMPTS = 2
LIMIT_S = 3600
SEEDS_PER_CASE = 2000
SEEDS_PER_BATCH = 160
# The modules that decide what ZooKeeper's clients see.
APPARATUS = ("actor", "kazoo_actor", "machine", "play", "switch", "../client", "../member", "../observed")


@test("drawn", on_request=True)
def placeholder(_context: Context) -> None:
    """The simulator's production runs on real servers, to check its models of both."""
    raise Failure("the runner replaces this test with the cases that it draws")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    group = parser.add_argument_group("drawn")
    group.add_argument("--first-seed", type=int, default=0, metavar="SEED", help="the first seed to try (0)")
    group.add_argument("--cases", type=int, default=60, metavar="N", help="the number of cases (60)")
    group.add_argument("--longest", type=float, default=100, metavar="SECONDS", help="skip longer cases (100)")
    group.add_argument("--kazoo-every", type=int, default=5, metavar="N", help="kazoo plays each Nth case; 0: none (5)")
    group.add_argument("--scenario", type=Path, nargs="+", metavar="FILE", help="play these files instead")


def simulate(options: Options, *words: object) -> list[Json]:
    """Returns the simulator's JSON lines. A run whose checks fail is a case like any other."""
    program = shlex.split(options.command)[0]
    with tempfile.TemporaryDirectory() as findings:
        out = [] if words[0] == "replay" else ["--out", findings]
        done = subprocess.run([program, "sim", *map(str, words), *out, "--json"], capture_output=True, text=True)
    check(done.stdout.startswith("{"), f"`{shlex.join(done.args)}` printed no result: {done.stderr.strip()}")
    return [json.loads(line) for line in done.stdout.splitlines()]


def production_seeds(options: Options, first_seed: int) -> Iterator[int]:
    for base in itertools.count(first_seed, SEEDS_PER_BATCH):
        seeds = f"{base}..{base + SEEDS_PER_BATCH}"
        *runs, _summary = simulate(options, "fuzz", "--kind", "production", "--seeds", seeds)
        yield from sorted(int(run["seed"]) for run in runs)


def draw(options: Options, first_seed: int, longest_s: float) -> Iterator[Path]:
    """Yields the files of the production runs that are short enough, and have one fault and no names to look up."""
    CASES.mkdir(parents=True, exist_ok=True)
    found = first_seed
    for seed in production_seeds(options, first_seed):
        check(seed < found + SEEDS_PER_CASE, f"seeds {found} to {seed} have no production run of at most {longest_s} s")
        file = CASES / f"{seed}.json"
        simulate(options, "run", seed, "--save", file)
        scenario = json.loads(file.read_text())
        uses_names = any(step["do"] == "name-service" for step in scenario["faults"])
        if seconds(scenario["duration"]) <= longest_s and not uses_names and "episodes" not in scenario["settings"]:
            found = seed
            yield file
        else:
            file.unlink()


def expand(selected: list[Test], arguments: argparse.Namespace, options: Options) -> list[Test]:
    """Replaces the test `drawn` with one test for each case."""
    others = [each for each in selected if each.body is not placeholder]
    if others == selected:
        return selected
    try:
        check(options.kinds == ["quorate"], "it plays on both kinds of server, and does not take --server")
        drawn = draw(options, arguments.first_seed, arguments.longest)
        files = arguments.scenario or list(itertools.islice(drawn, max(0, arguments.cases)))
        check(len({file.stem for file in files}) == len(files) > 0, "it needs one or more cases with different names")
        every = arguments.kazoo_every
        return others + [as_test(file, every > 0 and n % every == 0) for n, file in enumerate(files, 1)]
    except Failure as problem:
        sys.exit(f"drawn: {problem}")


def as_test(file: Path, uses_kazoo: bool) -> Test:
    try:
        case = dataclasses.replace(read(json.loads(file.read_text())), uses_kazoo=uses_kazoo)
    except (OSError, ValueError, Unplayable) as problem:
        raise Failure(f"{file}: {problem}") from None
    body = functools.partial(compare, file=file, case=case)
    faults = ", ".join(dict.fromkeys(map(str, case.faults))) or "no fault"
    body.__doc__ = f"{len(case.servers)} servers, {case.workload.rate} requests/s, {case.duration_s:.0f} s: {faults}"
    body.__doc__ += ", with kazoo" * uses_kazoo
    return Test(f"drawn.{file.stem}", body, LIMIT_S, ci=False, on_request=True)


def measure(context: Context, server: str, case: Case, leader: str) -> Outcome:
    """Plays the case until a run is not disturbed."""
    for attempt in range(ATTEMPTS):
        try:
            outcome = play(context, context.directory / f"{server}-{attempt + 1}", SERVERS[server], case, leader)
        except Disturbed as cause:
            problem = cause
        else:
            context.say(f"{server}: {outcome}")
            return outcome
        context.say(f"{server}: {problem}")
    raise Disturbed(f"{server}: {problem}")


def reference(context: Context, case: Case, leader: str) -> Outcome:
    """Returns ZooKeeper's outcome, from an earlier run if that is allowed and nothing has changed."""
    code = [ast.unparse(ast.parse((Path(__file__).parent / f"{name}.py").read_text())) for name in APPARATUS]
    jars = [Path(jar).name for jar in zookeeper_classpath().split(":")]
    parts = [repr(case), leader, *code, *jars, (DRIVERS / "slow_disk.c").read_text()]
    file = f"drawn.{hashlib.sha256(repr(parts).encode()).hexdigest()[:16]}.json"
    if context.options.reuse and (context.options.reuse / file).exists():
        saved = json.loads((context.options.reuse / file).read_text())
        context.say("zookeeper: the result of an earlier run")
        return Outcome(**saved | {"costs": Costs(**saved["costs"])})
    outcome = measure(context, "zookeeper", case, leader)
    (SAVED / file).write_text(json.dumps(dataclasses.asdict(outcome)))
    return outcome


def judge(models: dict[str, Costs], real: dict[str, Outcome], end_ms: int) -> Json:
    costs = {server: outcome.costs for server, outcome in real.items()}
    row: Json = {}
    for source, pair in (("model", models), ("real", costs)):
        server, figure = worse(pair["quorate"], pair["zookeeper"], end_ms)
        row[source] = {"worse": server, "in": figure} | {name: dataclasses.asdict(pair[name]) for name in SERVERS}
    row["model_errors"] = [
        {"server": server, "figure": each.figure, "model": each.first, "real": each.second}
        for server in SERVERS
        for each in differences(models[server], costs[server], end_ms)
    ]
    row["runs"] = {server: {k: v for k, v in vars(run).items() if k != "costs"} for server, run in real.items()}
    # One kind of server may have nothing to send during a short fault.
    if missed := [f for f in real["quorate"].evidence if not any(run.evidence[f] for run in real.values())]:
        return row | {"verdict": "unproven", "reason": f"{', '.join(missed)} hit nothing"}
    return row | {"verdict": "agree" if row["model"]["worse"] == row["real"]["worse"] else "disagree"}


def compare(context: Context, file: Path, case: Case) -> None:
    debian(context, {"iproute2": "ip"})
    SAVED.mkdir(parents=True, exist_ok=True)
    replay = simulate(context.options, "replay", file, "--zookeeper")[0]
    twins, leader = replay["twins"], replay["story"]["leaders"][0]["server"]
    models = {server: Costs(**{name: twins[server].get(name, {}) for name in TOLERANCES}) for server in SERVERS}
    try:
        real = {"zookeeper": reference(context, case, leader), "quorate": measure(context, "quorate", case, leader)}
        row = judge(models, real, round(case.duration_s * 1000))
        if case.uses_kazoo and row["verdict"] != "unproven":
            row |= {"model": None, "model_errors": [], "verdict": "without a model"}
    except Disturbed as cause:
        row = {"verdict": "disturbed", "reason": str(cause)}
    context.say(row["verdict"])
    row_file(context.directory.parent, context.name).write_text(json.dumps(row | {"findings": twins["findings"]}))
