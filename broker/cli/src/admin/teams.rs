//! `felix teams`: the budget of each team, and what its streams are charged.

use felix_admin::{Resources, TeamsResponse};
use serde_json::json;

use crate::{
    command::{Options, values::exact_bytes},
    connection::Connection,
    escape,
    exit::Failure,
    output, table,
};

pub(crate) async fn list(connection: &Connection, options: Options) -> Result<(), Failure> {
    let response = connection.admin(options)?.teams().await?;
    let printed = if options.json {
        json_lines(&response)
    } else {
        render(&response)
    };
    output::write(printed).await?;
    Ok(())
}

fn json_lines(response: &TeamsResponse) -> String {
    let line = |(name, charged)| {
        let budget = response.spec.teams.get(name).map(|team| team.budget);
        escape::json_line(
            &json!({ "name": name, "locked": budget.is_none(), "budget": budget, "charged": charged }),
        )
    };
    response.charged.iter().map(line).collect()
}

fn render(response: &TeamsResponse) -> String {
    let rows = response.charged.iter().map(|(name, charged)| {
        let budget = response.spec.teams.get(name).map(|team| team.budget);
        let cell = |show: fn(Resources) -> String| match budget {
            Some(budget) => format!("{} of {}", show(*charged), show(budget)),
            None => show(*charged),
        };
        let state = if budget.is_some() { "active" } else { "locked" };
        vec![
            name.clone(),
            state.to_owned(),
            cell(|all| size(all.disk_bytes)),
            cell(|all| size(all.memory_bytes)),
            cell(|all| all.shards.to_string()),
        ]
    });
    table::render(&["TEAM", "STATE", "DISK", "MEMORY", "SHARDS"], rows)
}

/// Rounded up to whole MiB.
fn size(bytes: u64) -> String {
    exact_bytes(bytes.checked_next_multiple_of(1 << 20).unwrap_or(bytes))
}
