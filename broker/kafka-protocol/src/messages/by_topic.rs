//! The shape that the messages about committed offsets and log directories share: a value for each numbered partition.

use std::collections::{BTreeMap, BTreeSet};

use super::Topic;
use crate::{DecodeError, Reader, Writer};

/// Topics, each with the numbers of some partitions and a value for each.
pub type ByTopic<T> = Vec<Topic<(i32, T)>>;

/// The same topics and partitions with other values.
pub fn map<T, U>(topics: &ByTopic<T>, mut value: impl FnMut(&str, i32, &T) -> U) -> ByTopic<U> {
    let topics = topics.iter().map(|Topic { name, partitions }| Topic {
        name: name.clone(),
        partitions: Vec::from_iter(
            partitions
                .iter()
                .map(|(index, old)| (*index, value(name, *index, old))),
        ),
    });
    topics.collect()
}

/// Collects values in which those of a topic follow each other.
pub fn collect<T>(values: impl IntoIterator<Item = (String, i32, T)>) -> ByTopic<T> {
    let mut topics = ByTopic::new();
    for (name, index, value) in values {
        match topics.last_mut().filter(|last| last.name == name) {
            Some(last) => last.partitions.push((index, value)),
            None => topics.push(Topic {
                name,
                partitions: vec![(index, value)],
            }),
        }
    }
    topics
}

/// Keeps the first mention of each partition, so that a request cannot multiply its response.
pub fn remove_repeated(topics: &mut ByTopic<()>) {
    let mut seen = BTreeMap::<&str, BTreeSet<i32>>::new();
    for Topic { name, partitions } in topics {
        let seen = seen.entry(name).or_default();
        partitions.retain(|(index, ())| seen.insert(*index));
    }
}

/// Reads topics with the bare numbers of their partitions. `None` for a null array.
pub(crate) fn decode_numbers(body: &mut Reader) -> Result<Option<ByTopic<()>>, DecodeError> {
    body.nullable_structs("topics", |body| {
        Ok(Topic {
            name: body.string("name")?,
            partitions: body.array("partitions", |body| Ok((body.i32("partition_index")?, ())))?,
        })
    })
}

/// Reads topics whose partitions are structures that begin with their number.
pub(super) fn decode<T>(
    body: &mut Reader,
    mut value: impl FnMut(&mut Reader) -> Result<T, DecodeError>,
) -> Result<ByTopic<T>, DecodeError> {
    Topic::decode_all(body, |body| Ok((body.i32("partition_index")?, value(body)?)))
}

pub(crate) fn encode<T>(out: &mut Writer, topics: &ByTopic<T>, mut value: impl FnMut(&mut Writer, &T)) {
    Topic::encode_all(topics, out, |out, (index, each)| {
        out.i32(*index);
        value(out, each);
    });
}
