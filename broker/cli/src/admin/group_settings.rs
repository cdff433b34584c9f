//! `felix groups create` and `update`, and the settings of a group in words.

use felix_admin::{Client, DeclaredGroup, Error, GroupSettings};
use jiff::SignedDuration;
use serde::Deserialize;
use serde_json::{Value, json};

use super::groups::{fetch, no_such_group};
use crate::{
    command::{CreateGroup, DeclareGroup, Options, UpdateGroup},
    connection::Connection,
    escape,
    exit::Failure,
    json::items,
    output,
};

const DEFAULT_BACKOFF_MS: (u32, u32) = (1000, 60_000);

/// The fields of the admin API, each with its flag.
const FLAGS: [(&str, &str); 4] = [
    ("maxAttempts", "--max-attempts"),
    ("deadLetters", "--dead-letters"),
    ("backoffFirstMs", "--backoff-first"),
    ("backoffMaxMs", "--backoff-max"),
];

pub(crate) async fn run(
    command: &DeclareGroup,
    connection: &Connection,
    options: Options,
) -> Result<(), Failure> {
    let api = connection.admin(options)?;
    match command {
        DeclareGroup::Create(flags) => create(flags, &api, options).await,
        DeclareGroup::Update(flags) => update(flags, &api, options).await,
    }
}

async fn create(flags: &CreateGroup, api: &Client, options: Options) -> Result<(), Failure> {
    let CreateGroup { stream, name, .. } = flags;
    let listed = fetch(api, stream, options).await?;
    let declared = api
        .create_group(stream, name, &flags.changes())
        .await
        .map_err(explain)?;
    if !declared.created && (flags.start.is_some() || flags.offsets.is_some()) {
        output::note("the group existed, so it has kept its position; `groups reset` moves it");
    }
    note_contradicted_members(&listed, name, &declared.settings);
    let verb = if declared.created { "created" } else { "declared" };
    report(stream, name, verb, &declared, options).await
}

async fn update(flags: &UpdateGroup, api: &Client, options: Options) -> Result<(), Failure> {
    let UpdateGroup { stream, name, .. } = flags;
    let listed = fetch(api, stream, options).await?;
    if !items(&listed["groups"])
        .iter()
        .any(|group| group["name"] == **name)
    {
        return Err(no_such_group(stream, name));
    }
    if flags.undeclare {
        api.remove_group_settings(stream, name).await.map_err(explain)?;
        let json = json!({ "stream": stream, "name": name, "declared": false });
        let line = format!("group {name} of {stream} is no longer declared, and keeps its jobs");
        return output::result(&line, &json, options.json).await;
    }
    let declared = api
        .update_group(stream, name, &flags.changes())
        .await
        .map_err(explain)?;
    note_contradicted_members(&listed, name, &declared.settings);
    report(stream, name, "updated", &declared, options).await
}

/// Running workers follow the change, so it may be hours until one that passes the former values is refused.
fn note_contradicted_members(listed: &Value, name: &str, now: &GroupSettings) {
    let group = items(&listed["groups"])
        .iter()
        .find(|group| group["name"] == name);
    if let Some(before) = group.and_then(|group| GroupSettings::deserialize(&group["settings"]).ok())
        && before.dead_letters.is_some()
        && (before.max_attempts, &before.dead_letters) != (now.max_attempts, &now.dead_letters)
    {
        output::note(&format!(
            "any worker that passes the former values ({}) is refused at its next start; take those out of the program",
            describe(&before)
        ));
    }
}

async fn report(
    stream: &str,
    name: &str,
    verb: &str,
    declared: &DeclaredGroup,
    options: Options,
) -> Result<(), Failure> {
    let DeclaredGroup { created, settings } = declared;
    let kind = if settings.ordered { "ordered" } else { "shared" };
    let line = format!("group {name} of {stream} {verb}: {kind}, {}", describe(settings));
    let json = json!({ "stream": stream, "name": name, "created": created, "settings": settings });
    output::result(&line, &json, options.json).await
}

/// Puts the flags in the place of the fields that the broker has refused.
fn explain(error: Error) -> Failure {
    if matches!(error.code(), Some("NoSuchPath" | "MethodNotAllowed")) {
        return Failure::permanent("this broker stores no settings of groups; upgrade it to 0.8.0 or later");
    }
    let is_owned = error.code() == Some("OwnedByAnother");
    let mut failure = Failure::from(error);
    if !is_owned {
        for (field, flag) in FLAGS {
            failure.message = failure.message.replace(field, flag);
        }
    }
    failure
}

/// The settings of a listed group. The text is empty if it has none.
pub(super) fn of_listed(group: &Value) -> String {
    let Ok(settings) = GroupSettings::deserialize(&group["settings"]) else {
        return String::new();
    };
    if settings.declared {
        format!("declared, {}", describe(&settings))
    } else if settings.max_attempts.is_some() || settings.dead_letters.is_some() {
        describe(&settings)
    } else {
        String::new()
    }
}

/// What becomes of a job that fails.
fn describe(settings: &GroupSettings) -> String {
    let attempts = match settings.max_attempts {
        Some(1) => "1 attempt".to_owned(),
        Some(attempts) => format!("{attempts} attempts"),
        None => "retries for ever".to_owned(),
    };
    let mut text = match &settings.dead_letters {
        Some(stream) => format!("{attempts}, dead letters in {}", escape::text(stream)),
        None if settings.max_attempts.is_some() => format!("{attempts}, then dropped"),
        None => attempts,
    };
    let (first, max) = (settings.backoff_first_ms, settings.backoff_max_ms);
    if (first, max) != DEFAULT_BACKOFF_MS {
        let delay = |ms: u32| SignedDuration::from_millis(ms.into());
        text += &format!(", backoff {:#} to {:#}", delay(first), delay(max));
    }
    text
}
