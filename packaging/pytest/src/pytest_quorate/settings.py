"""Validates the marker's arguments and the command line."""

import argparse
import math
import os
import re
import shutil
import sysconfig
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import pytest

from . import accepting, faults
from .errors import SimulatorError
from .simulator import Message

SEEDS = 100
SEED_END = 2**64
TIMEOUT_S = 60.0
FAULTS_FROM = ("test", "fixtures", "start_faults")
KEYS = (
    *("seeds", "servers", "clients", "duration", "session_timeout"),
    *("faults", "faults_from", "crashes", "timeout", "scenario", "accept"),
)


@dataclass(frozen=True)
class Settings:
    #: None stands for the seed that the scenario file has.
    seeds: Sequence[int | None]
    #: The fields of the simulator's `start`, without the seed.
    start: Message
    #: Whether seeds inject faults. They do not if a file lists the faults.
    draws_faults: bool
    faults_from: str
    #: The most times that a seed kills a client's process.
    crashes: int
    timeout_s: float
    accept: Sequence[accepting.Pattern]


def parse_seeds(text: str) -> range:
    """Parses a count, or a range as `quorate sim fuzz` takes it."""
    match = re.fullmatch(r"(?:(\d+)\.\.)?(\d+)", text.strip())
    if match is None or not int(match[1] or 0) < int(match[2]) <= SEED_END:
        raise argparse.ArgumentTypeError(f"expected a count such as 200, or a range such as 1000..1200, not {text!r}")
    return range(int(match[1] or 0), int(match[2]))


def program(config: pytest.Config) -> str:
    name = config.getoption("quorate_bin") or os.environ.get("QUORATE_BIN") or "quorate"
    # A prebuilt wheel puts the program into the environment, which need not be activated.
    search_path = os.pathsep.join([sysconfig.get_path("scripts"), *os.get_exec_path()])
    # The test may have changed the working directory.
    found = shutil.which(config.invocation_params.dir / name if os.sep in name else name, path=search_path)
    if found is None:
        advice = "put `quorate` on the PATH, or name it with --quorate-bin or QUORATE_BIN"
        raise SimulatorError(f"the program {name} was not found; {advice}", pytrace=False)
    return os.fspath(found)


def block_timeout_s(config: pytest.Config) -> float:
    text = config.getini("quorate_block_timeout")
    if not re.fullmatch(r"\d{1,6}(\.\d+)?", str(text)):
        raise pytest.UsageError(f"quorate_block_timeout must be a number of seconds, not {text!r}")
    return float(text)


def of_test(item: pytest.Item) -> Settings:
    """Merges the markers of the test, its class and its module, the nearest last. Raises `ValueError`."""
    given: Message = {}
    for marker in reversed(list(item.iter_markers("quorate"))):
        if marker.args:
            raise ValueError("the marker takes only keyword arguments, such as seeds=200")
        given.update(marker.kwargs)
    if unknown := [key for key in given if key not in KEYS]:
        raise ValueError(f"the marker has no argument {unknown[0]!r}; it takes {', '.join(KEYS)}")

    timeout_s = _seconds("timeout", given.get("timeout", TIMEOUT_S))
    start = _start(item, given)
    seeds = _seeds(given.get("seeds", SEEDS))
    crashes = 0 if given.get("crashes", 0) == 0 else _count("crashes", given["crashes"])
    faults_from = given.get("faults_from", FAULTS_FROM[0])
    if faults_from not in FAULTS_FROM:
        raise ValueError(f"faults_from must be one of {', '.join(map(repr, FAULTS_FROM))}, not {faults_from!r}")

    chosen: Sequence[int | None] = item.config.getoption("quorate_seeds") or seeds
    if replay := item.config.getoption("quorate_replay"):
        chosen, start = [None], {"file": item.config.invocation_params.dir / replay}
    elif "scenario" in given and "seeds" not in given:
        chosen = [None]
    draws_faults = "file" not in start and start.get("faults", True)
    return Settings(chosen, start, draws_faults, faults_from, crashes, timeout_s, _accept(given.get("accept", ())))


def fork(config: pytest.Config) -> str:
    choice = str(config.getini("quorate_fork")).lower()
    if choice not in ("auto", "true", "false"):
        raise pytest.UsageError(f"quorate_fork must be auto, true or false, not {choice!r}")
    return choice


def _accept(value: object) -> Sequence[accepting.Pattern]:
    patterns: list[Any] = list(value) if isinstance(value, list | tuple | set) else [value]
    for each in patterns:
        if not (isinstance(each, type) and issubclass(each, BaseException)) and not (isinstance(each, str) and each):
            raise ValueError(f"accept takes classes of exceptions, and parts of a failure's text, not {each!r}")
    return patterns


def _faults(value: object) -> Message:
    if isinstance(value, bool):
        return {"faults": value}
    if not isinstance(value, list | tuple | set):
        raise ValueError("faults must be True or False, or a list of kinds such as ['drop-reply', 'kill']")
    for kind in value:
        if kind not in faults.KINDS:
            raise ValueError(f"faults: seeds have no fault {kind!r}; choose from {', '.join(faults.KINDS)}")
    return {"faults": bool(value), "kinds": sorted(value)}


def _start(item: pytest.Item, given: Message) -> Message:
    start: Message = {key: _count(key, given[key]) for key in ("servers", "clients") if key in given}
    for key in ("duration", "session_timeout"):
        if key in given:
            start[f"{key}_us"] = round(_seconds(key, given[key]) * 1e6)
    if "faults" in given:
        start |= _faults(given["faults"])
    if "scenario" not in given:
        return start
    if start:
        raise ValueError("a scenario file sets servers, timing and faults; remove those arguments")
    if not isinstance(given["scenario"], str | os.PathLike):
        raise ValueError("scenario must be the path of a file, relative to the test's directory")
    return {"file": item.path.parent / given["scenario"]}


def _seeds(value: object) -> Sequence[int]:
    if not isinstance(value, range | list | tuple):
        return range(_count("seeds", value))
    checked = (*value[:1], *value[-1:]) if isinstance(value, range) else value
    if not checked or not all(type(seed) is int and 0 <= seed < SEED_END for seed in checked):
        raise ValueError(f"seeds must have at least one seed, and only whole numbers from 0, not {value!r}")
    return value


def _count(key: str, value: object) -> int:
    if type(value) is not int or value < 1:
        raise ValueError(f"{key} must be a whole number from 1, not {value!r}")
    return value


def _seconds(key: str, value: object) -> float:
    if isinstance(value, bool) or not isinstance(value, int | float) or not 0 < value < math.inf:
        raise ValueError(f"{key} must be a positive number of seconds, not {value!r}")
    return value
