//! The commands and flags of `access`.

use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand, builder::PossibleValue};
use felix_admin::{Mode, Right, Rule};
use serde::{Deserialize, Serialize};

use super::{values, words::one_of};

#[derive(Debug, Deserialize, Serialize, Subcommand)]
#[serde(deny_unknown_fields)]
pub(crate) enum Access {
    /// Show the type of authentication and the rules. With --json, print the file that `set` reads
    #[command(aliases = ["list", "ls"])]
    Show {
        /// Show only the rules that apply to this stream
        #[arg(value_parser = values::stream)]
        stream: Option<String>,
    },
    /// Give rights to a user, a group or a service account
    #[command(alias = "add")]
    Grant(Rights),
    /// Take rights away. This fails if no such rule exists
    #[command(aliases = ["remove", "rm"])]
    Revoke(Rights),
    /// Set the authentication, and the rules of the streams that a file names
    #[command(group = ArgGroup::new("source").required(true).args(["file", "mode"]))]
    Set {
        /// JSON with `spec`, `streams` or both. Write - for standard input
        file: Option<PathBuf>,
        /// Change only the type of authentication, and read no file. The type none deletes all rules and users
        #[arg(long = "type", value_name = "TYPE", value_parser = one_of::<Mode>([
            PossibleValue::new("none"),
            PossibleValue::new("audit"),
            PossibleValue::new("token"),
        ]))]
        mode: Option<Mode>,
        /// Do not ask for confirmation before users, issuers or rules for all streams are deleted
        #[arg(long, short)]
        yes: bool,
    },
}

impl Access {
    pub(crate) const fn is_change(&self) -> bool {
        !matches!(self, Self::Show { .. })
    }
}

#[derive(Args, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
#[command(group = ArgGroup::new("where").required(true), group = ArgGroup::new("who").required(true))]
pub(crate) struct Rights {
    /// Name of the stream
    #[arg(group = "where", value_parser = values::stream)]
    pub(crate) stream: Option<String>,
    /// Change the rules for all streams
    #[arg(long, group = "where")]
    all_streams: bool,
    /// Change the rules for all streams whose names begin with this
    #[arg(long, group = "where")]
    prefix: Option<String>,
    /// A user, such as company:ann or password:ann
    #[arg(long, group = "who", value_name = "ISSUER:USER")]
    user: Option<String>,
    /// A group of users, such as company:platform
    #[arg(long, group = "who", value_name = "ISSUER:GROUP")]
    group: Option<String>,
    /// A service account of Kubernetes, such as shop/checkout
    // The plugin has a --service-account of its own.
    #[arg(long, group = "who", value_name = "NAMESPACE/NAME")]
    account: Option<String>,
    /// The rights, with commas between them. `read` allows no group and no named subscription
    #[arg(long, required = true, value_name = "RIGHTS", value_delimiter = ',', value_parser = one_of::<Right>([
        PossibleValue::new("publish").aliases(["write", "produce"]),
        PossibleValue::new("read"),
        PossibleValue::new("subscribe").alias("consume"),
        PossibleValue::new("manage"),
    ]))]
    may: Vec<Right>,
    /// Limit `subscribe` to these groups and named subscriptions, such as payers,billing-*
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    consumer_groups: Option<Vec<String>>,
}

impl Rights {
    pub(crate) fn rule(&self) -> Rule {
        Rule {
            service_account: self.account.clone(),
            user: self.user.clone(),
            group: self.group.clone(),
            may: self.may.clone(),
            prefix: self.prefix.clone(),
            consumer_groups: self.consumer_groups.clone(),
        }
    }
}
