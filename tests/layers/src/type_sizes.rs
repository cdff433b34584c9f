//! Keeps the types of consumer groups small enough that a reader can check an invariant in one file.

use std::{collections::BTreeMap, fs};

use crate::{implemented, root, sources, tokens};

const MODULE: &str = "broker/core/src/groups";
const MAX_METHODS: usize = 40;
const MAX_FIELDS: usize = 12;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Size {
    methods: usize,
    fields: usize,
}

/// Adds the fields and methods of the types in `code`. The methods of a trait belong to that trait.
fn measure(code: &str, sizes: &mut BTreeMap<String, Size>) {
    let tokens = tokens(code);
    let (mut owner, mut is_struct, mut depth) = (None, false, 0);
    for at in 0..tokens.len() {
        let begins_item = at == 0 || ["}", ";", "]"].contains(&tokens[at - 1]);
        match (depth, &tokens[at..]) {
            (0, ["struct", name, ..]) => (owner, is_struct) = (Some(*name), true),
            (0, ["impl", header @ ..]) if begins_item => {
                let header = header.split(|token| *token == "{").next().unwrap();
                (owner, is_struct) = ((!header.contains(&"for")).then(|| implemented(header)), false);
            }
            (_, ["{", ..]) => depth += 1,
            (1, ["}", ..]) | (0, [";", ..]) => (owner, depth) = (None, 0),
            (_, ["}", ..]) => depth -= 1,
            (1, [token, ..]) => {
                if let Some(owner) = owner {
                    let size = sizes.entry(owner.to_owned()).or_default();
                    size.fields += usize::from(is_struct && *token == ":");
                    size.methods += usize::from(!is_struct && *token == "fn");
                }
            }
            _ => {}
        }
    }
}

#[test]
fn no_type_of_groups_has_too_many_methods_or_fields() {
    let mut sizes = BTreeMap::new();
    let folder = root().join(MODULE);
    for file in sources(&folder).into_iter().chain([folder.with_extension("rs")]) {
        measure(&fs::read_to_string(file).unwrap(), &mut sizes);
    }
    assert!(sizes.contains_key("Ledger"));
    sizes.retain(|_, size| size.methods > MAX_METHODS || size.fields > MAX_FIELDS);
    assert!(sizes.is_empty(), "split these types: {sizes:?}");
}

#[test]
fn methods_and_fields_are_counted_for_their_type() {
    let code = "struct A<T> { a: std::A, b: T } struct B(u8); fn free(x: impl Copy) { let y: u8; }
        impl<T> A<T> { fn c(x: u8) { fn inner() {} } } impl From<u8> for A<u8> { fn from(x: u8) {} }";
    let mut sizes = BTreeMap::new();
    measure(code, &mut sizes);
    let size = Size {
        methods: 1,
        fields: 2,
    };
    assert_eq!(sizes, BTreeMap::from([("A".to_owned(), size)]));
}
