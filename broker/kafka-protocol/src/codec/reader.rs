//! Reads the fields of a request. Nothing here panics on foreign bytes or allocates from a count.

use bytes::{Buf, Bytes};

/// The most elements of all arrays of one request. An element may take two bytes in a request, and far more in memory.
pub const MAX_ELEMENTS: usize = 16_384;
/// The memory of an element, of the broker's work on it, and of its part of the response.
const ELEMENT_BYTES: usize = 256;

/// Why a request cannot be read. Kafka's protocol has no answer for this, so the connection is closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The request is shorter than its fields say.
    #[error("the request ends inside `{0}`")]
    Truncated(&'static str),
    /// A length is negative where null is not allowed.
    #[error("`{0}` must not be null")]
    Null(&'static str),
    /// A string is not UTF-8.
    #[error("`{0}` is not UTF-8")]
    NotUtf8(&'static str),
    /// A varint has more than 31 bits, or the length of a string more than 15.
    #[error("the length of `{0}` is too large")]
    TooLong(&'static str),
    /// The arrays exceed [`MAX_ELEMENTS`].
    #[error("with `{0}`, the request has more than {MAX_ELEMENTS} array elements; send smaller requests")]
    TooManyElements(&'static str),
}

/// Takes fields from the front of a request. Each method gets the field's name, for the error.
#[derive(Debug, Clone, Default)]
pub struct Reader {
    rest: Bytes,
    elements: usize,
    string_bytes: usize,
    is_flexible: bool,
}

macro_rules! numbers {
    ($($type:ident),+) => {
        $(/// A big-endian number.
        pub fn $type(&mut self, field: &'static str) -> Result<$type, DecodeError> {
            let (bytes, _) = self.rest.split_first_chunk().ok_or(DecodeError::Truncated(field))?;
            let number = $type::from_be_bytes(*bytes);
            self.rest.advance(size_of::<$type>());
            Ok(number)
        })+
    };
}

impl Reader {
    /// Reads `request`, which comes without its length.
    pub fn new(request: Bytes) -> Self {
        Self {
            rest: request,
            elements: 0,
            string_bytes: 0,
            is_flexible: false,
        }
    }

    numbers!(i8, i16, i32, i64, i128);

    /// Reads the rest as a flexible version, in which strings and arrays have varints as lengths, and structures end with tagged fields.
    pub fn begin_flexible(&mut self) {
        self.is_flexible = true;
    }

    /// Skips the tagged fields at the end of a structure, if the version is flexible.
    pub fn skip_tagged_fields(&mut self) -> Result<(), DecodeError> {
        if !self.is_flexible {
            return Ok(());
        }
        let count = self.varint("tagged_fields")?;
        // They take no memory, but millions of them would take time.
        self.count_elements("tagged_fields", count.unsigned_abs() as usize)?;
        for _ in 0..count {
            self.varint("tag")?;
            let length = self.varint("tagged_field")?;
            self.take("tagged_field", length)?;
        }
        Ok(())
    }

    /// A byte; all but 0 is true.
    pub fn bool(&mut self, field: &'static str) -> Result<bool, DecodeError> {
        Ok(self.i8(field)? != 0)
    }

    /// A string.
    pub fn string(&mut self, field: &'static str) -> Result<String, DecodeError> {
        self.nullable_string(field)?.ok_or(DecodeError::Null(field))
    }

    /// A string, or `None` for a negative length.
    pub fn nullable_string(&mut self, field: &'static str) -> Result<Option<String>, DecodeError> {
        let length = if self.is_flexible {
            self.varint(field)? - 1
        } else {
            self.i16(field)?.into()
        };
        if length > i16::MAX.into() {
            return Err(DecodeError::TooLong(field));
        }
        let Some(bytes) = self.take(field, length)? else {
            return Ok(None);
        };
        let text = str::from_utf8(&bytes).map_err(|_| DecodeError::NotUtf8(field))?;
        self.string_bytes += text.len();
        Ok(Some(text.to_owned()))
    }

    /// Bytes, after their length. They share the request's memory, so copy what outlives the request.
    pub fn bytes(&mut self, field: &'static str) -> Result<Bytes, DecodeError> {
        self.nullable_bytes(field)?.ok_or(DecodeError::Null(field))
    }

    /// Bytes, or `None` for a negative length.
    pub fn nullable_bytes(&mut self, field: &'static str) -> Result<Option<Bytes>, DecodeError> {
        let length = self.count(field)?;
        self.take(field, length)
    }

    /// An array of structures, whose fields `fields` reads.
    pub fn structs<T>(
        &mut self,
        field: &'static str,
        fields: impl FnMut(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        self.nullable_structs(field, fields)?
            .ok_or(DecodeError::Null(field))
    }

    /// An array of structures, or `None` for a negative count.
    pub fn nullable_structs<T>(
        &mut self,
        field: &'static str,
        mut fields: impl FnMut(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Option<Vec<T>>, DecodeError> {
        self.nullable_array(field, |body| {
            let element = fields(body)?;
            body.skip_tagged_fields()?;
            Ok(element)
        })
    }

    /// An array whose elements have no tagged fields, such as numbers and strings.
    pub fn array<T>(
        &mut self,
        field: &'static str,
        element: impl FnMut(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        self.nullable_array(field, element)?
            .ok_or(DecodeError::Null(field))
    }

    /// An array, or `None` for a negative count.
    pub fn nullable_array<T>(
        &mut self,
        field: &'static str,
        mut element: impl FnMut(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Option<Vec<T>>, DecodeError> {
        let Ok(count) = usize::try_from(self.count(field)?) else {
            return Ok(None);
        };
        if count > self.rest.len() {
            return Err(DecodeError::Truncated(field));
        }
        self.count_elements(field, count)?;
        let mut elements = Vec::with_capacity(count);
        for _ in 0..count {
            elements.push(element(self)?);
        }
        Ok(Some(elements))
    }

    /// The count that precedes an array's elements; negative for null.
    pub fn count(&mut self, field: &'static str) -> Result<i32, DecodeError> {
        if self.is_flexible {
            Ok(self.varint(field)? - 1)
        } else {
            self.i32(field)
        }
    }

    /// The bytes that were not read.
    pub fn into_rest(self) -> Bytes {
        self.rest
    }

    /// About how much memory the fields that were read take, with their part of the response. It leaves out [`Self::bytes`].
    pub fn memory_bytes(&self) -> usize {
        self.elements * ELEMENT_BYTES + 2 * self.string_bytes
    }

    fn count_elements(&mut self, field: &'static str, count: usize) -> Result<(), DecodeError> {
        if count > MAX_ELEMENTS - self.elements {
            return Err(DecodeError::TooManyElements(field));
        }
        self.elements += count;
        Ok(())
    }

    /// An unsigned varint.
    fn varint(&mut self, field: &'static str) -> Result<i32, DecodeError> {
        let mut number = 0_i64;
        for shift in [0, 7, 14, 21, 28] {
            let byte = self.i8(field)?;
            number |= i64::from(byte & 0x7f) << shift;
            if byte >= 0 {
                return i32::try_from(number).map_err(|_| DecodeError::TooLong(field));
            }
        }
        Err(DecodeError::TooLong(field))
    }

    fn take(&mut self, field: &'static str, length: i32) -> Result<Option<Bytes>, DecodeError> {
        match usize::try_from(length) {
            Err(_) => Ok(None),
            Ok(length) if length > self.rest.len() => Err(DecodeError::Truncated(field)),
            Ok(length) => Ok(Some(self.rest.split_to(length))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbers(count: i32, present: usize) -> Vec<u8> {
        [&count.to_be_bytes()[..], &vec![7; present]].concat()
    }

    #[test]
    fn a_count_beyond_the_request_is_refused() {
        let mut reader = Reader::new(numbers(i32::MAX, 3).into());
        assert_eq!(reader.array("a", |r| r.i8("b")), Err(DecodeError::Truncated("a")));
    }

    #[test]
    fn a_flexible_version_has_varints_and_skips_unknown_tags() {
        let flexible = |bytes: Vec<u8>| {
            let mut reader = Reader::new(bytes.into());
            reader.begin_flexible();
            reader
        };
        let mut reader = flexible([&[1, 9, 2, 7, 7, 0, 0x81, 1][..], &[b'x'; 128]].concat());
        reader.skip_tagged_fields().unwrap();
        assert_eq!(reader.nullable_string("a"), Ok(None));
        assert_eq!(reader.string("b"), Ok("x".repeat(128)));
        for too_long in [
            vec![0xff; 6],
            vec![0xff, 0xff, 0xff, 0xff, 8],
            vec![0x81, 0x80, 2],
        ] {
            assert_eq!(flexible(too_long).string("c"), Err(DecodeError::TooLong("c")));
        }
        let many_tags = flexible(vec![0x81, 0x80, 1]).skip_tagged_fields();
        assert_eq!(many_tags, Err(DecodeError::TooManyElements("tagged_fields")));
    }

    #[test]
    fn all_arrays_of_a_request_share_one_limit() {
        let most = numbers(MAX_ELEMENTS.try_into().unwrap(), MAX_ELEMENTS);
        let mut reader = Reader::new([most, numbers(1, 1)].concat().into());
        assert_eq!(reader.array("a", |r| r.i8("b")).unwrap().len(), MAX_ELEMENTS);
        assert_eq!(
            reader.array("c", |r| r.i8("d")),
            Err(DecodeError::TooManyElements("c"))
        );
    }
}
