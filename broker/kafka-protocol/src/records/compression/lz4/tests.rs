//! The reader agrees with lz4_flex's encoder, and with its reader, which release 0.4.0 has used.

use std::io::{Read, Write};

use lz4_flex::frame::{BlockMode, BlockSize, FrameDecoder, FrameEncoder, FrameInfo};
use proptest::{collection::vec, prelude::*, sample::Index};

use super::{Failure, LEGACY_MAGIC, decompress};

const LIMIT: usize = 1 << 20;

/// The plain bytes, and whether the frame is regular.
fn read(frame: &[u8], limit: usize) -> Result<(Vec<u8>, bool), Failure> {
    let mut out = Vec::new();
    let is_regular = decompress(frame, limit, &mut out)?;
    Ok((out, is_regular))
}

fn read_as_released(frame: &[u8]) -> Option<Vec<u8>> {
    let mut out = Vec::new();
    let mut decoder = FrameDecoder::new(frame).take(LIMIT as u64);
    decoder.read_to_end(&mut out).ok()?;
    Some(out)
}

/// Each part begins a block.
fn encode(info: FrameInfo, parts: &[Vec<u8>]) -> Vec<u8> {
    let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
    for part in parts {
        encoder.write_all(part).unwrap();
        encoder.flush().unwrap();
    }
    encoder.finish().unwrap()
}

fn with_length(block: &[u8]) -> Vec<u8> {
    [&(block.len() as u32).to_le_bytes()[..], block].concat()
}

/// A frame with this one block, which may have 64 KiB.
fn frame_of(block: &[u8]) -> Vec<u8> {
    let usual = encode(FrameInfo::new().block_size(BlockSize::Max64KB), &[vec![0]]);
    [&usual[..7], &with_length(block)[..], &[0; 4][..]].concat()
}

/// Random bytes, short matches, and long ones.
fn any_part() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        vec(any::<u8>(), 1..300),
        vec(0..3_u8, 1..300),
        (vec(any::<u8>(), 1..300), 1..300_usize).prop_map(|(bytes, times)| bytes.repeat(times)),
    ]
}

/// A frame, its plain bytes, and whether its blocks are independent.
fn any_frame() -> impl Strategy<Value = (Vec<u8>, Vec<u8>, bool)> {
    (vec(any_part(), 1..4), any::<[bool; 5]>()).prop_map(|(parts, options)| {
        let [is_independent, is_large, has_size, checks_blocks, checks_content] = options;
        let plain = parts.concat();
        let mut info = FrameInfo::new()
            .block_size(BlockSize::Max64KB)
            .content_size(has_size.then_some(plain.len() as u64))
            .block_checksums(checks_blocks)
            .content_checksum(checks_content);
        if is_large {
            info = info.block_size(BlockSize::Max256KB);
        }
        if !is_independent {
            info = info.block_mode(BlockMode::Linked);
        }
        (encode(info, &parts), plain, is_independent)
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_whole_frame_is_read_up_to_the_limit((frame, plain, is_independent) in any_frame(), cut in any::<Index>()) {
        let length = plain.len();
        prop_assert_eq!(read(&frame, length).unwrap(), (plain, is_independent));
        prop_assert!(matches!(read(&frame, length - 1), Err(Failure::TooLarge)));
        prop_assert!(matches!(read(&frame[..cut.index(frame.len())], length), Err(Failure::Damaged(_))));
    }

    #[test]
    fn a_changed_frame_is_read_as_before((frame, _, _) in any_frame(), at in any::<Index>(), bit in 0..8_u8) {
        // The second place is in the header, or just after it.
        for at in [at.index(frame.len()), at.index(frame.len().min(20))] {
            let mut changed = frame.clone();
            changed[at] ^= 1_u8 << bit;
            let before = read_as_released(&changed);
            match read(&changed, LIMIT) {
                Ok((plain, is_regular)) => prop_assert!(before.map_or(!is_regular, |before| before == plain)),
                Err(_) => prop_assert!(before.is_none()),
            }
        }
    }
}

#[test]
fn a_block_is_regular_only_if_its_end_has_the_margins_of_the_format() {
    for (matched, last_token, expected) in [
        (7_u8, 0x50_u8, true),
        (4, 0x80, true),
        (6, 0x50, false),
        (18, 0x40, false),
        (18, 0x00, false),
        (7, 0x51, false),
    ] {
        let literals = usize::from(last_token >> 4);
        let mut block = vec![0x10 | (matched - 4), b'a', 1, 0, last_token];
        block.resize(block.len() + literals, b'a');
        let plain = vec![b'a'; 1 + usize::from(matched) + literals];
        assert_eq!(
            read(&frame_of(&block), LIMIT).unwrap(),
            (plain, expected),
            "{block:?}"
        );
    }
    assert_eq!(read(&frame_of(b"\x10a"), LIMIT).unwrap(), (b"a".to_vec(), true));
}

#[test]
fn the_size_of_blocks_is_a_limit_and_takes_no_memory() {
    let frame = encode(FrameInfo::new().block_size(BlockSize::Max4MB), &[vec![0; 1000]]);
    assert!(read(&frame, LIMIT).unwrap().0.capacity() < 2000);
    let zeros = |length: usize| frame_of(&lz4_flex::block::compress(&vec![0; length]));
    assert!(read(&zeros(1 << 16), LIMIT).unwrap().1);
    assert!(matches!(
        read(&zeros((1 << 16) + 1), LIMIT),
        Err(Failure::Damaged(_))
    ));
}

#[test]
fn a_legacy_frame_is_read_and_a_skippable_one_is_refused_as_before() {
    let plain = b"two beers".repeat(50);
    let block = lz4_flex::block::compress(&plain);
    let legacy = [&LEGACY_MAGIC[..], &with_length(&block)[..]].concat();
    assert_eq!(read_as_released(&legacy).as_ref(), Some(&plain));
    assert_eq!(read(&legacy, LIMIT).unwrap(), (plain, false));
    let skippable = [&b"\x50\x2a\x4d\x18\0\0\0\0"[..], &frame_of(&block)[..]].concat();
    assert!(read_as_released(&skippable).is_none() && read(&skippable, LIMIT).is_err());
}
