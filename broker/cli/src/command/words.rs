//! Parses a flag whose value is one of the words that the admin API has for an enum.

use std::{ffi::OsStr, marker::PhantomData};

use clap::{
    Arg, Command,
    builder::{PossibleValue, PossibleValuesParser, TypedValueParser},
};
use serde::de::DeserializeOwned;

/// A parser for these words and their aliases. It ignores spaces around a word.
pub(super) fn one_of<T>(words: impl IntoIterator<Item: Into<PossibleValue>>) -> OneOf<T> {
    OneOf {
        words: words.into_iter().map(Into::into).collect(),
        value: PhantomData,
    }
}

#[derive(Clone)]
pub(super) struct OneOf<T> {
    words: Vec<PossibleValue>,
    value: PhantomData<T>,
}

impl<T: Clone + DeserializeOwned + Send + Sync + 'static> TypedValueParser for OneOf<T> {
    type Value = T;

    fn parse_ref(&self, command: &Command, flag: Option<&Arg>, typed: &OsStr) -> Result<T, clap::Error> {
        let typed = typed.to_string_lossy();
        let typed = typed.trim();
        let found = self.words.iter().find(|word| word.matches(typed, true));
        let name = found.map_or(typed, PossibleValue::get_name);
        // clap's own parser writes the error that lists the words.
        PossibleValuesParser::new(self.words.clone())
            .try_map(|name| serde_json::from_value(name.into()))
            .parse_ref(command, flag, OsStr::new(name))
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        Some(Box::new(self.words.iter().cloned()))
    }
}
