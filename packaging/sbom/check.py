"""The assertions of `check`. They share no code with `build`, and learn what is linked from other sources."""

import json
import os
import re
import subprocess
import sys
import tomllib
from pathlib import Path

from cyclonedx.schema import SchemaVersion
from cyclonedx.spdx import is_expression
from cyclonedx.validation.json import JsonStrictValidator

ROOT = Path(__file__).resolve().parents[2]
# Words from the terms of each licence that a part may have. Add a licence only if it may be distributed with Quorate.
TERMS = {
    "Apache-2.0": "Grant of Patent License",
    "BSD-3-Clause": "Redistributions in binary form must reproduce",
    "CDLA-Permissive-2.0": "Community Data License Agreement",
    "ISC": "distribute this software for any purpose with or without fee",
    "MIT": "Permission is hereby granted, free of charge",
}


def output(*command):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, cwd=ROOT).stdout


def linkable_crates(subject):
    """Returns the crates that the program reaches without passing through a test, a build script or a macro."""
    properties = [(entry["name"], entry["value"]) for entry in subject["properties"]]
    features = ",".join(f"quorate/{value}" for name, value in properties if name == "quorate:feature")
    metadata = json.loads(output(
        "cargo", "metadata", "--locked", "--format-version=1", f"--features={features}",
        f"--filter-platform={dict(properties)['quorate:target']}",
    ))
    packages = {package["id"]: package for package in metadata["packages"]}
    edges = {node["id"]: node["deps"] for node in metadata["resolve"]["nodes"]}
    pending, reached = [key for key, package in packages.items() if package["name"] == "quorate"], set()
    while pending:
        key = pending.pop()
        if key not in reached and packages[key]["targets"][0]["kind"] != ["proc-macro"]:
            reached.add(key)
            pending += [edge["pkg"] for edge in edges[key] if any(use["kind"] is None for use in edge["dep_kinds"])]
    return {(packages[key]["name"], packages[key]["version"]) for key in reached}


def check_crates(bom, program):
    subject = bom["metadata"]["component"]
    components = [subject, *bom["components"]]
    crates = {(part["name"], part["version"]): part for part in components if part["purl"].startswith("pkg:cargo/")}
    lock = tomllib.loads((ROOT / "Cargo.lock").read_text())["package"]
    checksums = {(package["name"], package["version"]): package.get("checksum") for package in lock}
    linkable = linkable_crates(subject)
    for crate, component in crates.items():
        if crate not in checksums or checksums[crate] != component.get("hashes", [{}])[0].get("content"):
            yield f"{' '.join(crate)} differs from Cargo.lock"
        elif crate not in linkable:
            yield f"{' '.join(crate)} is listed, but is not linked"

    # Line tables and panic messages name the directory of each crate that has code in the program.
    directories = re.findall(rb"/crates/([\w-]+?)-(\d+\.\d+\.\d+[\w.+-]*)/", program)
    if not directories:
        yield "the program names no crate below /crates; build it with packaging/without-paths"
    for name, version in sorted(set(directories)):
        if (name.decode(), version.decode()) not in crates:
            yield f"{name.decode()} {version.decode()} is in the program, but is not listed"
    for name, version in sorted(linkable - crates.keys()):
        if not checksums[name, version]:
            yield f"{name} {version} is in the program, but is not listed"
    if not any(component["name"] == "rust-std" for component in components):
        yield "the standard library is not listed"

    references = {reference for entry in bom["dependencies"] for reference in [entry["ref"], *entry["dependsOn"]]}
    for reference in sorted(references ^ {component["bom-ref"] for component in components}):
        yield f"the components and their dependencies disagree about {reference}"


def check_licences(bom, directory):
    for component in [bom["metadata"]["component"], *bom["components"]]:
        name = f"{component['name']}-{component['version']}"
        expression = component.get("licenses", [{}])[0].get("expression", "")
        if not expression or not is_expression(expression):
            yield f"{name} has no valid licence expression"
            continue
        own = component["name"].split("-")[0] == "quorate"
        files = directory.glob("LICENSE") if own else (directory / "licenses" / name).rglob("*")
        text = " ".join(file.read_text(errors="replace") for file in files if file.is_file())
        # Some texts are comments.
        text = " ".join(text.replace("//", " ").split())
        present = {licence for licence, terms in TERMS.items() if terms in text}
        # One alternative is enough, of each licence that applies.
        if not all(present & set(re.findall(r"[\w.-]+", choice)) for choice in expression.split(" AND ")):
            yield f"{name} lacks the text of its licence, {expression}"


def check_symbols(path, program):
    # The messages of the program have the crate's name too, but not as a mangled symbol has it.
    symbol = "12quorate_core"
    if not program.startswith(b"\x7fELF"):
        if symbol.encode() not in program:
            yield "the program has no symbols"
        return
    if symbol not in output("readelf", "--syms", "--wide", path):
        yield "the program has no symbols"
    if ".debug_line " not in output("readelf", "--sections", "--wide", path):
        yield "the program has no line tables"


def check_paths(what, content):
    directories = [
        ROOT,
        Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve(),
        Path(os.environ.get("CARGO_HOME", Path.home() / ".cargo")),
        Path(output("rustc", "--print=sysroot").strip()),
    ]
    # A directory such as /src is part of too many other paths.
    needles = [str(directory) for directory in directories if len(directory.parts) > 2]
    for needle in [*needles, "/registry/src/", "index.crates.io", "crates.io-index"]:
        if needle.encode() in content:
            yield f"{what} contains {needle}"


def main():
    path, directory = (Path(argument).resolve() for argument in sys.argv[1:])
    program, text = path.read_bytes(), (directory / "quorate.cdx.json").read_text()
    if error := JsonStrictValidator(SchemaVersion.V1_6).validate_str(text):
        sys.exit(f"the bill of materials is not valid CycloneDX 1.6: {str(error).splitlines()[0]}")
    bom = json.loads(text)
    problems = [
        *check_crates(bom, program),
        *check_licences(bom, directory),
        *check_symbols(path, program),
        *check_paths("the program", program),
        *check_paths("the bill of materials", text.encode()),
    ]
    if problems:
        sys.exit("\n".join(f"{sys.argv[1]}: {problem}" for problem in problems))
    print(f"{sys.argv[1]}: {len(bom['components'])} components with their licences, symbols, no local path")


if __name__ == "__main__":
    main()
