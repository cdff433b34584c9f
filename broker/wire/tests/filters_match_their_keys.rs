//! A filter matches what its keys and prefixes say, and one beyond the limits is refused with a remedy.

use bytes::{Bytes, BytesMut};
use felix_wire::{
    DecodeError, FRAME_HEAD_LEN, FilterError, Frame, FrameKind, Generation, KeyFilter, KeyPattern,
    MAX_FILTER_BYTES, MAX_FILTER_PATTERNS, MAX_REQUEST_BYTES, MAX_STREAM_NAME_BYTES, ShardId, Start,
    StreamName, Subscribe, SubscribeNamed, SubscriptionName,
};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::frames_come_back::body;

/// Few letters, so that patterns often cover each other.
fn key() -> impl Strategy<Value = Bytes> {
    vec(0..3_u8, 0..5).prop_map(Bytes::from)
}

pub(crate) fn patterns() -> impl Strategy<Value = Vec<KeyPattern>> {
    vec(
        prop_oneof![
            key().prop_map(KeyPattern::Key),
            key().prop_map(KeyPattern::Prefix)
        ],
        1..8,
    )
}

fn count_matches(patterns: &[KeyPattern], key: &Bytes) -> usize {
    let matching = patterns.iter().filter(|pattern| match pattern {
        KeyPattern::Key(bytes) => key == bytes,
        KeyPattern::Prefix(bytes) => key.starts_with(bytes),
    });
    matching.count()
}

proptest! {
    #[test]
    fn a_key_passes_if_any_pattern_matches(patterns in patterns(), keys in vec(key(), 20)) {
        let filter = KeyFilter::new(patterns.clone()).unwrap();
        prop_assert!(!filter.matches(None));
        for key in keys {
            let expected = count_matches(&patterns, &key) > 0;
            prop_assert_eq!(filter.matches(Some(&key)), expected);
            prop_assert_eq!(count_matches(filter.patterns(), &key), usize::from(expected));
        }
    }
}

fn keys(count: usize, length: usize) -> impl Iterator<Item = KeyPattern> {
    (0..count).map(move |n| KeyPattern::Key(vec![n as u8; length].into()))
}

pub(crate) fn subscribe(filter: Option<KeyFilter>) -> Subscribe {
    Subscribe {
        filter,
        ..Subscribe::new(
            StreamName::new(&"s".repeat(MAX_STREAM_NAME_BYTES)).unwrap(),
            ShardId(0),
            Start::Latest,
        )
    }
}

#[test]
fn the_largest_filter_is_a_request_that_brokers_accept() {
    let filter = KeyFilter::new(keys(MAX_FILTER_PATTERNS, MAX_FILTER_BYTES / MAX_FILTER_PATTERNS));
    let mut bytes = BytesMut::new();
    Frame::Subscribe(subscribe(Some(filter.unwrap()))).encode(&mut bytes);
    assert!(bytes.len() - FRAME_HEAD_LEN <= MAX_REQUEST_BYTES);
}

#[test]
fn filters_beyond_the_limits_are_refused() {
    assert_eq!(KeyFilter::new([]), Err(FilterError::Empty));
    assert_eq!(
        KeyFilter::new(keys(65, 1)),
        Err(FilterError::TooMany { count: 65 })
    );
    assert_eq!(
        KeyFilter::new(keys(3, 683)),
        Err(FilterError::TooLong { bytes: 2049 })
    );
}

#[test]
fn the_decoder_checks_a_filter_too() {
    let plain = Frame::Subscribe(subscribe(None));
    let decode = |filter: &[u8]| Frame::decode(FrameKind::Subscribe, [&body(&plain), filter].concat().into());
    let too_many = [&[65][..], &[0; 3 * 65]].concat();
    assert_eq!(decode(&too_many), Err(FilterError::TooMany { count: 65 }.into()));
    let too_long = [&[1, 0, 0x01, 0x08][..], &[7; 2049]].concat();
    assert_eq!(
        decode(&too_long),
        Err(FilterError::TooLong { bytes: 2049 }.into())
    );
    assert_eq!(
        decode(&[1, 2, 0, 0]),
        Err(DecodeError::Value { field: "filter kind" })
    );
    assert_eq!(
        decode(&[&[0; 70][..], b"a later field"].concat()),
        Ok(plain.clone())
    );
}

#[test]
fn a_named_subscription_with_a_filter_is_refused() {
    let named = Frame::SubscribeNamed(SubscribeNamed {
        name: SubscriptionName::new("billing").unwrap(),
        generation: Generation::NEW,
        committed: None,
        subscribe: subscribe(KeyFilter::new(keys(1, 1)).ok()),
    });
    assert_eq!(
        Frame::decode(named.kind(), body(&named)),
        Err(FilterError::NotAllowed.into())
    );
}
