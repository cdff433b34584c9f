//! The primitive types of Kafka's protocol.

mod reader;
mod writer;

pub use reader::{DecodeError, MAX_ELEMENTS, Reader};
pub use writer::Writer;

/// The body of a request.
pub trait Decode: Sized {
    /// Reads a body of `version`, which is one of the advertised ones. The last fields may stay unread.
    fn decode(body: &mut Reader, version: i16) -> Result<Self, DecodeError>;
}

/// The body of a response.
pub trait Encode {
    /// Writes the body in the version of its request, without the tagged fields at its end.
    fn encode(&self, out: &mut Writer, version: i16);
}
