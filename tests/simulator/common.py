"""What `reach` and `mutate` share: the syntax of `core`, and a build of the example that runs seeds."""

import argparse
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
PACKAGES = ["tree-sitter==0.27.0", "tree-sitter-rust==0.24.2"]

Node = Any


def progress(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def enter_venv() -> None:
    """Runs this program again in a virtual environment that has the Rust parser."""
    venv = TARGET / "simulator-venv"
    if Path(sys.prefix) == venv:
        return
    if not (venv / "installed").exists():
        subprocess.run([sys.executable, "-m", "venv", "--clear", venv], check=True)
        subprocess.run([venv / "bin/pip", "install", "--quiet", "--disable-pip-version-check", *PACKAGES], check=True)
        (venv / "installed").touch()
    os.execv(venv / "bin/python", [str(venv / "bin/python"), "-B", *sys.argv])


def number_range(text: str) -> range:
    first, _, end = text.partition("..")
    if not (first.isdigit() and end.isdigit() and int(first) < int(end)):
        raise argparse.ArgumentTypeError(f"{text!r} is not a range such as 6000000..6001000")
    return range(int(first), int(end))


def parse(path: Path) -> Node:
    import tree_sitter
    import tree_sitter_rust

    return tree_sitter.Parser(tree_sitter.Language(tree_sitter_rust.language())).parse(path.read_bytes()).root_node


def field(node: Node, name: str) -> bytes:
    child = node.child_by_field_name(name)
    return child.text if child else b""


def descendants(node: Node) -> Iterator[Node]:
    yield node
    for child in node.children:
        yield from descendants(child)


def planted_code(root: Node) -> Iterator[Node]:
    """Yields the statements that plant a bug."""
    return (node for node in descendants(root) if node.type == "macro_invocation" and field(node, "macro") == b"plant")


def is_for_tests(path: Path) -> bool:
    """Returns whether this file of `core` only plants bugs or checks invariants."""
    return path.stem in ("mutant", "planted", "invariant", "invariants") or path.parent.name == "invariants"


def formatting_code(root: Node) -> Iterator[Node]:
    return (node for node in descendants(root) if node.type == "function_item" and field(node, "name") == b"fmt")


def build_campaign(source: Path, target: Path, rustflags: str) -> Path:
    command = ["cargo", "build", "--quiet", "--profile", "quick", "-p", "quorate-sim", "--example", "campaign"]
    env = {**os.environ, "CARGO_TARGET_DIR": str(target), "RUSTFLAGS": rustflags}
    subprocess.run(command, cwd=source, env=env, check=True)
    return target / "quick/examples/campaign"
