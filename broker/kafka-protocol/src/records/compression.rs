//! Decompresses the records of a batch up to a limit, and says whether every consumer would get the same bytes from the payload.

mod lz4;

use std::{
    borrow::Cow,
    io::{self, Read},
    sync::Mutex,
};

use zstd_safe::{DCtx, InBuffer, OutBuffer};

/// The numbers of Kafka's codecs.
pub(super) const NONE: u8 = 0;
const GZIP: u8 = 1;
const SNAPPY: u8 = 2;
const LZ4: u8 = 3;
pub(super) const ZSTD: u8 = 4;

/// Java's clients put this before their blocks of snappy, and then two versions. Others send one block alone.
const XERIAL_MAGIC: &[u8] = b"\x82SNAPPY\0";
/// Python's clients recognize the framing only with these versions.
const XERIAL_VERSIONS: &[u8] = b"\0\0\0\x01\0\0\0\x01";

/// The idle contexts of zstd take at most this much together. One with the window of Java's producers has about 2.5 MiB.
const MAX_IDLE_CONTEXT_BYTES: usize = 8 << 20;

/// A new context asks the processor for its features, which in a virtual machine takes longer than a small batch.
static IDLE_CONTEXTS: Mutex<Vec<DCtx<'static>>> = Mutex::new(Vec::new());

/// The records of a batch, in Kafka's format.
pub(super) struct Decompressed<'a> {
    pub(super) records: Cow<'a, [u8]>,
    /// The payload was checked to its last byte, and has a form that all consumers read.
    pub(super) is_regular: bool,
}

/// Why a payload has no records.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("compression {0} is unknown; use gzip, snappy, lz4 or zstd")]
    UnknownCodec(u8),
    #[error("the records are larger than their limit")]
    TooLarge,
    #[error("the batch cannot be decompressed: {0}")]
    Damaged(#[from] io::Error),
}

/// The work ends soon after `limit` bytes. Bytes after the first frame are not read.
pub(super) fn decompress(codec: u8, payload: &[u8], limit: usize) -> Result<Decompressed<'_>, Failure> {
    let mut out = Vec::new();
    let is_regular = match codec {
        NONE => {
            return Ok(Decompressed {
                records: Cow::Borrowed(payload),
                is_regular: true,
            });
        }
        GZIP => gzip(payload, limit, &mut out)?,
        SNAPPY => snappy(payload, limit, &mut out)?,
        LZ4 => lz4::decompress(payload, limit, &mut out)?,
        ZSTD => zstd(payload, limit, &mut out)?,
        _ => return Err(Failure::UnknownCodec(codec)),
    };
    Ok(Decompressed {
        records: Cow::Owned(out),
        is_regular,
    })
}

/// The value of [`Decompressed::is_regular`].
type IsRegular = Result<bool, Failure>;

fn gzip(mut payload: &[u8], limit: usize, out: &mut Vec<u8>) -> IsRegular {
    let decoder = flate2::bufread::GzDecoder::new(&mut payload);
    if decoder.take(limit as u64 + 1).read_to_end(out)? > limit {
        return Err(Failure::TooLarge);
    }
    Ok(payload.is_empty())
}

fn snappy(payload: &[u8], limit: usize, out: &mut Vec<u8>) -> IsRegular {
    let Some(mut rest) = payload.strip_prefix(XERIAL_MAGIC) else {
        return snappy_block(payload, limit, out);
    };
    let mut is_regular = take(&mut rest, XERIAL_VERSIONS.len())? == XERIAL_VERSIONS;
    while !rest.is_empty() {
        let mut length = [0; 4];
        rest.read_exact(&mut length)?;
        let block = take(&mut rest, u32::from_be_bytes(length) as usize)?;
        is_regular &= snappy_block(block, limit, out)?;
    }
    Ok(is_regular)
}

fn take<'a>(rest: &mut &'a [u8], length: usize) -> io::Result<&'a [u8]> {
    rest.split_off(..length)
        .ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
}

/// A consumer may take an empty block for the end.
fn snappy_block(block: &[u8], limit: usize, out: &mut Vec<u8>) -> IsRegular {
    let start = out.len();
    let length = snap::raw::decompress_len(block).map_err(io::Error::from)?;
    if length > limit - start {
        return Err(Failure::TooLarge);
    }
    out.resize(start + length, 0);
    snap::raw::Decoder::new()
        .decompress(block, &mut out[start..])
        .map_err(io::Error::from)?;
    Ok(length > 0)
}

/// Decodes as a stream, like Java's consumers. In one pass the library would not hold a frame to its window and to the size of a block.
/// It refuses a window above 128 MiB, and touches only as much of it as the records fill.
fn zstd(payload: &[u8], limit: usize, out: &mut Vec<u8>) -> IsRegular {
    let idle = IDLE_CONTEXTS.lock().ok().and_then(|mut idle| idle.pop());
    let mut context = idle.unwrap_or_else(DCtx::create);
    let mut input = InBuffer::around(payload);
    let mut decode_into = |out: &mut Vec<u8>| {
        context
            .decompress_stream(&mut OutBuffer::around(out), &mut input)
            .map(|expected_bytes| expected_bytes == 0)
            .map_err(|code| io::Error::other(zstd_safe::get_error_name(code)))
    };
    // The library chooses one pass if its first call has room for all records.
    let mut has_ended = decode_into(&mut Vec::new())?;
    if !has_ended {
        // Java's frames state no size.
        let stated = zstd_safe::get_frame_content_size(payload).ok().flatten();
        out.reserve_exact(stated.unwrap_or(u64::MAX).min(limit as u64 + 1) as usize);
        has_ended = decode_into(out)?;
    }
    if out.len() > limit {
        return Err(Failure::TooLarge);
    }
    if !has_ended {
        return Err(Failure::Damaged(io::ErrorKind::UnexpectedEof.into()));
    }
    keep(context);
    Ok(input.pos() == payload.len())
}

fn keep(context: DCtx<'static>) {
    if let Ok(mut idle) = IDLE_CONTEXTS.lock()
        && idle.iter().map(DCtx::sizeof).sum::<usize>() + context.sizeof() <= MAX_IDLE_CONTEXT_BYTES
    {
        idle.push(context);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_idle_contexts_of_all_threads_share_one_limit() {
        for _ in 0..2 * MAX_IDLE_CONTEXT_BYTES / DCtx::create().sizeof() {
            keep(DCtx::create());
        }
        let bytes: usize = IDLE_CONTEXTS.lock().unwrap().iter().map(DCtx::sizeof).sum();
        assert!((1..=MAX_IDLE_CONTEXT_BYTES).contains(&bytes), "{bytes}");
    }
}
