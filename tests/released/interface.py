#!/usr/bin/env python3
"""Writes the two programs that use every public item of client and broker, from the pages that `cargo doc` wrote for a release.

    cargo doc --locked --no-deps -p felix-wire -p felix-client -p felix-broker
    tests/released/interface.py target/doc/felix_client target/doc/felix_broker

It replaces `client_interface.rs` and `broker_interface.rs`.

The programs are never run: it is enough that later versions compile them. Whatever the types allowed is used. A struct whose
fields are all public is made from them, an enum that was not `non_exhaustive` is matched without `_`, and futures are `Send`.
The broker's types grow with what it can do: of them, fields and variants are only read.
"""

import re
import subprocess
import sys
from dataclasses import dataclass, field
from html import unescape
from pathlib import Path

HERE = Path(__file__).resolve().parent

HEADER = """\
//! Uses every public item that the crate had in the last release. Written by `tests/released/interface.py`. Edit it only to
//! delete an item that was removed on purpose, with a line under "Before you upgrade" in the changelog.

#![allow(dead_code, reason = "it is enough that it compiles")]
#![allow(unused_imports, irrefutable_let_patterns, reason = "the list is written by a script")]
#![allow(clippy::all, clippy::pedantic, clippy::restriction, reason = "a list, not a program for readers")]
"""

# What the signatures of a crate name beside its own types.
IMPORTS = {
    "felix_client": """\
use std::{borrow::Borrow, error::Error, fmt::{Debug, Display}, hash::Hash, ops::Deref, str::FromStr, time::Duration};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Instant, SystemTime};

use bytes::Bytes;
""",
    "felix_broker": """\
use std::{error::Error, ffi::OsString, fmt::{Debug, Display}, hash::Hash, net::SocketAddr, path::{Path, PathBuf}, time::Duration};
use std::{io::Write, str::FromStr};

use clap::{ArgMatches, Command};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::runtime::Handle;
use tracing::Level;
""",
}

# Nobody can name the first two on stable Rust, or needs the third. Whether a value may be used after a panic follows from its
# private fields, and no program that embeds a client asks.
LEFT_OUT = {"Freeze", "UnsafeUnpin", "StructuralPartialEq", "UnwindSafe", "RefUnwindSafe", "Drop"}

# The client does not export these types, so no program can use a field that has one.
UNNAMED = {"ShardId", "Offset"}

# How a program writes what the pages call otherwise: errors of a crate below, and short forms of `Result`.
RETURNED = {
    "SpecError": "impl Error",
    "Invalid>": "impl Error>",
    "Result<LaneThreads, Error>": "std::io::Result<LaneThreads>",
    "Result<Option<Position>>": "std::io::Result<Option<Position>>",
    "Result<()>": "std::io::Result<()>",
    "Result<bool, Error>": "Result<bool, impl Display + Debug>",
}


def text(html: str) -> str:
    """The text of a piece of a page, on one line."""
    plain = (
        unescape(re.sub(r"<[^>]+>", "", html.replace('<div class="where">', " "))).replace("\u00a0", " ").replace("\u24d8", "")
    )
    return re.sub(r"\s+", " ", plain).strip()


def first(pattern: str, where: str) -> str:
    """What the first group of a pattern matches, which must be there."""
    found = re.search(pattern, where, re.S)
    if found is None:
        raise ValueError(f"{pattern} is not in {where[:200]!r}: does rustdoc write other pages?")
    return found[1] or ""


def declaration(page: str) -> str:
    """The item as it is declared."""
    return text(first(r'<pre class="rust item-decl"><code>(.*?)</code></pre>', page))


def snake(name: str) -> str:
    """`stream_name` of `StreamName`."""
    return re.sub(r"(?<!^)(?=[A-Z])", "_", name).lower()


@dataclass
class Type:
    """A struct or an enum, as its page shows it."""

    kind: str
    name: str
    generics: str  # "" or "<'a>"
    grows: bool  # Marked non_exhaustive, or of the broker.
    private: bool  # Has private fields.
    variants: list[str] = field(default_factory=list)
    fields: list[tuple[str, str, str]] = field(default_factory=list)  # Variant or "", name, type.
    functions: list[str] = field(default_factory=list)
    constants: list[tuple[str, str]] = field(default_factory=list)
    traits: list[tuple[str, str, str]] = field(default_factory=list)  # Generics, trait, the type that has it.

    @property
    def full(self) -> str:
        return self.name + self.generics


def read_type(kind: str, name: str, page: str, grows: bool) -> Type:
    # What comes by way of `Deref` belongs to the other type, and blanket implementations belong to every type.
    page = re.sub(r'<h2 id="deref-methods.*?(?=<h2 id="trait-implementations")', "", page, flags=re.S)
    page = page.split('<h2 id="blanket-implementations"')[0]
    declared = declaration(page)
    generics = first(rf"{kind} {name}(<[^>]*>)?", declared)
    read = Type(kind, name, generics, grows or "#[non_exhaustive]" in declared, "private fields" in declared)
    parts = re.split(r'<section id="(variant|method|impl|associatedconstant)[.-]([^"]+)"', page)
    of_trait = False
    for part, rest in zip(parts[1::3], parts[3::3], strict=False):
        header = re.search(r'<h[34] class="code-header">(.*?)</h[34]>', rest, re.S)
        if header is None:
            continue
        signature = text(header[1])
        if part == "variant":
            read.variants.append(signature)
        elif part == "impl":
            trait = re.fullmatch(r"impl(<.*?>)? (\w+(?:<.*>)?) for (\w+(?:<.*>)?)(?: where .*)?", signature)
            of_trait = trait is not None
            if trait and trait[2].split("<")[0] not in LEFT_OUT:
                read.traits.append((trait[1] or "", trait[2], trait[3]))
        elif part == "associatedconstant" and not of_trait:
            name_and_type = signature.removeprefix("pub const ").split(" = ")[0].split(": ", 1)
            read.constants.append((name_and_type[0], name_and_type[1]))
        elif not of_trait:
            read.functions.append(signature)
    found = re.findall(r'<span id="(variant\.\w+\.field|structfield)\.[^"]+"[^>]*>.*?<code>(.*?)</code>', page, re.S)
    for place, code in found:
        field_name, field_type = text(code).split(": ", 1)
        if field_type in UNNAMED:
            read.private = True
            continue
        read.fields.append((place.split(".")[1] if "." in place else "", field_name, field_type.replace("Self", read.full)))
    return read


def use_function(of: Type, signature: str) -> str:
    """A function with the same signature that calls it."""
    # Long signatures are printed with one argument a line.
    signature, _, bounds = signature.replace("( ", "(").replace(", )", ")").partition(" where ")
    # The returned type has balanced parentheses, up to two deep.
    returned = r"(?:[^()]|\((?:[^()]|\([^()]*\))*\))*"
    parsed = re.fullmatch(rf"pub (const )?(async )?fn (\w+)(?:<(.*?)>)?\((.*?)\)(?: -> ({returned}))?", signature)
    if parsed is None:
        raise ValueError(f"{signature} is no function that this script can call")
    const, is_async, name, own_generics, arguments, given = parsed.groups()
    taken = [one for one in re.split(r", (?=\w+: )", arguments.replace("Self", of.full)) if one]
    given = (given or "()").replace("Self", of.full)
    generics = ", ".join(filter(None, [of.generics.strip("<>"), own_generics]))
    if taken and taken[0] in ("&self", "&mut self") and re.search(r"&(?!')|'_", given):
        generics = ", ".join(["'s", *filter(None, [generics])])
        given = re.sub(r"&(?!')", "&'s ", given).replace("'_", "'s")
        taken[0] = taken[0].replace("&", "&'s ")
    passed = ["this" if "self" in one else one.split(":")[0] for one in taken]
    taken = [f"this: {one.replace('self', of.full)}" if "self" in one else one for one in taken]
    if is_async:
        given = f"impl Future<Output = {given}> + Send"
        # The future holds its arguments.
        taken = [re.sub(r"impl (AsRef<\[u8\]>|Into<IdReceipt>)", r"\g<0> + Send", one) for one in taken]
    if name == "mark_restored":  # its `Result<()>` is that of anyhow
        given = "Result<(), impl Display + Debug>"
    for on_page, in_program in RETURNED.items():
        given = given.replace(on_page, in_program)
    generics = f"<{generics}>" if generics else ""
    called = f"{of.name}::{name}({', '.join(passed)})"
    bounds = f"where {bounds}" if bounds else ""
    return f"{const or ''}fn calls_{name}{generics}({', '.join(taken)}) -> {given} {bounds} {{ {called} }}"


def read_variant(of: Type, name: str, named: list[tuple[str, str]]) -> str:
    """A function that looks whether a value is of this variant, and what is in it."""
    types = "".join(f"let _: &{kind.replace('Error', 'std::io::Error')} = {field_name}; " for field_name, kind in named)
    fields = "".join(f"{field_name}, " for field_name, _ in named)
    return f"fn reads_{snake(name)}(value: &{of.full}) {{ if let {of.name}::{name} {{ {fields}.. }} = value {{ {types} }} }}"


def use_type(of: Type, known: set[str], only_read: bool) -> list[str]:
    """Functions that use all that the type has."""
    # The broker does not export `Identity`, so no program has one.
    lines = [use_function(of, function) for function in of.functions if "&Identity" not in function]
    for name, kind in of.constants:
        if only_read and kind.startswith("["):
            # A list that grows.
            lines.append(f"const {name}: &[{kind[1:].split(';')[0]}] = &{of.name}::{name};")
        else:
            lines.append(f"const {name}: {kind} = {of.name}::{name};")
    for variant in of.variants:
        name, _, taken = variant.removesuffix(")").partition("(")
        named = [(field_name, kind) for place, field_name, kind in of.fields if place == name]
        if only_read:
            lines.append(read_variant(of, name, named))
            continue
        if named:
            takes, makes = ", ".join(f"{n}: {k}" for n, k in named), "{" + ", ".join(n for n, _ in named) + "}"
        else:
            takes, makes = (f"value: {taken}", "(value)") if taken else ("", "")
        lines.append(f"fn makes_{snake(name)}{of.generics}({takes}) -> {of.full} {{ {of.name}::{name}{makes} }}")
    if of.kind == "enum" and not of.grows:
        arms = ", ".join(f"{of.name}::{variant.split('(')[0]} {{ .. }} => ()" for variant in of.variants)
        lines.append(f"fn matches{of.generics}(value: {of.full}) {{ match value {{ {arms} }} }}")
    if of.kind in ("struct", "type"):
        for _, name, kind in of.fields:
            lines.append(f"fn reads_{name}{of.generics}(value: {of.full}) -> {kind} {{ value.{name} }}")
        if of.fields and not (of.grows or of.private):
            takes = ", ".join(f"f{name}: {kind}" for _, name, kind in of.fields)
            makes = ", ".join(f"{name}: f{name}" for _, name, _ in of.fields)
            lines.append(f"fn makes{of.generics}({takes}) -> {of.full} {{ {of.name} {{ {makes} }} }}")
    plain = [trait for _, trait, has in of.traits if "<" not in trait and has.split("<")[0] == of.name]
    lines.append(f"fn is{of.generics}(value: {of.full}) {{ fn all<T: {' + '.join(plain)}>(_: T) {{}} all(value) }}")
    others = [each for each in of.traits if "<" in each[1] and each[2].split("<")[0] in known]
    if only_read:
        others = [each for each in others if not each[1].startswith("From<") or each[1][5:-1] in known]
    for number, (generics, trait, has) in enumerate(others):
        if has.split("<")[0] == of.name and trait != f"From<{of.name}>":
            # The place of a lifetime that nobody names.
            has = has.replace("'_", "'static")
            lines.append(f"fn is{number}{generics}(value: {has}) -> impl {trait} {{ value }}")
    return lines


@dataclass
class Program:
    """The types that a program imports from its crate, and the functions and constants of each of its modules."""

    imports: set[str] = field(default_factory=set)
    modules: dict[str, list[str]] = field(default_factory=dict)


def program_of(root: Path) -> Program:
    """The program for one release of a crate, whose pages are below `root`."""
    broker = root.name == "felix_broker"
    kinds = "struct|enum|type|fn|constant"
    found = re.findall(rf'<li><a href="((?:\w+/)*)({kinds})\.(\w+)\.html">', (root / "all.html").read_text())
    known = {name: place.replace("/", "::") + name for place, kind, name in found if kind in ("struct", "enum", "type")}
    program = Program(set(known.values()))
    for place, kind, name in found:
        page = (root / place / f"{kind}.{name}.html").read_text()
        # This type is exported under another name than signatures show.
        page = page.replace(">Mode<", ">AuthenticationMode<")
        items = program.modules.setdefault(snake(name) if name in known else name.lower(), [])
        module = "::".join([root.name, *place.split("/")[:-1]])
        if name in known:
            items += use_type(read_type(kind, name, page, broker), set(known), broker)
        elif kind == "fn":
            items.append(use_function(Type(kind, module, "", False, False), declaration(page)))
        else:
            items.append(f"const USED: {declaration(page).split(': ')[1].split(' =')[0].rstrip(';')} = {module}::{name};")
    return program


def source_of(crate: str, program: Program) -> str:
    """The text of a program, as rustfmt writes it."""
    parts = [HEADER, IMPORTS[crate], f"use {crate}::{{{', '.join(sorted(program.imports))}}};"]
    for name, items in sorted(program.modules.items()):
        parts += [f"\nmod {name} {{\nuse super::*;\n", *items, "}"]
    command = ["rustfmt", "--edition", "2024"]
    return subprocess.run(command, input="\n".join(parts), cwd=HERE, stdout=subprocess.PIPE, text=True, check=True).stdout


def main(folders: list[str]) -> None:
    if not folders:
        sys.exit(__doc__)
    for root in map(Path, folders):
        crate = root.name
        if crate not in IMPORTS or not (root / "all.html").exists():
            sys.exit(f"{root} does not have the pages of {' or '.join(IMPORTS)}")
        file = HERE / f"{crate.removeprefix('felix_')}_interface.rs"
        file.write_text(source_of(crate, program_of(root)))


if __name__ == "__main__":
    main(sys.argv[1:])
