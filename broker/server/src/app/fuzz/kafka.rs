//! The fuzz targets for Kafka's protocol.

use bytes::Bytes;
use felix_kafka::{
    ApiKey, BatchLimits, Decode, Reader, RecordBatch, RequestHeader, append_batch,
    messages::{fetch, init_producer_id, list_offsets, metadata, produce, sasl},
};
use felix_wire::{IncomingBatch, Nanos, Offset, Origin, Stamp};

/// A request without its length.
pub(super) fn requests(input: &[u8]) {
    fn decode<T: Decode>(body: &mut Reader, version: i16) {
        T::decode(body, version).ok();
    }
    for mechanism in [sasl::Mechanism::Plain, sasl::Mechanism::OAuthBearer] {
        mechanism.token(input);
    }
    let mut request = Reader::new(Bytes::copy_from_slice(input));
    let Ok(header) = RequestHeader::decode(&mut request) else {
        return;
    };
    let decode: fn(&mut Reader, i16) = match header.api() {
        None | Some(ApiKey::ApiVersions) => return,
        Some(ApiKey::Produce) => decode::<produce::ProduceRequest>,
        Some(ApiKey::Fetch) => decode::<fetch::FetchRequest>,
        Some(ApiKey::ListOffsets) => decode::<list_offsets::ListOffsetsRequest>,
        Some(ApiKey::Metadata) => decode::<metadata::MetadataRequest>,
        Some(ApiKey::SaslHandshake) => decode::<sasl::SaslHandshakeRequest>,
        Some(ApiKey::InitProducerId) => decode::<init_producer_id::InitProducerIdRequest>,
        Some(ApiKey::SaslAuthenticate) => decode::<sasl::SaslAuthenticateRequest>,
    };
    decode(&mut request, header.version);
}

/// A batch from its attributes on. If it is taken, it is valid in Felix's format, and a consumer gets the same records.
pub(super) fn records(input: &[u8]) {
    let limits = BatchLimits {
        batch_bytes: 1 << 16,
        record_bytes: 1 << 12,
    };
    let convert = |bytes: &[u8], limits| {
        let converted = RecordBatch::check(bytes)
            .ok()?
            .convert(Origin::default(), limits, Nanos(0));
        Some(converted.ok()?.batch.stamp(&Stamp::default()))
    };
    let length = u32::try_from(input.len() + 9).unwrap().to_be_bytes();
    let checksum = crc32c::crc32c(input).to_be_bytes();
    let batch = [&[0; 8], &length[..], &[0, 0, 0, 0, 2], &checksum, input].concat();
    RecordBatch::check(input).ok();
    let Some(stored) = convert(&batch, limits) else {
        return;
    };
    IncomingBatch::check(stored.bytes()[..].into(), limits.record_bytes).unwrap();
    let mut fetched = Vec::new();
    assert_eq!(
        append_batch(&mut fetched, &stored, Offset::ZERO, 0),
        Ok(stored.record_count())
    );
    assert_eq!(convert(&fetched, limits), Some(stored));
}
