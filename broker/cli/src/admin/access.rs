//! `felix access`: shows and changes the authentication and the access rules.
//!
//! A change is checked against the streams first, and is stored only if the catalogue has not changed since. So a mistyped name
//! changes nothing, also at a broker that would skip it silently.

mod document;
mod rules;
mod unique_keys;

use std::collections::BTreeMap;

use felix_admin::{Authentication, AuthenticationResponse, Client, Error, Mode, Right, Rule, Stream, paths};
use serde_json::{Value, json};

use super::{Conflicts, about, no_such_stream, stream_changes::OPERATOR_OWNER, typed};
use crate::{
    command::{Access, Options, Rights},
    confirm,
    connection::Connection,
    escape,
    exit::Failure,
    json::text,
    output,
    stop::Stop,
};
use document::Document;

/// How many users, issuers and rules a question names.
const MAX_NAMED_LOSSES: usize = 10;

/// Each command ends by printing the rules that apply. After a revocation, they show whether another rule still gives the right.
pub(crate) async fn run(
    command: &Access,
    connection: &Connection,
    options: Options,
    stop: &Stop,
) -> Result<(), Failure> {
    let api = connection.admin(options)?;
    let stream = match command {
        Access::Show { stream } => stream,
        Access::Grant(rights) => {
            change(&api, options, flag_of, |state| state.granting(rights)).await?;
            &rights.stream
        }
        Access::Revoke(rights) => {
            change(&api, options, flag_of, |state| state.revoking(rights)).await?;
            &rights.stream
        }
        Access::Set { file, mode, yes } => {
            let document = match file {
                Some(file) => Some(Document::read(file).await?),
                None => None,
            };
            let edit = |state: &State| Ok(document.clone().unwrap_or_else(|| state.with_type(*mode)));
            if !yes {
                let state = State::read(&api).await?;
                if let Some(action) = state.question(&state.complete(edit(&state)?)?) {
                    confirm::ask_for(&action, &connection.admin_address(), stop).await?;
                }
            }
            change(&api, options, |field| field, edit).await?;
            &None
        }
    };
    let state = State::read(&api).await?;
    let shown = state.render(stream.as_deref(), options)?;
    let all = state
        .streams
        .values()
        .flat_map(|stream| stream.spec.access.iter().flatten());
    for note in rules::unknown_names(all.chain(&state.spec.access), &state.spec) {
        output::note(&note);
    }
    output::write(shown).await.map(drop)
}

/// `name_of` gives a field of the request the name under which the user knows it.
async fn change(
    api: &Client,
    options: Options,
    name_of: fn(&str) -> &str,
    edit: impl Fn(&State) -> Result<Document, Failure>,
) -> Result<(), Failure> {
    let mut conflicts = Conflicts::new(options);
    loop {
        let state = State::read(api).await?;
        let request = state.complete(edit(&state)?)?;
        let Err(error) = api.put_authentication(&request).await else {
            return Ok(());
        };
        if let Error::Rejected { body, .. } = &error
            && let Some(field) = &body.field
        {
            return Err(Failure::permanent(explain(name_of(field), &body.message)));
        }
        if !conflicts.pause_after(&error).await {
            return Err(error.into());
        }
    }
}

/// The flag of `grant` that sets a field of a rule.
fn flag_of(field: &str) -> &str {
    match field.rsplit_once("].") {
        Some((_, "user")) => "--user",
        Some((_, "group")) => "--group",
        Some((_, "serviceAccount")) => "--account",
        Some((_, "prefix")) => "--prefix",
        Some((_, "consumerGroups")) => "--consumer-groups",
        Some(_) | None => field,
    }
}

/// The broker's parser counts lines in the request, which differ from those of the user's file.
fn explain(field: &str, message: &str) -> String {
    match message.split_once(": ") {
        Some((_, cause)) if field == "body" => cause.split(" at line ").next().unwrap_or(cause).to_owned(),
        Some(_) | None => about(field, message),
    }
}

/// What the brokers have.
struct State {
    catalogue_version: u64,
    spec: Authentication,
    /// The same, with the fields of newer brokers.
    spec_json: Value,
    streams: BTreeMap<String, Stream>,
}

impl State {
    async fn read(api: &Client) -> Result<Self, Failure> {
        let response: Value = api.get(paths::AUTHENTICATION).await?;
        let found: AuthenticationResponse = typed(&response)?;
        let list = api.streams().await?;
        let streams = list
            .streams
            .into_iter()
            .map(|stream| (stream.name.clone(), stream));
        Ok(Self {
            catalogue_version: found.catalogue_version.min(list.catalogue_version),
            spec: found.spec,
            spec_json: response["spec"].clone(),
            streams: streams.collect(),
        })
    }

    /// The rules of a stream, or those of the cluster.
    fn rules(&self, stream: Option<&str>) -> Result<&[Rule], Failure> {
        let Some(name) = stream else {
            return Ok(&self.spec.access);
        };
        let stream = self.streams.get(name).ok_or_else(|| no_such_stream(name))?;
        Ok(stream.spec.access.as_deref().unwrap_or_default())
    }

    fn granting(&self, rights: &Rights) -> Result<Document, Failure> {
        if rights.stream.is_some() && rights.rule().may.contains(&Right::Manage) {
            return Err(Failure::usage(
                "the right manage is not for one stream; give --prefix or --all-streams in place of its name",
            ));
        }
        let mut list = self.rules(rights.stream.as_deref())?.to_vec();
        rules::grant(&mut list, &rights.rule());
        Ok(self.replacing(rights, &list))
    }

    fn revoking(&self, rights: &Rights) -> Result<Document, Failure> {
        let mut list = self.rules(rights.stream.as_deref())?.to_vec();
        if !rules::revoke(&mut list, &rights.rule()) {
            return Err(Failure::permanent(format!(
                "the {} has no such rule, so nothing was revoked; the command `access` lists the rules",
                rules::who(&rights.rule())
            )));
        }
        Ok(self.replacing(rights, &list))
    }

    /// The change that replaces the list of rules which the flags name.
    fn replacing(&self, rights: &Rights, list: &[Rule]) -> Document {
        let mut document = Document::default();
        if let Some(name) = &rights.stream {
            document.streams.insert(name.clone(), json!(list));
        } else {
            document.spec.insert(self.spec_json.clone())["access"] = json!(list);
        }
        document
    }

    /// The change of only the type.
    fn with_type(&self, mode: Option<Mode>) -> Document {
        let mut spec = if mode == Some(Mode::None) {
            json!({})
        } else {
            self.spec_json.clone()
        };
        spec["type"] = json!(mode);
        Document {
            spec: Some(spec),
            ..Document::default()
        }
    }

    /// What the user has to confirm, if the request deletes parts of the authentication.
    fn question(&self, request: &Document) -> Option<String> {
        if request.lets_everybody_in() {
            let action = "let everybody in, and delete all rules, users and teams";
            return (self.spec.mode != Mode::None).then(|| action.to_owned());
        }
        // The broker refuses a spec that cannot be read, and names the field.
        let next: Authentication = typed(request.spec.as_ref()?).ok()?;
        let mut lost = rules::lost(&self.spec, &next);
        if lost.len() > MAX_NAMED_LOSSES {
            let others = lost.split_off(MAX_NAMED_LOSSES);
            lost.push(format!("{} more", others.len()));
        }
        let tip = if next.mode == self.spec.mode {
            ""
        } else {
            "; `access set --type` would keep them"
        };
        let lost = escape::text(lost.join(", "));
        (!lost.is_empty()).then(|| format!("delete what the file lacks ({lost}{tip})"))
    }

    /// Makes a request of a change. Refuses rules that would not take effect, or would not last.
    fn complete(&self, mut document: Document) -> Result<Document, Failure> {
        let names = document.streams.keys().map(String::as_str);
        let unknown = Vec::from_iter(names.clone().filter(|name| !self.streams.contains_key(*name)));
        if !unknown.is_empty() {
            return Err(Failure::permanent(format!(
                "nothing was changed, because there is no stream {}; correct the name, or create the stream first",
                unknown.join(" and no stream ")
            )));
        }
        let mut owners = names.filter_map(|name| self.streams[name].owner.as_ref());
        if let Some(owner) = owners.find(|owner| owner.starts_with(OPERATOR_OWNER)) {
            return Err(Failure::permanent(format!(
                "the operator would undo the change; set spec.access of {owner}"
            )));
        }
        if *document.catalogue_version.get_or_insert(self.catalogue_version) != self.catalogue_version {
            return Err(Failure::permanent(
                "the brokers have another catalogueVersion than the file; read the rules again, or leave that field out",
            ));
        }
        let spec = document.spec.get_or_insert_with(|| self.spec_json.clone());
        let has_rules = document
            .streams
            .values()
            .chain([&spec["access"]])
            .any(|list| list.get(0).is_some());
        if has_rules && document.lets_everybody_in() {
            return Err(Failure::permanent(
                "the type none lets everybody in, and keeps no rules; choose the type audit or token with `access set --type`, or leave the rules out",
            ));
        }
        Ok(document)
    }

    fn render(&self, only: Option<&str>, options: Options) -> Result<String, Failure> {
        let streams = if let Some(name) = only {
            BTreeMap::from([(name, self.rules(only)?)])
        } else {
            let all = self.streams.iter();
            all.filter_map(|(name, stream)| Some((name.as_str(), stream.spec.access.as_deref()?)))
                .collect()
        };
        if options.json {
            return Ok(escape::json_line(
                &json!({ "spec": self.spec_json, "streams": streams }),
            ));
        }
        let meaning = match self.spec.mode {
            Mode::None => " (no client needs a token)",
            Mode::Audit => " (nobody is refused yet)",
            Mode::Token | Mode::Unknown => "",
        };
        Ok(format!(
            "authentication: {}{meaning}\n{}",
            escape::text(text(&self.spec_json["type"])),
            rules::render(&self.spec.access, &streams, only)
        ))
    }
}
