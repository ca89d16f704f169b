"""Runs a condition on both kinds of server, and decides whether Quorate was worse."""

import ast
import asyncio
import contextlib
import dataclasses
import hashlib
import inspect
import json
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

from ..harness import Context, check, test
from ..maven import zookeeper_classpath
from ..products.packages import INSTALL_LIMIT_S, debian
from ..subject import PROGRAMS
from .network import private_network
from .observed import Observed
from .rig import Rig, Setup
from .tools import DRIVERS, WORK, drivers

Body = Callable[[Rig], Awaitable[None]]

COUNTS = ("errors", "disconnects", "lost_sessions", "lost_events", "client_crashes", "server_crashes")
# The modules that decide what ZooKeeper's clients see, apart from the condition itself.
APPARATUS = ("client", "libraries", "member", "name_service", "network", "observed", "rig", "tools")
SAVED = WORK / "zookeeper"
RUN_LIMIT_S = 400


def row_file(root: Path, name: str) -> Path:
    """Returns the file for a condition's row. The runner deletes it before the condition runs."""
    return root / f"{name}.json"


def fingerprint(body: Body, setup: Setup) -> str:
    """Returns a hash of the code that a result depends on. Comments and the module's other conditions are left out."""
    programs = sorted([*DRIVERS.glob("*.*"), *DRIVERS.glob("*/*.*"), *PROGRAMS.glob("client.*")])
    jars = [Path(jar).name for jar in zookeeper_classpath().split(":")]
    parts = [repr(setup), *jars, *(path.read_text(errors="replace") for path in programs)]
    parts += [ast.unparse(ast.parse(Path(__file__).with_name(f"{name}.py").read_text())) for name in APPARATUS]
    for node in ast.parse(inspect.getsource(inspect.getmodule(body))).body:
        if not (isinstance(node, ast.AsyncFunctionDef) and node.decorator_list):
            parts.append(ast.unparse(node))
        elif node.name == body.__name__:
            parts += map(ast.unparse, node.body)
    return hashlib.sha256("\0".join(parts).encode()).hexdigest()


def observe(context: Context, kind: str, body: Body, setup: Setup) -> Observed:
    """Runs the condition on three new servers."""
    is_private = setup.lossy or setup.names
    if is_private:
        debian(context, {"iproute2": "ip", "nftables": "nft"})
    rig = Rig(context, kind, setup, drivers(context) if setup.libraries else {})
    with private_network() if is_private else contextlib.nullcontext():
        return asyncio.run(asyncio.wait_for(rig.run(body), RUN_LIMIT_S))


def reference(context: Context, body: Body, setup: Setup) -> tuple[Observed, bool]:
    """Returns ZooKeeper's outcome, and whether it is that of an earlier run."""
    file, code = f"{context.name}.json", fingerprint(body, setup)
    if context.options.reuse and (context.options.reuse / file).exists():
        saved = json.loads((context.options.reuse / file).read_text())
        if saved["fingerprint"] == code:
            return Observed(**saved["observed"]), True
        context.say("the condition has changed since ZooKeeper's result was saved")
    observed = observe(context, "java", body, setup)
    (SAVED / file).write_text(json.dumps({"fingerprint": code, "observed": dataclasses.asdict(observed)}))
    return observed, False


def worse_counts(quorate: Observed, zookeeper: Observed) -> list[str]:
    """Returns the counts in which Quorate was worse. ZooKeeper's crash never excuses one of Quorate."""
    allowed = {count: getattr(zookeeper, count) for count in COUNTS} | {"server_crashes": 0}
    worse = [count for count, most in allowed.items() if getattr(quorate, count) > most]
    return [*worse, "stored_mb"] if quorate.stored_mb < zookeeper.stored_mb else worse


def as_json(observed: Observed) -> dict[str, Any]:
    return {"errors": observed.errors, **dataclasses.asdict(observed)}


def describe(observed: Observed) -> str:
    counts = [f"{count.replace('_', ' ')}: {n}" for count in COUNTS if (n := getattr(observed, count))]
    causes = [f"{n} x {cause}" for cause, n in observed.failures.items()]
    return "; ".join([*counts, *causes, f"longest pause {observed.pause_s} s", *observed.evidence])


def condition(**needs: Any) -> Callable[[Body], Body]:
    """Registers a condition under its function's name. `needs` are the fields of `Setup`."""
    setup = Setup(**needs)

    def register(body: Body) -> Body:
        def compare(context: Context) -> None:
            SAVED.mkdir(parents=True, exist_ok=True)
            zookeeper, reused = reference(context, body, setup)
            context.say(f"ZooKeeper{' (saved)' if reused else ''}: {describe(zookeeper)}")
            if context.options.kinds == ["java"]:
                return
            quorate = observe(context, "quorate", body, setup)
            context.say(f"Quorate: {describe(quorate)}")
            worse = worse_counts(quorate, zookeeper)
            row = {
                "verdict": "worse" if worse else "not worse",
                "worse_in": worse,
                "zookeeper_reused": reused,
                "quorate": as_json(quorate),
                "zookeeper": as_json(zookeeper),
            }
            row_file(context.directory.parent, context.name).write_text(json.dumps(row))
            check(not worse, f"Quorate was worse than ZooKeeper in: {', '.join(worse)}")

        compare.__doc__ = body.__doc__
        test(f"parity.{body.__name__.replace('_', '-')}", INSTALL_LIMIT_S, on_request=True)(compare)
        return body

    return register
