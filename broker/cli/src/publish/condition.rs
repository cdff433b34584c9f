//! `felix publish --if-unchanged`: sends all records as one batch with a condition.

use std::os::unix::ffi::OsStrExt;

use felix_client::{Batch, PublishError, Publisher, PushBatchError, Record, Version};

use super::{
    given_up,
    lines::{Format, Lines},
    record_of,
    summary::Summary,
};
use crate::{command::Publish, exit::Failure, input::Input, stop::Stop};

/// Fails if nothing was sent. Otherwise `summary` has the outcome.
pub(super) async fn run(
    flags: &Publish,
    publisher: &Publisher,
    input: impl FnOnce() -> Input,
    stop: &Stop,
    summary: &mut Summary,
) -> Result<(), Failure> {
    let send = async {
        let version = flags
            .if_unchanged
            .as_deref()
            .unwrap_or_default()
            .parse::<Version>();
        let version = version.map_err(|error| Failure::usage(error.to_string()))?;
        let batch = read_batch(flags, publisher.batch(), input, stop).await?;
        let records = u64::from(batch.records());
        Ok((records, publisher.send_batch_if_unchanged(version, batch).await?))
    };
    let (records, ack) = stop.guard(send).await?;
    let outcome = tokio::select! {
        outcome = ack => outcome,
        () = given_up(stop) => Err(PublishError::OutcomeUnknown {
            reason: "interrupted before the broker answered".to_owned(),
        }),
    };
    for index in 0..records {
        let receipt = outcome.clone().map(|mut receipt| {
            receipt.offset += index;
            receipt
        });
        summary.count(index + 1, &receipt.map(Into::into));
    }
    summary.version = outcome.ok().map(|receipt| receipt.version.to_string());
    Ok(())
}

async fn read_batch(
    flags: &Publish,
    mut batch: Batch,
    input: impl FnOnce() -> Input,
    stop: &Stop,
) -> Result<Batch, Failure> {
    for value in &flags.values {
        push(flags, &mut batch, value.as_bytes())?;
    }
    if flags.values.is_empty() {
        let mut input = input();
        let mut lines = Lines::new(if flags.raw { Format::Raw } else { Format::Lines });
        while let Some(chunk) = input.next(stop).await? {
            for line in lines.push(&chunk)? {
                push(flags, &mut batch, &line)?;
            }
        }
        if let Some(rest) = lines.finish()? {
            push(flags, &mut batch, &rest)?;
        }
    }
    if batch.is_empty() {
        return Err(Failure::permanent(
            "the input is empty; give at least one record, or --delete",
        ));
    }
    Ok(batch)
}

/// With `--delete`, `item` is the key.
fn push(flags: &Publish, batch: &mut Batch, item: &[u8]) -> Result<(), Failure> {
    let mut record = if flags.delete {
        Record::deletion(item)
    } else {
        record_of(flags.key.as_deref().map(OsStrExt::as_bytes), item)
    };
    for (name, value) in &flags.headers {
        record = record.header(name, value);
    }
    if let Some(time) = flags.deliver_at {
        record = record.deliver_at(time.into());
    }
    match batch.push(&record) {
        Err(PushBatchError::Full) => Err(Failure::permanent(format!(
            "nothing was sent, because --if-unchanged needs one batch, and only the first {} records fit into it",
            batch.records()
        ))),
        pushed => pushed.map_err(|error| PublishError::from(error).into()),
    }
}
