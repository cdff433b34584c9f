//! Makes dense batches of the last records of a batch. A deletion may end within a batch, and the log of a stream that is not compacted
//! has only dense ones.

use bytes::BytesMut;
use felix_kafka_protocol::unpack_any;
use felix_wire::{Batch, BatchBuilder, IncomingBatch, MAX_BATCH_BYTES, Offset, Origin, Record, Stamp};

/// The records of `batch` from the offset `from` on, plain and with its stamp. `None` if one of them is malformed.
pub(crate) fn dense_from(batch: &Batch, from: Offset) -> Option<Vec<Batch>> {
    let base = batch.base_offset();
    let plain = unpack_any(batch).ok()?;
    let records: Result<Vec<_>, _> = plain.records().collect();
    let records = records.ok()?.into_iter();
    let mut records = records.filter(|record| record.offset(base) >= from).peekable();
    let mut batches = Vec::new();
    while let Some(base_offset) = records.peek().map(|first| first.offset(base)) {
        let mut builder = BatchBuilder::new(BytesMut::new(), MAX_BATCH_BYTES);
        while let Some(record) = records.peek()
            && record.offset(base) == base_offset.plus(builder.records().into())
            && push(&mut builder, record)
        {
            records.next();
        }
        let sealed = builder.seal(Origin::default())?;
        let dense = IncomingBatch::trust(BytesMut::from(&sealed.batch()[..])).ok()?;
        batches.push(dense.stamp(&Stamp {
            base_offset,
            ..batch.stamp()
        }));
    }
    Some(batches)
}

/// Returns false if the batch does not take the record.
fn push(builder: &mut BatchBuilder, record: &Record<'_>) -> bool {
    let pushed = match record.key {
        Some(key) if record.deletes => builder.push_deletion(record.timestamp, key, record.headers),
        key => builder.push(record.timestamp, key, record.headers, record.value),
    };
    pushed.is_ok()
}

#[cfg(test)]
mod tests {
    use felix_wire::{Header, Nanos, Packing, repack};

    use super::*;

    fn describe(batches: &[Batch]) -> Vec<String> {
        let mut all = Vec::new();
        for batch in batches {
            for record in batch.try_records().unwrap().map(Result::unwrap) {
                let offset = record.offset(batch.base_offset());
                let fields = (
                    record.timestamp,
                    record.key,
                    record.headers.encoded(),
                    record.value,
                    record.deletes,
                );
                all.push(format!("{offset} {:?} {fields:?}", batch.append_time()));
            }
        }
        all
    }

    #[test]
    fn the_last_records_stay_as_they_were_and_a_broker_accepts_them() {
        let mut builder = BatchBuilder::new(BytesMut::new(), MAX_BATCH_BYTES);
        let headers = [Header {
            name: "from",
            value: b"test",
        }];
        // The last two times are too far apart for one batch that begins with either.
        for time in [1 << 63, 7, 5, u64::MAX] {
            builder
                .push(Nanos(time), None, headers.into_iter(), b"value")
                .unwrap();
        }
        builder
            .push_deletion(Nanos(u64::MAX), b"key", [].into_iter())
            .unwrap();
        let sealed = builder.seal(Origin::default()).unwrap();
        let whole = IncomingBatch::trust(sealed.batch()[..].into())
            .unwrap()
            .stamp(&Stamp {
                base_offset: Offset(10),
                append_time: Nanos(99),
                ..Stamp::default()
            });
        let expected = describe(std::slice::from_ref(&whole));
        for skipped in 0..=5 {
            let from = Offset(10).plus(skipped as u64);
            let plain = whole.to_plain().unwrap();
            let sparse = repack(&plain, from..Offset(15), Packing::Trimmed).filter_map(|piece| piece.batch);
            let of_sparse = Vec::from_iter(sparse.flat_map(|batch| dense_from(&batch, from).unwrap()));
            for batches in [dense_from(&whole, from).unwrap(), of_sparse] {
                assert_eq!(describe(&batches), expected[skipped..]);
                for batch in batches {
                    IncomingBatch::check(batch.into_bytes().into(), MAX_BATCH_BYTES).unwrap();
                }
            }
        }
    }
}
