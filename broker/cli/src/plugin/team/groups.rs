//! `kubectl felix groups` and `clients --lost` in a team's namespace. They print what the operator has last read from the brokers.

use jiff::Timestamp;
use serde_json::Value;

use crate::{
    admin::clients::{self, Filter},
    command::Options,
    escape,
    exit::Failure,
    json::{items, text},
    output,
    plugin::object::annotation,
    table,
};

/// The annotation with the operator's report.
const GROUPS: &str = "felix.dev/groups";
/// The annotation with the time of the report's last change.
const CHANGED_AT: &str = "felix.dev/groups-changed-at";

const COLUMNS: [(&str, &str); 8] = [
    ("STREAM", "stream"),
    ("NAME", "name"),
    ("KIND", "kind"),
    ("MEMBERS", "memberCount"),
    ("LAG", "lag"),
    ("UNACKNOWLEDGED", "unacknowledged"),
    ("HIGHEST ATTEMPT", "highestAttempt"),
    ("DELAYED", "postponed"),
];

/// `copy` is the team's ConfigMap.
fn report(copy: &Value) -> Result<Value, Failure> {
    let report = annotation(copy, GROUPS).and_then(|report| serde_json::from_str(report).ok());
    report.ok_or_else(|| {
        Failure::retry("the operator has not reported this team's groups yet; try again in a minute")
    })
}

pub(super) async fn list_losses(copy: &Value, filter: &Filter, options: Options) -> Result<(), Failure> {
    let report = report(copy)?;
    if report["losses"].is_null() {
        return Err(Failure::retry(
            "the operator has not reported who loses records, because no broker has responded, or they are older than 0.8.0; try again in a minute",
        ));
    }
    clients::print(&report, filter, options).await?;
    output::note("the operator reports the largest recent losses of a team every 30 s");
    Ok(())
}

pub(super) async fn list(copy: &Value, stream: Option<&str>, options: Options) -> Result<(), Failure> {
    let report = report(copy)?;
    output::write(render(&report, stream, options.json)).await?;
    for note in notes(&report, annotation(copy, CHANGED_AT), Timestamp::now()) {
        output::note(&note);
    }
    if report["complete"] != true {
        return Err(Failure::retry(
            "the list may lack groups, because the operator could not read those of all streams",
        ));
    }
    Ok(())
}

fn render(report: &Value, stream: Option<&str>, as_json: bool) -> String {
    let mut groups = items(&report["groups"]).to_vec();
    groups.retain(|group| stream.is_none_or(|name| group["stream"] == name));
    groups.sort_by_cached_key(|group| ["stream", "name"].map(|field| text(&group[field]).to_owned()));
    if as_json {
        return groups.iter().map(escape::json_line).collect();
    }
    let row = |group: &Value| {
        let cells = COLUMNS.map(|(_, field)| match group[field].as_u64() {
            Some(lag) if field == "lag" => table::at_most(lag),
            _ => table::cell(&group[field]),
        });
        cells.to_vec()
    };
    table::render(&COLUMNS.map(|(heading, _)| heading), groups.iter().map(row))
}

fn notes(report: &Value, changed_at: Option<&str>, now: Timestamp) -> Vec<String> {
    let mut notes = Vec::new();
    if let Some(Ok(time)) = changed_at.map(str::parse::<Timestamp>) {
        let age = table::age(now.duration_since(time).as_secs().try_into().unwrap_or(0));
        notes.push(format!(
            "the operator checks these numbers every 30 s, and last changed them {age} ago"
        ));
    }
    let listed = items(&report["groups"]).len();
    if let Some(count) = report["count"].as_u64().filter(|count| *count > listed as u64) {
        notes.push(format!(
            "the operator reports only the {listed} of the team's {count} groups that lag most"
        ));
    }
    notes
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_report_says_how_old_it_is_and_what_it_leaves_out() {
        let mut report = json!({ "count": 1, "groups": [{}] });
        let now = Timestamp::constant(7200, 0);
        let whole = notes(&report, Some("1970-01-01T00:00:00Z"), now);
        assert!(
            matches!(&whole[..], [only] if only.ends_with("2h ago")),
            "{whole:?}"
        );
        report["count"] = json!(3);
        assert!(notes(&report, None, now)[0].contains("only the 1 of the team's 3 groups"));
    }
}
