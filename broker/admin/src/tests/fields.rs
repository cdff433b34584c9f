//! The table of a stream's fields agrees with the spec of the admin API, with that of the catalogue, and with the Python package.
//! The operator and `felix` test their own parts against the same example.

use std::collections::BTreeSet;

use felix_fields::{Kind, STREAM_FIELDS};
use serde::{
    Deserializer,
    de::{DeserializeOwned, Error as _, Visitor, value},
    forward_to_deserialize_any,
};
use serde_json::{Value, from_value, json};

use crate::*;

/// A spec in which no field has its default.
fn example() -> Value {
    serde_json::from_str(include_str!("../../../../shared/fields/every-field.json")).unwrap()
}

fn defaults() -> [Value; 2] {
    [
        json!(StreamSpec::default()),
        json!(felix_catalogue::StreamSpec::default()),
    ]
}

/// Fails with the names of a struct's fields, which include those that the struct would not serialise.
struct FieldNames;

impl<'de> Deserializer<'de> for FieldNames {
    type Error = value::Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Self::Error> {
        panic!("the type is no struct")
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        _: V,
    ) -> Result<V::Value, Self::Error> {
        Err(value::Error::custom(fields.join(" ")))
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct newtype_struct seq tuple
        tuple_struct map enum identifier ignored_any
    }
}

fn paths_of<T: DeserializeOwned>(parent: &str) -> Vec<String> {
    let names = T::deserialize(FieldNames).err().unwrap().to_string();
    names.split(' ').map(|name| format!("{parent}.{name}")).collect()
}

#[test]
fn the_table_has_exactly_the_fields_of_both_specs() {
    let mut table = BTreeSet::new();
    for field in STREAM_FIELDS {
        let (parent, _) = field.path.rsplit_once('.').unwrap();
        table.extend([parent.to_owned(), field.path.to_owned()]);
    }
    table.remove("spec");
    let of_admin = [
        paths_of::<StreamSpec>("spec"),
        paths_of::<Compaction>("spec.compaction"),
        paths_of::<Retention>("spec.retention"),
        paths_of::<SlowSubscriber>("spec.slowSubscriber"),
    ];
    assert_eq!(BTreeSet::from_iter(of_admin.concat()), table);
    let of_catalogue = [
        paths_of::<felix_catalogue::StreamSpec>("spec"),
        paths_of::<felix_catalogue::Compaction>("spec.compaction"),
        paths_of::<felix_catalogue::RetentionSpec>("spec.retention"),
        paths_of::<felix_catalogue::SlowSubscriberSpec>("spec.slowSubscriber"),
    ];
    assert_eq!(BTreeSet::from_iter(of_catalogue.concat()), table);
}

#[test]
fn the_example_sets_every_field_and_both_specs_keep_it() {
    let example = example();
    let mut copy = json!({});
    for field in STREAM_FIELDS {
        for default in defaults() {
            assert_ne!(field.read(&example), field.read(&default), "{}", field.path);
        }
        field.write(&mut copy, field.read(&example));
    }
    assert_eq!(copy, example);
    assert_eq!(json!(from_value::<StreamSpec>(copy.clone()).unwrap()), example);
    assert_eq!(
        json!(from_value::<felix_catalogue::StreamSpec>(copy).unwrap()),
        example
    );
}

#[test]
fn the_default_of_a_word_is_that_of_both_specs() {
    for field in STREAM_FIELDS {
        if let Kind::Word { default } = field.kind {
            let mut spec = json!({});
            field.write(&mut spec, json!(default));
            let written = [
                json!(from_value::<StreamSpec>(spec.clone()).unwrap()),
                json!(from_value::<felix_catalogue::StreamSpec>(spec).unwrap()),
            ];
            assert_eq!(written, defaults(), "{}", field.path);
        }
    }
}

#[test]
fn the_python_package_has_every_field() {
    let source = include_str!("../../../python/python/felix/_streams.py");
    for field in STREAM_FIELDS {
        let path = field.path.trim_start_matches("spec.");
        assert!(source.contains(&format!("(\"{path}\"")), "{path}");
    }
}
