//! Tests that each folder of a layered crate names only itself and the folders below it.

#![cfg(test)]

mod service_api;
mod type_sizes;

use std::{
    fs,
    path::{Path, PathBuf},
};

/// A crate whose folders are layers.
struct Layered {
    /// Its `src`, from the root of the repository.
    source: &'static str,
    /// The folders of `src`, from the top down. Those of one layer are siblings, which must not name each other.
    layers: &'static [&'static [&'static str]],
}

const SERVER: Layered = Layered {
    source: "broker/server/src",
    layers: &[&["app"], &["admin"]],
};

const SERVICE: Layered = Layered {
    source: "broker/service/src",
    layers: &[
        &["node"],
        &["service"],
        &["compaction"],
        &["subscriptions"],
        &["context"],
        &["auth"],
        &["cluster"],
        &["shards"],
        &["peers"],
        &["net"],
        &["base"],
    ],
};

const LOG: Layered = Layered {
    source: "broker/log/src",
    layers: &[
        &["tools"],
        &["volume"],
        &["log"],
        &["files"],
        &["formats"],
        &["base"],
    ],
};

/// The words with which a path from the root of its own crate begins. The broker can name itself, because it depends on itself
/// for its tests.
const ROOTS: [&str; 2] = ["crate", "felix_broker"];

/// Splits Rust code into words, `::` and single characters. Comments, strings and character literals are left out.
fn tokens(mut code: &str) -> Vec<&str> {
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let mut tokens = Vec::new();
    while let Some(first) = code.chars().next() {
        let length = if let Some(skipped) = comment_or_literal(code) {
            skipped
        } else if first.is_whitespace() {
            first.len_utf8()
        } else {
            let length = match first {
                _ if is_word(first) => code.find(|c| !is_word(c)).unwrap_or(code.len()),
                _ if code.starts_with("::") => 2,
                _ => first.len_utf8(),
            };
            tokens.push(&code[..length]);
            length
        };
        code = &code[length..];
    }
    tokens
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// The Rust files below a folder, in the order of their names.
fn sources(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(sources(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
    files.sort();
    files
}

/// The first name after `impl` and its generic parameters.
fn implemented<'a>(header: &[&'a str]) -> &'a str {
    let mut depth = 0;
    for &token in header {
        match token {
            "<" => depth += 1,
            ">" => depth -= 1,
            name if depth == 0 => return name,
            _ => {}
        }
    }
    ""
}

/// The length of the comment or literal with which `code` begins, if it does.
fn comment_or_literal(code: &str) -> Option<usize> {
    let up_to = |from: usize, end: &str| Some(from + code[from..].find(end)? + end.len());
    if code.starts_with("//") {
        return up_to(2, "\n");
    }
    if code.starts_with("/*") {
        return up_to(2, "*/");
    }
    if let Some(rest) = code.strip_prefix('r').or_else(|| code.strip_prefix("br")) {
        let hashes = &rest[..rest.len() - rest.trim_start_matches('#').len()];
        let text = rest[hashes.len()..].strip_prefix('"')?;
        return up_to(code.len() - text.len(), &format!("\"{hashes}"));
    }
    let quote = code.chars().next().filter(|first| ['"', '\''].contains(first))?;
    let is_lifetime = quote == '\'' && !code.starts_with("'\\") && code.chars().nth(2) != Some('\'');
    let mut chars = code.char_indices().skip(1);
    while let Some((at, c)) = chars.next().filter(|_| !is_lifetime) {
        if c == quote {
            return Some(at + 1);
        } else if c == '\\' {
            chars.next();
        }
    }
    None
}

/// Reads a path with its groups from the front of `tokens`, and adds what it names to `found`, counted from the crate's root.
fn resolve<'a>(tokens: &mut &[&'a str], mut path: Vec<&'a str>, found: &mut Vec<Vec<&'a str>>) {
    while let Some(&token) = tokens.split_off_first() {
        match token {
            _ if ROOTS.contains(&token) => path.clear(),
            "super" => drop(path.pop()),
            "self" => {}
            "{" => {
                while tokens.first().is_some_and(|next| *next != "}") {
                    resolve(tokens, path.clone(), found);
                    // This skips an alias and the comma.
                    while tokens.first().is_some_and(|next| *next != "}")
                        && tokens.split_off_first() != Some(&",")
                    {}
                }
                tokens.split_off_first();
                return;
            }
            name => path.push(name),
        }
        match tokens.strip_prefix(&["::"]) {
            Some(rest) => *tokens = rest,
            None => break,
        }
    }
    found.push(path);
}

/// The paths in the code of a module that lead to a higher folder or a sibling, or to the crate's root with its re-exports.
fn upward_paths(layers: &[&[&str]], module: &[&str], code: &str) -> Vec<String> {
    let tokens = tokens(code);
    let mut rest = &tokens[..];
    let mut found = Vec::new();
    // One entry for each open brace, with the name if it opens a module.
    let mut braces = Vec::new();
    while let Some(&token) = rest.first() {
        let mut length = 1;
        match rest {
            ["pub", "(", "crate" | "super", ")", ..] => length = 4,
            ["mod", name, "{", ..] => {
                braces.push(Some(*name));
                length = 3;
            }
            ["{", ..] => braces.push(None),
            ["}", ..] => drop(braces.pop()),
            ["#", "[", "path", ..] | ["include", "!", ..] => found.push(vec!["code from another file"]),
            _ if token == "super" || ROOTS.contains(&token) => {
                let here = module.iter().chain(braces.iter().flatten()).copied().collect();
                resolve(&mut rest, here, &mut found);
                continue;
            }
            _ => {}
        }
        rest = &rest[length..];
    }
    let below = layers
        .iter()
        .skip_while(|layer| !layer.contains(&module[0]))
        .skip(1);
    let allowed: Vec<_> = below.copied().flatten().chain([&module[0]]).collect();
    found.retain(|path| path.first().is_none_or(|folder| !allowed.contains(&folder)));
    found.iter().map(|path| path.join("::")).collect()
}

/// Checks a file or all files of a folder, and returns how many there were.
fn check(layers: &[&[&str]], path: &Path, parent: &[&str], faults: &mut Vec<String>) -> usize {
    let name = path.file_stem().unwrap().to_str().unwrap();
    let module = [parent, &[name]].concat();
    assert!(
        layers.concat().contains(&module[0]),
        "{} lies in no layer",
        path.display()
    );
    if path.is_dir() {
        let entries = fs::read_dir(path).unwrap();
        return entries
            .map(|entry| check(layers, &entry.unwrap().path(), &module, faults))
            .sum();
    }
    if path.extension().is_some_and(|extension| extension == "rs") {
        let module = if name == "mod" { parent } else { &module };
        let upward = upward_paths(layers, module, &fs::read_to_string(path).unwrap());
        faults.extend(
            upward
                .iter()
                .map(|target| format!("{} names crate::{target}", module.join("/"))),
        );
    }
    1
}

fn assert_layered(Layered { source, layers }: Layered) {
    let mut faults = Vec::new();
    let mut files = 0;
    for entry in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(source)).unwrap() {
        let path = entry.unwrap().path();
        if !path.ends_with("lib.rs") && !path.ends_with("main.rs") {
            files += check(layers, &path, &[], &mut faults);
        }
    }
    assert!(files > layers.len(), "only {files} files were read");
    assert!(
        faults.is_empty(),
        "the order is {layers:?}; move what is needed down, or pass it in: {faults:#?}"
    );
}

#[test]
fn the_broker_imports_only_downwards() {
    assert_layered(SERVER);
    assert_layered(SERVICE);
}

#[test]
fn the_log_imports_only_downwards() {
    assert_layered(LOG);
}

#[test]
fn every_way_upwards_is_found() {
    let upward = |code| upward_paths(SERVICE.layers, &["shards", "slot"], code);
    assert_eq!(
        upward("use crate::{base::A as B, net::{self, C}, app::{D, e::F}};"),
        ["app::D", "app::e::F"]
    );
    assert_eq!(upward("use super::{super::auth::A, B};"), ["auth::A"]);
    assert_eq!(
        upward("fn f<'a>(c: &'a u8) { g('\"', crate::admin::h::<u8>()) }").len(),
        1
    );
    assert_eq!(upward("pub(crate) use crate::Server;"), ["Server"]);
    assert_eq!(upward("use felix_broker::Server;"), ["Server"]);
    assert_eq!(upward("use crate as root; use super::super::*;"), ["", "*"]);
    assert_eq!(
        upward("mod tests { use super::super::*; } use self::super::super::cluster;"),
        ["cluster"]
    );
    assert_eq!(upward("#[path = \"../app.rs\"] mod app;").len(), 1);
    let harmless = "// crate::app\npub(super) const A: [&str; 2] = [\"\\\" crate::app\", r#\"\" crate::app\"#]; use crate::peers::B;";
    assert_eq!(upward(harmless), [""; 0]);
}
