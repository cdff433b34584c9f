//! Calls the libraries of zstd and LZ4 on bytes, and refuses what they would tolerate but the format does not.

use std::cell::RefCell;

use felix_wire::{BatchError, Compression};
use zstd_safe::{CCtx, CompressionLevel, DCtx};

/// The fastest of zstd's ordinary levels. Higher ones cost publishers much more time than they save bytes.
const ZSTD_LEVEL: CompressionLevel = 1;

/// The first bytes of a zstd frame. The library would also take skippable frames.
const ZSTD_MAGIC: [u8; 4] = 0xfd2f_b528_u32.to_le_bytes();
/// The bit of a frame's descriptor which says that the window is the content, and that no window descriptor follows.
const SINGLE_SEGMENT: u8 = 1 << 5;
/// The window descriptor for 16 MiB, which holds the largest batch.
const MAX_WINDOW_DESCRIPTOR: u8 = 14 << 3;

thread_local! {
    // A new context costs about as much time as a small batch.
    static COMPRESSOR: RefCell<CCtx<'static>> = RefCell::new(CCtx::create());
    static DECOMPRESSOR: RefCell<DCtx<'static>> = RefCell::new(DCtx::create());
}

/// The compressed form of `records`. `None` if the library fails, which it does only without memory.
pub(crate) fn compress(compression: Compression, records: &[u8]) -> Option<Vec<u8>> {
    match compression {
        Compression::Zstd => {
            let mut payload = Vec::with_capacity(zstd_safe::compress_bound(records.len()));
            let written = COMPRESSOR.with_borrow_mut(|zstd| zstd.compress(&mut payload, records, ZSTD_LEVEL));
            written.is_ok().then_some(payload)
        }
        Compression::Lz4 => Some(lz4_flex::block::compress(records)),
    }
}

/// Unpacks `payload`, which has to fill `records` exactly. Both libraries use `records` as their window, and allocate none.
pub(crate) fn unpack(compression: Compression, payload: &[u8], records: &mut [u8]) -> Result<(), BatchError> {
    let written = match compression {
        Compression::Zstd if !is_one_zstd_frame(payload) => None,
        Compression::Zstd => DECOMPRESSOR.with_borrow_mut(|zstd| zstd.decompress(records, payload).ok()),
        Compression::Lz4 => lz4_flex::block::decompress_into(payload, records).ok(),
    };
    if written == Some(records.len()) {
        Ok(())
    } else {
        Err(BatchError::Payload)
    }
}

/// Whether the payload is exactly one frame. Its window is limited for the sake of other decoders, which may allocate it.
fn is_one_zstd_frame(payload: &[u8]) -> bool {
    let Some(&[descriptor, window, ..]) = payload.strip_prefix(&ZSTD_MAGIC) else {
        return false;
    };
    (descriptor & SINGLE_SEGMENT != 0 || window <= MAX_WINDOW_DESCRIPTOR)
        && zstd_safe::find_frame_compressed_size(payload) == Ok(payload.len())
}
