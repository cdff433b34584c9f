//! `felix groups redrive`: runs a [`Redrive`], and prints what it has done and left.

use felix_redrive::{Counts, Error, Note, Redrive};
use serde_json::json;

use crate::{
    command::{self, Options},
    connection::{Connection, RESPONSE_TIMEOUT},
    exit::Failure,
    output,
    stop::Stop,
    tail::format,
    waits,
};

pub(crate) async fn run(
    flags: &command::Redrive,
    connection: &Connection,
    options: Options,
    stop: &Stop,
) -> Result<(), Failure> {
    let redrive = Redrive {
        api: connection.admin(options)?,
        client: stop.guard(connection.client(options)).await?,
        stream: flags.stream.clone(),
        group: flags.name.clone(),
        dead_letters: flags.dead_letters.clone(),
        choice: flags.choice(),
        action: flags.action(),
        is_dry_run: flags.dry_run,
        timeout: options.timeout.unwrap_or(RESPONSE_TIMEOUT),
    };
    let mut counts = Counts::default();
    let running = async {
        let ended = redrive.run(&mut counts, &mut print_note).await;
        ended.map_err(|error| failure(error, &redrive))
    };
    let ended = waits::noting(Some(redrive.client.transaction_waits()), stop.guard(running)).await;
    redrive.client.abort().await;

    if ended.is_ok() || counts != Counts::default() {
        print_counts(&redrive, counts, options).await?;
    }
    ended?;
    let source = &flags.dead_letters;
    if counts.left > 0 {
        return Err(Failure::permanent(format!(
            "not all dead letters can be handed back; read them with `tail {source} --shard SHARD --from OFFSET`, publish their jobs \
             again with --republish, or give them up with --discard"
        )));
    }
    if counts.gaps > 0 {
        return Err(Failure::permanent(format!(
            "{source} has a gap that may have had dead letters of the group; if they have expired, redrive sooner, or raise its retention"
        )));
    }
    Ok(())
}

fn print_note(note: Note) {
    match note {
        Note::Gap(gap) => output::note(&format::gap(&gap)),
        Note::Text(text) => output::note(&text),
    }
}

async fn print_counts(redrive: &Redrive, counts: Counts, options: Options) -> Result<(), Failure> {
    let Redrive { stream, group, .. } = redrive;
    let mut parts = vec![format!(
        "records handed back to the group {group} of {stream}: {}",
        counts.redriven
    )];
    for (what, count) in [
        ("jobs published again", counts.republished),
        ("dead letters discarded", counts.discarded),
        ("dead letters not chosen", counts.not_chosen),
        ("dead letters left", counts.left),
    ] {
        if count > 0 {
            parts.push(format!("{what}: {count}"));
        }
    }
    let mut json = json!({
        "stream": stream,
        "name": group,
        "redriven": counts.redriven,
        "republished": counts.republished,
        "discarded": counts.discarded,
        "notChosen": counts.not_chosen,
        "left": counts.left,
        "gaps": counts.gaps,
    });
    if redrive.is_dry_run {
        json["dryRun"] = json!(true);
        parts.insert(0, "dry run, nothing was changed".to_owned());
    }
    output::result(&parts.join("; "), &json, options.json).await
}

fn failure(error: Error, redrive: &Redrive) -> Failure {
    let message = error.to_string();
    match error {
        Error::Arguments(_) => Failure::usage(message),
        Error::NotFound(_) | Error::Unsuitable(_) => Failure::permanent(message),
        Error::Busy(_) => Failure::retry(message),
        Error::Admin(error) => error.into(),
        Error::Letters(error) => Failure::from(error).in_stream(&redrive.dead_letters),
        Error::Republish(error) => Failure::from(error).in_stream(&redrive.stream),
        Error::ReadProgress(_, error) => Failure::new(error.kind().into(), message),
        Error::StoreProgress(_, error) => Failure::new(error.kind().into(), message),
    }
}
