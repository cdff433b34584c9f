//! Keeps the list of the service's public items up to date, so that a change which widens the service shows in its diff.

use std::{
    collections::BTreeMap,
    env, fs,
    path::{Path, PathBuf},
};

use crate::{SERVICE, tokens};

const PAGE: &str = "broker/service/API.md";
const COMMAND: &str = "UPDATE=1 dev/unit -p felix-layers";
/// The most public items that the service may have. It may be lowered, but never raised.
const CEILING: usize = 720;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Type,
    Function,
    Constant,
    Field,
}

#[derive(Debug, PartialEq, Eq)]
struct Item {
    /// The type that it is or belongs to. Empty for the functions and constants of a module.
    owner: String,
    name: String,
    kind: Kind,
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

/// The items that a file declares with a plain `pub`. The lint `unreachable_pub` makes sure that other crates can reach them.
fn public_items(code: &str) -> Vec<Item> {
    let tokens = tokens(code);
    let mut items = Vec::new();
    let mut owner = "";
    let mut depth = 0;
    // The depth of the braces around the owner's declaration.
    let mut owner_depth = 0;
    for at in 0..tokens.len() {
        let rest = &tokens[at..];
        let begins_item = at == 0 || ["{", "}", ";", "]"].contains(&tokens[at - 1]);
        match rest {
            ["{", ..] => depth += 1,
            ["}", ..] => depth -= 1,
            ["struct", name, ..] if owner.is_empty() => (owner, owner_depth) = (name, depth),
            ["impl", header @ ..] if begins_item && owner.is_empty() => {
                (owner, owner_depth) = (implemented(header), depth)
            }
            _ => {}
        }
        if matches!(rest, ["}" | ";", ..]) && depth == owner_depth {
            owner = "";
        }
        let (name, kind) = match rest {
            ["pub", "struct" | "enum" | "trait" | "type", name, ..]
            | ["request", "!", "(", "pub", name, ..] => (*name, Kind::Type),
            ["pub", "fn", name, ..] | ["pub", "const" | "async", "fn", name, ..] => (*name, Kind::Function),
            ["pub", "const" | "static", name, ..] => (*name, Kind::Constant),
            ["pub", name, ":", ..] => (*name, Kind::Field),
            _ => continue,
        };
        if name.starts_with(char::is_alphabetic) {
            let owner = if kind == Kind::Type { name } else { owner };
            items.push(Item {
                owner: owner.to_owned(),
                name: name.to_owned(),
                kind,
            });
        }
    }
    items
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

/// The table of one folder, with a row for each type, and one for the other items of each module.
fn table(items: &[(String, Item)]) -> String {
    let mut rows = BTreeMap::<String, Vec<String>>::new();
    for (file, item) in items {
        let declaration = items
            .iter()
            .find(|(_, other)| other.kind == Kind::Type && other.name == item.owner);
        let head = match declaration {
            Some((file, _)) => format!("[`{}`](src/{file})", item.owner),
            None if item.owner.is_empty() => format!("[{file}](src/{file})"),
            None => format!("[`{}`](src/{file})", item.owner),
        };
        let members = rows.entry(head).or_default();
        match item.kind {
            Kind::Type => {}
            Kind::Function => members.push(format!("`{}()`", item.name)),
            Kind::Constant | Kind::Field => members.push(format!("`{}`", item.name)),
        }
    }
    let mut table = "| type or module | functions, constants and fields |\n|---|---|\n".to_owned();
    let mut bare = Vec::new();
    for (head, members) in rows {
        if members.is_empty() {
            bare.push(head);
        } else {
            table += &format!("| {head} | {} |\n", members.join(" "));
        }
    }
    if !bare.is_empty() {
        table += &format!("\nFurther types: {}.\n", bare.join(", "));
    }
    table
}

fn page() -> String {
    let source = root().join(SERVICE.source);
    let mut folders = BTreeMap::<String, Vec<_>>::new();
    for path in sources(&source) {
        let file = path.strip_prefix(&source).unwrap().to_str().unwrap();
        let folder = file.split(['/', '.']).next().unwrap();
        for item in public_items(&fs::read_to_string(&path).unwrap()) {
            folders
                .entry(folder.to_owned())
                .or_default()
                .push((file.to_owned(), item));
        }
    }
    let count = |kind| {
        folders
            .values()
            .flatten()
            .filter(|(_, item)| item.kind == kind)
            .count()
    };
    let [types, functions, constants, fields] =
        [Kind::Type, Kind::Function, Kind::Constant, Kind::Field].map(count);
    let mut page = format!(
        "# The service's public items\n\n<!-- Generated by `{COMMAND}`; do not edit. -->\n\n\
         The service has {} public items: {types} types, {functions} functions, {constants} constants and {fields} fields.\n\
         The variants of enums, the methods of traits and the fields of settings and of peers' requests count with their types.\n\n\
         The items are listed by [layer](README.md#layers). A front end begins with those of `service`.\n\
         [`lib.rs`](src/lib.rs) has the paths by which other crates name them.\n",
        types + functions + constants + fields
    );
    for folder in SERVICE.layers.concat() {
        if let Some(items) = folders.get(folder) {
            page += &format!("\n## `{folder}`: {} items\n\n{}", items.len(), table(items));
        }
    }
    page
}

#[test]
fn the_page_lists_the_public_items_of_the_service() {
    let page = page();
    let path = root().join(PAGE);
    if env::var_os("UPDATE").is_some() {
        fs::write(&path, &page).unwrap();
    }
    assert!(
        fs::read_to_string(path).unwrap() == page,
        "{PAGE} is out of date; run {COMMAND}"
    );
    assert!(
        !page.contains("`ShardHandle`"),
        "add a method to a type of the folder `service` instead"
    );
}

#[test]
fn the_service_gets_no_wider() {
    let files = sources(&root().join(SERVICE.source));
    let items = |file| public_items(&fs::read_to_string(file).unwrap()).len();
    let count: usize = files.iter().map(items).sum();
    assert!(
        count <= CEILING,
        "the service has {count} public items, and may have {CEILING}; let a new one replace an old one"
    );
    assert_eq!(count, CEILING, "lower the ceiling, so that the gain stays");
}

#[test]
fn no_front_end_names_the_wiring_or_the_other_front_end() {
    let files = sources(&root().join("broker/frontends"));
    assert!(!files.is_empty());
    for file in files {
        let code = fs::read_to_string(&file).unwrap();
        let tokens = tokens(&code);
        for name in [
            "ShardHandle",
            "wiring",
            "felix_broker_kafka",
            "felix_broker_native",
        ] {
            assert!(!tokens.contains(&name), "{} names {name}", file.display());
        }
    }
}

#[test]
fn only_public_items_are_found_each_with_its_type() {
    let code = "pub struct A<T> { pub a: T, pub(crate) b: u8 }
        impl<T: Into<u8>> A<T> { pub const fn c(_: impl Copy) {} fn d() {} pub async fn e() {} }
        struct F; pub const G: &str = \"pub fn h\";
        request!(pub I -> (), Request::I); request!(pub(crate) J -> (), Request::J);";
    let found = Vec::from_iter(
        public_items(code)
            .iter()
            .map(|item| format!("{}.{}", item.owner, item.name)),
    );
    assert_eq!(found, ["A.A", "A.a", "A.c", "A.e", ".G", "I.I"]);
}
