//! The shape that most requests and responses share: topics, each with an entry for some of its partitions.

use crate::{DecodeError, Reader, Writer};

/// A topic in a request or a response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Topic<P> {
    /// Its name.
    pub name: String,
    /// The entries of its partitions.
    pub partitions: Vec<P>,
}

impl<P> Topic<P> {
    /// Reads an array of topics, whose partitions are structures.
    pub fn decode_all(
        body: &mut Reader,
        mut partition: impl FnMut(&mut Reader) -> Result<P, DecodeError>,
    ) -> Result<Vec<Self>, DecodeError> {
        body.structs("topics", |body| {
            Ok(Self {
                name: body.string("topic")?,
                partitions: body.structs("partitions", &mut partition)?,
            })
        })
    }

    /// Writes an array of topics.
    pub fn encode_all(topics: &[Self], out: &mut Writer, mut partition: impl FnMut(&mut Writer, &P)) {
        out.structs(topics, |out, topic| {
            out.string(&topic.name);
            out.structs(&topic.partitions, &mut partition);
        });
    }

    /// The same topic with other entries.
    pub fn map<Q>(self, partition: impl FnMut(P) -> Q) -> Topic<Q> {
        Topic {
            name: self.name,
            partitions: self.partitions.into_iter().map(partition).collect(),
        }
    }
}
