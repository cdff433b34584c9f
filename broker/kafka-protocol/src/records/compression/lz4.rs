//! Reads a frame of LZ4, and has lz4_flex decode its blocks.
//!
//! That library's own reader clears the largest block that a frame announces, which is 4 MiB from Go's clients. It also takes blocks
//! that liblz4 refuses.

use std::io;

use lz4_flex::block::{decompress_into, decompress_into_with_dict};
use twox_hash::XxHash32;

use super::{Failure, IsRegular, take};

const MAGIC: [u8; 4] = 0x184d_2204_u32.to_le_bytes();
/// A legacy frame has no descriptor and no end mark.
const LEGACY_MAGIC: [u8; 4] = 0x184c_2102_u32.to_le_bytes();
const LEGACY_BLOCK_BYTES: usize = 8 << 20;

/// The bits of the descriptor's first byte. Java's consumers refuse a frame without independent blocks.
const VERSION_1: u8 = 1 << 6;
const INDEPENDENT_BLOCKS: u8 = 1 << 5;
const BLOCK_CHECKSUMS: u8 = 1 << 4;
const CONTENT_SIZE: u8 = 1 << 3;
const CONTENT_CHECKSUM: u8 = 1 << 2;
const OPTIONS: u8 = INDEPENDENT_BLOCKS | BLOCK_CHECKSUMS | CONTENT_SIZE | CONTENT_CHECKSUM;

/// The bit of a block's length which says that the block is not compressed.
const UNCOMPRESSED: u32 = 1 << 31;
const MIN_MATCH: usize = 4;
/// A block with a match ends with at least this many literals, and its last match begins at least that far before its end.
const MIN_LAST_LITERALS: usize = 5;
const MIN_LAST_MATCH_TO_END: usize = 12;

/// Decompresses the first frame into the empty `out`.
pub(super) fn decompress(mut rest: &[u8], limit: usize, out: &mut Vec<u8>) -> IsRegular {
    let frame = Frame::read(&mut rest)?;
    let mut is_regular = frame.has(INDEPENDENT_BLOCKS) && !frame.is_legacy;
    while !(frame.is_legacy && rest.is_empty()) {
        let word = u32::from_le_bytes(take_array(&mut rest)?);
        if word == 0 {
            break;
        }
        let block = take(&mut rest, (word & !UNCOMPRESSED) as usize)?;
        if frame.has(BLOCK_CHECKSUMS) {
            check_checksum(&mut rest, block)?;
        }
        let start = out.len();
        is_regular &= frame.append_block(block, word & UNCOMPRESSED == 0, limit, out)?;
        // A consumer may take an empty block for the end.
        if out.len() == start {
            return Ok(false);
        }
    }
    if frame.content_size.is_some_and(|size| size != out.len() as u64) {
        return Err(damaged("its LZ4 frame states another size"));
    }
    if frame.has(CONTENT_CHECKSUM) {
        check_checksum(&mut rest, out)?;
    }
    Ok(is_regular && rest.is_empty())
}

/// What the header of a frame says.
struct Frame {
    flags: u8,
    max_block_bytes: usize,
    content_size: Option<u64>,
    is_legacy: bool,
}

impl Frame {
    fn read(rest: &mut &[u8]) -> Result<Self, Failure> {
        let magic: [u8; 4] = take_array(rest)?;
        if magic == LEGACY_MAGIC {
            return Ok(Self {
                flags: INDEPENDENT_BLOCKS,
                max_block_bytes: LEGACY_BLOCK_BYTES,
                content_size: None,
                is_legacy: true,
            });
        }
        if magic != MAGIC {
            return Err(damaged("it does not begin with a frame of LZ4"));
        }
        let descriptor = *rest;
        let [flags, block_size] = take_array::<2>(rest)?;
        if flags & !OPTIONS != VERSION_1 || !matches!(block_size, 0x40 | 0x50 | 0x60 | 0x70) {
            return Err(damaged(
                "its LZ4 frame needs a dictionary, or has an unknown version or option",
            ));
        }
        let mut content_size = None;
        if flags & CONTENT_SIZE != 0 {
            content_size = Some(u64::from_le_bytes(take_array(rest)?));
        }
        let descriptor = &descriptor[..descriptor.len() - rest.len()];
        let [checksum] = take_array::<1>(rest)?;
        if checksum != XxHash32::oneshot(0, descriptor).to_le_bytes()[1] {
            return Err(damaged("the checksum of its LZ4 header does not match"));
        }
        Ok(Self {
            flags,
            // From 64 KiB to 4 MiB.
            max_block_bytes: 1 << (8 + 2 * (block_size >> 4)),
            content_size,
            is_legacy: false,
        })
    }

    const fn has(&self, flag: u8) -> bool {
        self.flags & flag != 0
    }

    fn append_block(&self, block: &[u8], is_compressed: bool, limit: usize, out: &mut Vec<u8>) -> IsRegular {
        let (length, is_regular) = if is_compressed {
            measure(block).ok_or_else(|| damaged("a block of LZ4 is cut off"))?
        } else {
            (block.len(), true)
        };
        let start = out.len();
        if length > limit - start {
            return Err(Failure::TooLarge);
        }
        if length.max(block.len()) > self.max_block_bytes {
            return Err(damaged("a block of LZ4 is larger than its frame allows"));
        }
        if !is_compressed {
            out.extend_from_slice(block);
            return Ok(is_regular);
        }
        out.resize(start + length, 0);
        let (earlier, plain) = out.split_at_mut(start);
        let decoded = if self.has(INDEPENDENT_BLOCKS) {
            decompress_into(block, plain)
        } else {
            decompress_into_with_dict(block, plain, earlier)
        };
        decoded.map_err(io::Error::other)?;
        Ok(is_regular)
    }
}

/// The plain length of a compressed block, and whether it ends as the format demands. `None` if it ends within a sequence.
fn measure(block: &[u8]) -> Option<(usize, bool)> {
    let mut at = 0;
    let mut length = 0;
    let mut last_match = 0;
    loop {
        let token = *block.get(at)?;
        at += 1;
        let literals = read_length(token >> 4, block, &mut at)?;
        at += literals;
        length += literals;
        if at == block.len() {
            let has_margin = literals >= MIN_LAST_LITERALS && last_match + literals >= MIN_LAST_MATCH_TO_END;
            // Go's decoder expects a match if the last token has a length for one.
            return Some((length, token & 0xf == 0 && (last_match == 0 || has_margin)));
        }
        // The decoder checks the match's offset.
        at += size_of::<u16>();
        last_match = MIN_MATCH + read_length(token & 0xf, block, &mut at)?;
        length += last_match;
    }
}

/// A length that begins in one half of a token, and may go on at `at`.
#[inline]
fn read_length(half: u8, block: &[u8], at: &mut usize) -> Option<usize> {
    let mut length = usize::from(half);
    let mut goes_on = half == 0xf;
    while goes_on {
        let byte = *block.get(*at)?;
        *at += 1;
        length += usize::from(byte);
        goes_on = byte == u8::MAX;
    }
    Some(length)
}

fn check_checksum(rest: &mut &[u8], bytes: &[u8]) -> Result<(), Failure> {
    if u32::from_le_bytes(take_array(rest)?) != XxHash32::oneshot(0, bytes) {
        return Err(damaged("a checksum of LZ4 does not match"));
    }
    Ok(())
}

fn take_array<const N: usize>(rest: &mut &[u8]) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    bytes.copy_from_slice(take(rest, N)?);
    Ok(bytes)
}

fn damaged(reason: &'static str) -> Failure {
    Failure::Damaged(io::Error::other(reason))
}

#[cfg(test)]
mod tests;
