//! `kubectl felix start-empty`: confirms that a new cluster may serve although its recovery has found no backup.

use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};

use super::{
    cluster::Cluster,
    follow::{NOT_REPORTED, Step, follow},
    kubectl::Kubectl,
    object::{annotation, condition},
};
use crate::{command::Options, confirm, exit::Failure, json::text, output, stop::Stop};

/// Its value is the FelixCluster's uid, so that a copy in Git cannot confirm the next cluster.
const START_EMPTY: &str = "felix.dev/start-empty";
/// The command may directly follow `kubectl apply`, so the brokers may have yet to pull their image.
const DEFAULT_TIMEOUT: Duration = Duration::from_mins(5);

#[derive(Args)]
pub(super) struct StartEmpty {
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

/// What the recovery has found.
#[derive(PartialEq)]
enum Outcome {
    NoBackup { url: String },
    ConfirmedBefore,
}

impl StartEmpty {
    pub(super) async fn run(
        self,
        kubectl: &Kubectl,
        wanted: Option<&str>,
        options: Options,
        stop: &Stop,
    ) -> Result<(), Failure> {
        let cluster = Cluster::find(kubectl, wanted).await?;
        let limit = Some(options.timeout.unwrap_or(DEFAULT_TIMEOUT));
        let look = async || outcome(&cluster.read(kubectl).await?);
        let found = follow(
            limit,
            "nothing was confirmed, because the recovery has no result yet",
            &look,
        )
        .await?;
        if let Outcome::NoBackup { url } = &found {
            if !self.yes {
                let action = format!("start without any records, because {url} has no backup");
                confirm::ask_for(&action, &cluster.title(), stop).await?;
                // The answer is about this URL, and may have taken minutes.
                if look().await? != Step::Done(found) {
                    return Err(Failure::retry(
                        "nothing was confirmed, because the recovery has changed meanwhile",
                    ));
                }
            }
            cluster.annotate(kubectl, START_EMPTY, &cluster.uid).await?;
        }
        let message = follow(
            limit,
            "the empty start is confirmed, but the cluster is not open yet",
            async || Ok(completion(&cluster.read(kubectl).await?)),
        )
        .await?;
        output::result(
            &message,
            &json!({ "done": true, "message": message }),
            options.json,
        )
        .await
    }
}

/// Only a store that was read and has no backup can be confirmed. A confirmation in advance would also accept a wrong URL.
fn outcome(cluster: &Value) -> Result<Step<Outcome>, Failure> {
    let Some(url) = cluster["spec"]["recovery"]["url"].as_str() else {
        return Err(Failure::permanent(
            "the cluster has no spec.recovery, so it starts without a confirmation",
        ));
    };
    let is_confirmed = annotation(cluster, START_EMPTY) == Some(text(&cluster["metadata"]["uid"]));
    let recovered = condition(cluster, "Recovered");
    let message = text(&recovered["message"]);
    match text(&recovered["reason"]) {
        "NoBackup" => Ok(Step::Done(Outcome::NoBackup { url: url.to_owned() })),
        "Complete" if is_confirmed => Ok(Step::Done(Outcome::ConfirmedBefore)),
        "Complete" | "Skipped" => Err(Failure::permanent(format!(
            "there is nothing to confirm: {message}"
        ))),
        "Retrying" | "Failed" => Err(Failure::permanent(format!(
            "nothing was confirmed, because {url} is not known to be empty: {message}"
        ))),
        "Restoring" => Ok(Step::Waiting(format!("the recovery reads {url}"))),
        _ => {
            let why = condition(cluster, "Ready")["message"]
                .as_str()
                .unwrap_or(NOT_REPORTED);
            Ok(Step::Waiting(why.to_owned()))
        }
    }
}

fn completion(cluster: &Value) -> Step<String> {
    let recovered = condition(cluster, "Recovered");
    if recovered["status"] == "True" {
        Step::Done(text(&recovered["message"]).to_owned())
    } else {
        Step::Waiting("confirmed; waiting for the operator to open the cluster".to_owned())
    }
}
