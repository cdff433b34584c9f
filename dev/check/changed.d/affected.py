"""Chooses what dev/check/changed runs. It reads the changed paths from standard input, each ended by a zero byte."""

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from checks import LONG_CHECKS, ROOT, SUITES, Check

AFFECT_ALL_CRATES = (
    ".cargo",
    ".config/nextest.toml",
    "Cargo.lock",
    "Cargo.toml",
    "clippy.toml",
    "dev/lib/optimise-libraries",
    "dev/lib/rust.sh",
    "rustfmt.toml",
    "shared/protobuf-build",
)
AFFECT_ALL_SUITES = ("dev/check/python.d", "dev/lib", "tests/support")

# The test programs of these crates start brokers or the operator. Their unit tests do not.
START_PROCESSES = {"felix-bench", "felix-broker", "felix-cli", "felix-operator", "felix-released", "guides"}

# What tests read, whether or not a string in their sources names it.
ALSO_READ = {
    "felix-e2e": ("ARCHITECTURE.md", "CHANGELOG.md", "CONTRIBUTING.md", "README.md", "SECURITY.md", "tests/README.md"),
    "felix-layers": ("broker/frontends", "broker/log/src", "broker/server/src", "broker/service"),
}

INCLUDE = re.compile(r'(?:#\[path = |include(?:_str|_bytes)?!\(\s*)"([^"]+)"')
# A string that looks like a path, up to the first placeholder within it.
PATH = re.compile(r'"(?:\{\w*\})?/?([\w.-]+/[\w./-]*)["{]')


@dataclass
class Crate:
    name: str
    folder: str
    dependencies: set[str]
    dev_dependencies: set[str]
    has_unit_tests: bool
    test_programs: list[str]
    # Test programs with `test = false`, which need root or Kubernetes.
    has_root_tests: bool
    code_includes: set[str] = field(default_factory=set)
    tests_read: set[str] = field(default_factory=set)


def is_within(path: str, places: Iterable[str]) -> bool:
    """A README or a list of public items belongs to no folder, so it affects only what names it."""
    return any(
        path == place or (path.startswith(place + "/") and not path.endswith(("/README.md", "/API.md"))) for place in places
    )


def relative(path: Path) -> str:
    return os.path.relpath(path, ROOT)


def load_crates() -> list[Crate]:
    command = ["cargo", "metadata", "--no-deps", "--format-version=1"]
    packages = json.loads(subprocess.check_output(command, cwd=ROOT))["packages"]
    # felix-features is part of every build, and has nothing to check.
    return [load_crate(package) for package in packages if package["name"] != "felix-features"]


def load_crate(package: dict[str, Any]) -> Crate:
    folder = Path(package["manifest_path"]).parent
    targets = package["targets"]
    tests = [target for target in targets if target["kind"] == ["test"]]
    crate = Crate(
        name=package["name"],
        folder=relative(folder),
        dependencies={one["name"] for one in package["dependencies"] if one["kind"] != "dev"},
        dev_dependencies={one["name"] for one in package["dependencies"] if one["kind"] == "dev"},
        has_unit_tests=any(target["kind"] == ["lib"] and target["test"] for target in targets),
        test_programs=[target["name"] for target in tests if target["test"]],
        has_root_tests=any(not target["test"] for target in tests),
        tests_read=set(ALSO_READ.get(package["name"], ())),
    )
    sources = {Path(target["src_path"]).resolve() for target in targets}
    crate.tests_read.update(relative(source.parent) for source in sources if folder not in source.parents)
    find_inputs(crate, sources.union(folder.glob("src/**/*.rs"), folder.glob("tests/**/*.rs")))
    return crate


def find_inputs(crate: Crate, sources: set[Path]) -> None:
    """Adds the files that the sources include or name, which cargo's graph lacks. Those need not exist any more."""
    unread = [source for source in sources if source.is_file()]
    while unread:
        source = unread.pop()
        text = source.read_text(encoding="utf-8")
        is_code = relative(source).startswith(f"{crate.folder}/src/") and "/tests" not in relative(source)
        code_end = len(text.partition("mod tests {")[0]) if is_code else 0
        for match in INCLUDE.finditer(text):
            included = (source.parent / match[1]).resolve()
            inputs = crate.code_includes if match.start() < code_end else crate.tests_read
            inputs.add(relative(included))
            if match[0].startswith("#[path") and included.is_file() and included not in sources:
                sources.add(included)
                unread.append(included)
        for name in PATH.findall(text):
            path = relative(ROOT / crate.folder / name if name.startswith("..") else ROOT / name)
            # A top folder such as `broker` is only the beginning of a longer path.
            if "/" in path:
                crate.tests_read.add(path)


def changed_code(crates: Sequence[Crate], paths: Sequence[str]) -> set[str]:
    """The crates whose library or programs may behave differently."""
    changed = set()
    for path in paths:
        changed |= {crate.name for crate in crates if is_within(path, [*AFFECT_ALL_CRATES, *crate.code_includes])}
        owner = owner_of(crates, path)
        if owner and not is_within(path, [f"{owner.folder}/{name}" for name in ("examples", "fuzz", "tests")]):
            changed.add(owner.name)
    while dependents := {crate.name for crate in crates if crate.dependencies & changed} - changed:
        changed |= dependents
    return changed


def owner_of(crates: Sequence[Crate], path: str) -> Crate | None:
    around = [crate for crate in crates if is_within(path, [crate.folder])]
    return max(around, key=lambda crate: len(crate.folder), default=None)


def choose(crates: Sequence[Crate], paths: Sequence[str]) -> list[str]:
    """Lines of the form `kind: words`. Only the kind `suite` is repeated."""
    changed = changed_code(crates, paths)
    # A page may name a file that is gone, which the test of the documents finds.
    has_deletion = not all((ROOT / path).exists() for path in paths)
    # A crate of which only the tests are affected passes nothing on to its dependents.
    affected = [
        crate
        for crate in sorted(crates, key=lambda crate: crate.name)
        if crate.name in changed
        or crate.dev_dependencies & changed
        or (has_deletion and crate.name == "felix-e2e")
        or any(owner_of(crates, path) is crate or is_within(path, crate.tests_read) for path in paths)
    ]
    quick = [crate for crate in affected if crate.test_programs and crate.name not in START_PROCESSES]
    slow = [crate for crate in affected if crate.test_programs and crate.name in START_PROCESSES]
    lines = []
    if affected:
        lines.append(["crates:", *(crate.name for crate in affected)])
    if with_root_tests := [crate.name for crate in affected if crate.has_root_tests]:
        lines.append(["with-root-tests:", *with_root_tests])
    if tested := [crate for crate in affected if crate.has_unit_tests or crate in quick]:
        lines.append(["tests: dev/unit", *package_flags(tested), "--lib", *program_flags(quick)])
    if slow:
        lines.append(["suite: dev/unit", *package_flags(slow), *program_flags(slow)])
    affects_all_suites = any(is_within(path, AFFECT_ALL_SUITES) for path in paths)
    for suite in SUITES:
        if affects_all_suites or covers(suite, changed, paths):
            lines.extend(["suite:", command] for command in suite.run)
    if long_checks := [check.name for check in LONG_CHECKS if covers(check, changed, paths)]:
        lines.append(["long:", *long_checks])
    return [" ".join(line) for line in lines]


def covers(check: Check, changed_crates: set[str], paths: Sequence[str]) -> bool:
    places = [*check.scripts(), *check.paths, *(f"{module}.rs" for module in check.paths)]
    return not changed_crates.isdisjoint(check.crates) or any(is_within(path, places) for path in paths)


def package_flags(crates: Sequence[Crate]) -> list[str]:
    return [f"-p {crate.name}" for crate in crates]


def program_flags(crates: Sequence[Crate]) -> list[str]:
    return sorted({f"--test {name}" for crate in crates for name in crate.test_programs})


if __name__ == "__main__":
    for chosen in choose(load_crates(), sys.stdin.read().split("\0")[:-1]):
        print(chosen)
