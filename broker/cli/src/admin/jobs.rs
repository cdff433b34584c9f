//! `felix groups show`: the unfinished jobs of one group, with notes on what the list leaves out.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine};
use felix_admin::{Error, Job, JobHolder, JobList, JobQuery, JobState, paths};
use jiff::Timestamp;

use super::{get_when_served, group_stops, groups::no_such_group, no_such_stream, typed};
use crate::{
    command::{Options, ShowGroup},
    connection::Connection,
    escape,
    exit::Failure,
    json::items,
    output, table,
};

const HEADINGS: [&str; 9] = [
    "KEY",
    "SHARD",
    "OFFSET",
    "AGE",
    "STATE",
    "ATTEMPTS",
    "NEXT ATTEMPT",
    "HOLDER",
    "LAST ERROR",
];

/// A shard that is unavailable does not hide the others, but makes the command fail.
pub(crate) async fn show(
    flags: &ShowGroup,
    connection: &Connection,
    options: Options,
) -> Result<(), Failure> {
    let ShowGroup { stream, name, .. } = flags;
    let query = flags.query();
    let api = connection.admin_for_reader(options)?;
    let response = match get_when_served(&api, &paths::jobs(stream, name, &query), options).await {
        Ok(response) => response,
        Err(error) if error.is_missing() => {
            let groups = api.get::<serde_json::Value>(&paths::groups(stream)).await;
            let lacks_stream = groups.as_ref().is_err_and(Error::is_missing);
            return Err(if lacks_stream {
                no_such_stream(stream)
            } else {
                no_such_group(stream, name)
            });
        }
        Err(error) => return Err(error.into()),
    };
    let list: JobList = typed(&response)?;
    let printed = if options.json {
        let with_text = items(&response["jobs"])
            .iter()
            .zip(&list.jobs)
            .map(|(json, job)| {
                let mut json = json.clone();
                json["key"] = key(job).and_then(|key| String::from_utf8(key).ok()).into();
                escape::json_line(&json)
            });
        with_text.collect()
    } else {
        let now_ms = Timestamp::now().as_millisecond().try_into().unwrap_or(0);
        table::render(&HEADINGS, list.jobs.iter().map(|job| row(job, now_ms)))
    };
    output::write(printed).await?;
    let stops = group_stops::notes(stream, name, list.stopped.iter().copied());
    for note in omissions(&list, &query).iter().chain(&stops) {
        output::note(note);
    }
    unavailable(&list).map_or(Ok(()), |message| Err(Failure::retry(message)))
}

fn key(job: &Job) -> Option<Vec<u8>> {
    BASE64_STANDARD.decode(job.key_base64.as_ref()?).ok()
}

fn row(job: &Job, now_ms: u64) -> Vec<String> {
    let or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
    let until = |time: u64| format!("in {}", table::age(time.saturating_sub(now_ms).div_ceil(1000)));
    vec![
        or_dash(key(job).map(escape::text)),
        job.shard.to_string(),
        job.offset.to_string(),
        table::age(now_ms.saturating_sub(job.published_ms) / 1000),
        state(job),
        job.attempts.to_string(),
        or_dash(job.next_attempt_ms.map(until)),
        or_dash(job.holder.as_ref().map(holder)),
        or_dash(job.last_error.clone()),
    ]
}

fn state(job: &Job) -> String {
    match (job.state, job.behind_offset, job.behind_shard) {
        (JobState::Behind, Some(offset), _) => format!("behind {offset}"),
        (JobState::Behind, None, Some(shard)) => format!("behind shard {shard}"),
        (JobState::Waiting, ..) => "waiting".to_owned(),
        (JobState::Running, ..) => "running".to_owned(),
        (JobState::Retrying, ..) => "retrying".to_owned(),
        (JobState::Delayed, ..) => "delayed".to_owned(),
        (JobState::Behind | JobState::Unknown, ..) => "unknown".to_owned(),
    }
}

/// The address finds the worker in `felix clients`. The name is the one that tells people most.
fn holder(holder: &JobHolder) -> String {
    let name = [&holder.pod, &holder.who, &holder.agent]
        .into_iter()
        .flatten()
        .next();
    match (&holder.address, name) {
        (Some(address), Some(name)) if !name.is_empty() => format!("{address} ({name})"),
        (Some(address), _) => address.clone(),
        (None, _) => "disconnected".to_owned(),
    }
}

/// What the limit and the end of the search have left out.
fn omissions(list: &JobList, query: &JobQuery) -> Vec<String> {
    let mut notes = Vec::new();
    let is_filtered = query.key.is_some() || query.only.is_some() || query.from.is_some();
    if list.has_more && is_filtered {
        notes.push("more jobs match; raise --limit, or narrow the search".to_owned());
    } else if list.has_more {
        let more = list.unfinished.saturating_sub(list.jobs.len() as u64).max(1);
        notes.push(format!(
            "up to {more} more; raise --limit, or search with --key, --failed or --running"
        ));
    } else if list.jobs.is_empty() && is_filtered && list.cut_short.is_empty() && list.unavailable.is_empty()
    {
        notes.push("no unfinished job matches; it may be done, or be a dead letter".to_owned());
    }
    if let Some(first) = list.cut_short.first() {
        let numbers = Vec::from_iter(list.cut_short.iter().map(|part| part.shard));
        notes.push(format!(
            "the search ran out of time in {}; give the whole key with --exact, or go on with --shard {} --from {}",
            group_stops::shards(&numbers),
            first.shard,
            first.from
        ));
    }
    notes
}

fn unavailable(list: &JobList) -> Option<String> {
    let mut by_message = BTreeMap::<_, Vec<_>>::new();
    for part in &list.unavailable {
        by_message.entry(&part.message).or_default().push(part.shard);
    }
    let causes = by_message
        .iter()
        .map(|(message, numbers)| format!("{}: {message}", group_stops::shards(numbers)));
    let causes = Vec::from_iter(causes).join("; and of ");
    (!causes.is_empty()).then(|| format!("the list lacks the jobs of {causes}"))
}

#[cfg(test)]
mod tests {
    use felix_admin::CutShort;

    use super::*;

    #[test]
    fn a_search_that_was_cut_short_does_not_claim_that_nothing_matches() {
        let query = JobQuery {
            key: Some("4711".to_owned()),
            ..JobQuery::default()
        };
        let list = JobList {
            cut_short: vec![CutShort { shard: 2, from: 900 }],
            ..JobList::default()
        };
        assert_eq!(
            omissions(&list, &query),
            [
                "the search ran out of time in shard 2; give the whole key with --exact, or go on with --shard 2 --from 900"
            ]
        );
    }

    #[test]
    fn neither_key_nor_error_can_steer_the_terminal() {
        let job = Job {
            key_base64: Some(BASE64_STANDARD.encode(b"a\x1b[2J\xff")),
            last_error: Some("one\ntwo\x1b".to_owned()),
            ..Job::default()
        };
        let printed = table::render(&HEADINGS, [row(&job, 0)].into_iter());
        assert!(
            printed.contains(r"a\x1b[2J\xff") && printed.contains(r"one\ntwo\x1b"),
            "{printed}"
        );
    }
}
