"""Checks that every message in docs/troubleshooting.md occurs in the Rust sources. It starts no server."""

import re

from ..harness import Context, check, equal, test
from .runbook import ROOT

# A string literal. Comments and the character literal '"' are matched too, so that their quotes do not start one.
TOKEN = re.compile(r"""//[^\n]*|'\\?"'|r(\#+)".*?"\1|"((?:[^"\\]|\\.)*)["]""", re.DOTALL)
UNIT_TESTS = re.compile(r"^#\[cfg\(test\)\]\nmod \w+ \{.*?^\}", re.DOTALL | re.MULTILINE)


def quoted_messages() -> list[str]:
    """Returns the code spans in the first column of the page's tables."""
    cells = re.findall(r"^\| (.*?) \|", (ROOT / "docs/troubleshooting.md").read_text(), re.MULTILINE)
    return [message for cell in cells for message in re.findall(r"`(.+?)`", cell)]


def string_literals() -> list[str]:
    """Returns the string literals outside tests, with continuation lines joined."""
    literals = []
    for path in (path for crate in ("core", "net", "server") for path in (ROOT / crate).rglob("*.rs")):
        parts = path.relative_to(ROOT).with_suffix("").parts
        if "src" in parts and "tests" not in parts:
            texts = (token[2] for token in TOKEN.finditer(UNIT_TESTS.sub("", path.read_text())) if token[2])
            literals += [re.sub(r"\\\n\s*", "", text).replace('\\"', '"') for text in texts]
    return literals


@test("manual.troubleshooting")
def messages_exist(_context: Context) -> None:
    """each message that docs/troubleshooting.md quotes is in a Rust string literal; `…` stands for a variable part"""
    messages, literals = quoted_messages(), string_literals()
    check(len(messages) >= 20, f"only {len(messages)} messages were found: has the page's layout changed?")
    patterns = {message: re.compile(".*".join(map(re.escape, message.split("…")))) for message in messages}
    missing = [message for message, pattern in patterns.items() if not any(map(pattern.search, literals))]
    equal(missing, [], "messages that the sources do not contain")
