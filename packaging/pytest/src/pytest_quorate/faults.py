"""Selects and delays the faults that the simulator generates for a seed."""

from __future__ import annotations

import json
import math
import re
import tempfile
from collections.abc import Sequence
from pathlib import Path

from .simulator import Message, Simulator

# Real servers never end the session of a client that they hear from. Pauses and blackholes let sessions expire.
DEFAULT_KINDS = (
    *("drop-reply", "disconnect-client", "delay-client", "blackhole-client", "pause"),
    *("kill", "crash", "restart", "partition", "slow-link"),
)
KINDS = (*DEFAULT_KINDS, "expire-session")
UNITS_US = {"us": 1, "ms": 1000, "s": 1_000_000, "m": 60_000_000, "h": 3_600_000_000}
TICK_US = 100_000


def parse_us(duration: object) -> int:
    """Parses a duration of a scenario file. Raises `ValueError`."""
    match = re.fullmatch(r"(\d+(?:\.\d+)?) ?(us|ms|s|m|h)", str(duration))
    if match is None:
        raise ValueError(f'expected a duration such as "500ms" or "2s", not {duration!r}')
    return round(float(match[1]) * UNITS_US[match[2]])


def scenario(simulator: Simulator, start: Message, kinds: Sequence[str], delay_us: int | None) -> Message:
    """Returns the scenario of a seed with only these kinds of fault, or with none if `delay_us` is None."""
    # The simulator only reveals the scenario of a run that has finished.
    simulator.ask("start", "started", **start)
    simulator.ask("finish", "finished")
    with tempfile.TemporaryDirectory() as directory:
        file = Path(directory, "seed.json")
        simulator.ask("save", "saved", file=file)
        result: Message = json.loads(file.read_bytes())
    result["faults"] = [fault for fault in result["faults"] if fault["do"] in kinds and delay_us is not None]
    if delay_us:
        # A fault at the very time at which the setup ends would come before it.
        delay_us = (delay_us // 1000 + 1) * 1000
        for fault in result["faults"]:
            fault["at"] = f"{parse_us(fault['at']) + delay_us}us"
        result["duration"] = f"{parse_us(result['duration']) + math.ceil(delay_us / TICK_US) * TICK_US}us"
    return result
