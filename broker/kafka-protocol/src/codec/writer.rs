//! Writes the fields of a response.

use bytes::{BufMut, Bytes, BytesMut};

use crate::{ErrorCode, Refusal};

/// Bytes from this length on are not copied, but become a chunk of their own.
const SHARED_FROM: usize = 4096;

/// Collects a response as chunks, so that records need no second copy.
#[derive(Debug, Default)]
pub struct Writer {
    closed: Vec<Bytes>,
    open: BytesMut,
    is_flexible: bool,
}

macro_rules! numbers {
    ($($type:ident),+) => {
        $(/// A big-endian number.
        pub fn $type(&mut self, number: $type) {
            self.open.put_slice(&number.to_be_bytes());
        })+
    };
}

impl Writer {
    numbers!(i8, i16, i32, i64, i128);

    /// Writes the rest as a flexible version, in which strings and arrays have varints as lengths, and structures end with tagged fields.
    pub fn begin_flexible(&mut self) {
        self.is_flexible = true;
    }

    /// A byte that is 0 or 1.
    pub fn bool(&mut self, value: bool) {
        self.i8(value.into());
    }

    /// An error code.
    pub fn error(&mut self, error: ErrorCode) {
        self.i16(error.code());
    }

    /// The error code of an outcome; `None` for a success.
    pub fn outcome<T>(&mut self, outcome: &Result<T, ErrorCode>) {
        self.error(outcome.as_ref().err().copied().unwrap_or(ErrorCode::None));
    }

    /// The error code of an outcome, and then its message or null.
    pub fn outcome_with_message<T>(&mut self, outcome: &Result<T, Refusal>) {
        let refusal = outcome.as_ref().err();
        self.error(refusal.map_or(ErrorCode::None, |refusal| refusal.code));
        self.nullable_string(refusal.map(|refusal| &*refusal.message));
    }

    /// A `throttle_time_ms` of 0.
    pub fn no_throttle(&mut self) {
        self.i32(0);
    }

    /// A string. One of 32 KiB or more is cut at a character.
    pub fn string(&mut self, text: &str) {
        let kept = &text[..text.floor_char_boundary(i16::MAX as usize)];
        if self.is_flexible {
            self.varint(kept.len() + 1);
        } else {
            self.i16(i16::try_from(kept.len()).unwrap_or(i16::MAX));
        }
        self.open.put_slice(kept.as_bytes());
    }

    /// A string, or null.
    pub fn nullable_string(&mut self, text: Option<&str>) {
        match text {
            Some(text) => self.string(text),
            None if self.is_flexible => self.varint(0),
            None => self.i16(-1),
        }
    }

    /// Bytes, after their length.
    pub fn bytes(&mut self, bytes: &Bytes) {
        self.length(bytes.len());
        if bytes.len() < SHARED_FROM {
            self.open.put_slice(bytes);
        } else {
            self.closed.extend([self.open.split().freeze(), bytes.clone()]);
        }
    }

    /// An array of structures, whose fields `fields` writes.
    pub fn structs<I>(&mut self, elements: I, mut fields: impl FnMut(&mut Self, I::Item))
    where
        I: IntoIterator<IntoIter: ExactSizeIterator>,
    {
        self.array(elements, |out, element| {
            fields(out, element);
            out.no_tagged_fields();
        });
    }

    /// An array whose elements have no tagged fields, such as numbers and strings.
    pub fn array<I>(&mut self, elements: I, mut element: impl FnMut(&mut Self, I::Item))
    where
        I: IntoIterator<IntoIter: ExactSizeIterator>,
    {
        let elements = elements.into_iter();
        self.length(elements.len());
        elements.for_each(|each| element(self, each));
    }

    /// An array without elements.
    pub fn empty_array(&mut self) {
        self.length(0);
    }

    /// Ends a structure with an empty list of tagged fields, if the version is flexible.
    pub fn no_tagged_fields(&mut self) {
        if self.is_flexible {
            self.varint(0);
        }
    }

    /// What was written, in order.
    pub fn into_chunks(mut self) -> Vec<Bytes> {
        if !self.open.is_empty() {
            self.closed.push(self.open.freeze());
        }
        self.closed
    }

    /// What precedes bytes or the elements of an array. The memory budget keeps every length far below 2 GiB.
    pub fn length(&mut self, length: usize) {
        if self.is_flexible {
            self.varint(length + 1);
        } else {
            self.i32(i32::try_from(length).unwrap_or(i32::MAX));
        }
    }

    fn varint(&mut self, mut number: usize) {
        while number >= 0x80 {
            self.open.put_u8(number.to_le_bytes()[0] | 0x80);
            number >>= 7;
        }
        self.open.put_u8(number.to_le_bytes()[0]);
    }
}
