//! One row of the table of fields, and how it reads and writes its field in the JSON of a spec.

use serde_json::{Value, json};

use crate::STREAM_FIELDS;

/// The description of one field of a stream.
#[derive(Debug, PartialEq, Eq)]
pub struct Field {
    /// Its path in the admin API and in the catalogue, as errors name it.
    pub path: &'static str,
    /// Its path in a FelixStream.
    pub resource_path: &'static str,
    /// The kind of its values.
    pub kind: Kind,
    /// The flag of `felix streams create` that sets it.
    pub flag: Option<&'static str>,
    /// What `felix streams update` calls it while it is set. `None` if `felix` has code of its own for that, or does not show it.
    pub heading: Option<&'static str>,
    /// The streams in which it has an effect.
    pub scope: Scope,
    /// Whether it may change after the stream was created.
    pub can_change: bool,
}

/// The streams in which a field has an effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Every stream.
    All,
    /// Memory streams.
    Memory,
    /// Durable and quorum streams.
    WithLog,
    /// Compacted streams.
    Compacted,
    /// Durable streams that have a sync interval.
    PeriodicSync,
}

/// The kind of a field's values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// One of a few words.
    Word {
        /// The word that applies if the JSON leaves the field out.
        default: &'static str,
    },
    /// A whole number without a unit.
    Number,
    /// A number of bytes. A FelixStream may have a quantity such as `64Mi` instead.
    Bytes,
    /// A number of seconds. A FelixStream has an age such as `7d` instead.
    Seconds,
    /// True or false.
    Switch,
    /// An object whose presence is the setting, so its value is true or false. Its own fields have rows of their own.
    Section,
    /// A list, which is only handled as a whole.
    List,
    /// A name or a word that has no fixed default.
    Name,
}

impl Field {
    pub(crate) const fn new(path: &'static str, kind: Kind) -> Self {
        Self {
            path,
            resource_path: path,
            kind,
            flag: None,
            heading: None,
            scope: Scope::All,
            can_change: true,
        }
    }

    pub(crate) const fn in_resource(mut self, path: &'static str) -> Self {
        self.resource_path = path;
        self
    }

    pub(crate) const fn flag(mut self, flag: &'static str) -> Self {
        self.flag = Some(flag);
        self
    }

    pub(crate) const fn heading(mut self, heading: &'static str) -> Self {
        self.heading = Some(heading);
        self
    }

    pub(crate) const fn only(mut self, scope: Scope) -> Self {
        self.scope = scope;
        self
    }

    pub(crate) const fn immutable(mut self) -> Self {
        self.can_change = false;
        self
    }

    /// The field that has this [`Self::path`].
    pub fn at(path: &str) -> Option<&'static Self> {
        STREAM_FIELDS.iter().find(|field| field.path == path)
    }

    /// Whether a spec of the admin API or of the catalogue has the field.
    pub fn is_set(&self, spec: &Value) -> bool {
        !get(spec, self.path).is_null()
    }

    /// The value in a spec of the admin API or of the catalogue.
    pub fn read(&self, spec: &Value) -> Value {
        match (self.kind, get(spec, self.path)) {
            (Kind::Section, value) => json!(!value.is_null()),
            (Kind::Word { default }, Value::Null) => json!(default),
            (_, value) => value.clone(),
        }
    }

    /// Adds a value to a spec of the admin API. Null adds nothing.
    pub fn write(&self, spec: &mut Value, value: Value) {
        if self.kind != Kind::Section && !value.is_null() {
            *get_mut(spec, self.path) = value;
        } else if value == true && !self.is_set(spec) {
            *get_mut(spec, self.path) = json!({});
        }
    }

    /// The value in the spec of a FelixStream, as it is written there.
    pub fn read_resource<'a>(&self, spec: &'a Value) -> &'a Value {
        get(spec, self.resource_path)
    }

    /// Sets the value in the spec of a FelixStream.
    pub fn write_resource(&self, spec: &mut Value, value: Value) {
        *get_mut(spec, self.resource_path) = value;
    }
}

/// A path begins with `spec`, which stands for the given object.
fn get<'a>(spec: &'a Value, path: &str) -> &'a Value {
    path.split('.').skip(1).fold(spec, |object, key| &object[key])
}

fn get_mut<'a>(spec: &'a mut Value, path: &str) -> &'a mut Value {
    path.split('.').skip(1).fold(spec, |object, key| &mut object[key])
}
