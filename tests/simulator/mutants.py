"""Lists mechanical changes to the protocol code of `core`, and compiles a sample of them into one build.

The kinds of change are those of cargo-mutants. That tool builds once per mutant, which would take minutes each. Here
every mutant is a branch that the variable MUTANT selects at run time.
"""

import collections
import hashlib
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from common import ROOT, Node, descendants, field, formatting_code, is_for_tests, parse, planted_code

PROTOCOL = ["disk", "election", "front", "lineage", "peer", "quorum", "request", "session", "watch", "zab"]
# These only report to operators, or are tests.
REPORTING = ["activity", "audit", "exhaustive", "inspect", "namespaces", "narrow", "operations", "tests", "view"]
OPERATORS = {
    "==": ["!="], "!=": ["=="], "&&": ["||"], "||": ["&&"], "<": ["==", ">", "<="], ">": ["==", "<", ">="],
    "<=": [">"], ">=": ["<"], "+": ["-", "*"], "-": ["+", "/"], "*": ["+", "/"], "/": ["%", "*"], "%": ["/", "+"],
    "+=": ["-=", "*="], "-=": ["+=", "/="], "|=": ["&="], "&=": ["|="], "|": ["&", "^"], "&": ["|", "^"],
}  # fmt: skip
RETURNS = {b"": [""], b"bool": [" true", " false"]}
SWITCH = """
extern crate std;
pub(crate) fn mutated(id: u64) -> bool {
    static CHOSEN: std::sync::LazyLock<u64> =
        std::sync::LazyLock::new(|| std::env::var("MUTANT").map_or(0, |id| u64::from_str_radix(&id, 16).unwrap()));
    *CHOSEN == id
}
"""


@dataclass
class Mutant:
    # A hash of the change and its surroundings, so that it survives edits elsewhere.
    id: str
    file: str
    line: int
    function: str
    change: str
    span: tuple[int, int]
    # What runs in place of the bytes in `span`. If the span is empty, this is a statement.
    code: bytes


def changes(node: Node) -> Iterator[tuple[str, tuple[int, int], bytes]]:
    span, text = (node.start_byte, node.end_byte), " ".join(node.text.decode().split())
    if node.type in ("binary_expression", "compound_assignment_expr"):
        operator = field(node, "operator").decode()
        for other in OPERATORS.get(operator, []):
            code = b"(%s) %s (%s)" % (field(node, "left"), other.encode(), field(node, "right"))
            yield f"`{operator}` to `{other}` in `{text}`", span, code
    elif node.type == "unary_expression" and text.startswith("!"):
        yield f"no `!` in `{text}`", span, node.text[1:]
    elif node.type == "function_item":
        start = node.child_by_field_name("body").start_byte + 1
        returned = field(node, "return_type")
        for value in RETURNS.get(returned, [" None"] if returned.startswith(b"Option<") else []):
            yield f"`return{value}` at once", (start, start), f"return{value}".encode()


def is_skipped(function: Node) -> bool:
    """Returns whether this function is a test, or is `const` and so cannot read the switch."""
    if any(child.type == "function_modifiers" and b"const" in child.text for child in function.children):
        return True
    while function.parent:
        attribute = function.prev_named_sibling
        if attribute and attribute.type == "attribute_item" and b"cfg(test)" in attribute.text:
            return True
        function = function.parent
    return False


def mutants_of(path: Path) -> Iterator[Mutant]:
    root, file = parse(path), str(path.relative_to(ROOT))
    excluded = [(node.start_byte, node.end_byte) for node in (*planted_code(root), *formatting_code(root))]
    seen: collections.Counter[str] = collections.Counter()
    for function in descendants(root):
        if function.type != "function_item" or is_skipped(function):
            continue
        name = field(function, "name").decode()
        for node in descendants(function):
            for change, span, code in changes(node):
                if any(start <= span[0] < end for start, end in excluded):
                    continue
                key = f"{file} {name} {change}"
                seen[key] += 1
                digest = hashlib.sha256(f"{key} {seen[key]}".encode()).hexdigest()[:8]
                yield Mutant(digest, file, node.start_point.row + 1, name, change, span, code)


def all_mutants() -> list[Mutant]:
    source = ROOT / "core/src"
    files = [path for name in PROTOCOL for path in (*source.glob(f"{name}*.rs"), *source.glob(f"{name}/**/*.rs"))]
    files = [path for path in files if path.stem not in REPORTING and not is_for_tests(path)]
    return [m for path in sorted(files) for m in mutants_of(path)]


def draw(mutants: list[Mutant], seed: int, count: int) -> list[Mutant]:
    """Returns a random sample of mutants that do not overlap."""
    sample: list[Mutant] = []
    for m in sorted(mutants, key=lambda m: hashlib.sha256(f"{seed} {m.id}".encode()).digest()):
        if not any(o.file == m.file and o.span[0] < m.span[1] and m.span[0] < o.span[1] for o in sample):
            sample.append(m)
        if len(sample) == count:
            break
    return sample


def instrument(file: str, sample: list[Mutant]) -> bytes:
    """Returns the text of a file with a branch for each of its mutants."""
    text = (ROOT / file).read_bytes()
    for m in sorted((m for m in sample if m.file == file), key=lambda m: m.span, reverse=True):
        start, end = m.span
        branch = b"if crate::mutated(0x%s) { %s }" % (m.id.encode(), m.code)
        text = text[:start] + (branch if start == end else b"(%s else { %s })" % (branch, text[start:end])) + text[end:]
    return text + SWITCH.encode() if file == "core/src/lib.rs" else text
