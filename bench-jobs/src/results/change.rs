//! A result line of the kind `change`: one figure of one case of `felix-experiments compare`. Pure.

use serde::{Deserialize, Serialize};

use super::Header;

pub(crate) const KIND: &str = "change";

/// How to read the verdicts.
pub(crate) const RULE: &str = "The ratio is the median of candidate / baseline. The intervals together have a confidence of 99 %. \
                    A verdict of better or worse needs an interval without 1, and a difference of 3 %.";

/// How a figure of the candidate differs from that of the baseline.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ChangeLine {
    #[serde(flatten)]
    pub(crate) header: Header,
    /// Version and commit of the first build.
    pub(crate) baseline: String,
    /// Version and commit of the second build.
    pub(crate) candidate: String,
    #[serde(flatten)]
    pub(crate) change: Change,
}

/// What the pairs of a case say about one figure.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Change {
    /// The name for `compare --case`.
    pub(crate) case: String,
    pub(crate) figure: Figure,
    /// The number of pairs that count.
    pub(crate) pairs: usize,
    /// `None` if no pair counts.
    pub(crate) measured: Option<Measured>,
    pub(crate) verdict: Verdict,
    /// Why the case could not be measured.
    pub(crate) failure: Option<String>,
    /// What a reader should know about the case: pairs that were left out, and warnings.
    pub(crate) remarks: Vec<String>,
}

/// The statistics of a figure.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Measured {
    /// The median of the baseline's runs.
    pub(crate) baseline: f64,
    /// The median of the candidate's runs.
    pub(crate) candidate: f64,
    /// The median of the pairs' ratios, candidate divided by baseline.
    pub(crate) ratio: f64,
    /// Its confidence interval; `None` if the pairs are too few.
    pub(crate) interval: Option<(f64, f64)>,
    /// The confidence of this interval, from 0 to 1.
    pub(crate) confidence: f64,
    /// The p-value of Welch's t-test on the logarithms of both sides.
    pub(crate) welch_p: Option<f64>,
}

/// A figure that is compared.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Figure {
    /// Deliveries a second.
    Rate,
    P50,
    P99,
    /// The broker's processor time for a delivered record.
    BrokerCpu,
    /// That of publisher and subscribers.
    ClientsCpu,
    /// The sum of both. Only stored results have it.
    TotalCpu,
}

/// What a comparison concludes about the candidate.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Verdict {
    Better,
    Worse,
    NoDifferenceSeen,
    TooLittleData,
}

impl Figure {
    pub(crate) const fn words(self) -> &'static str {
        match self {
            Self::Rate => "deliveries",
            Self::P50 => "p50",
            Self::P99 => "p99",
            Self::BrokerCpu => "broker's CPU time per record",
            Self::ClientsCpu => "clients' CPU time per record",
            Self::TotalCpu => "total CPU time per record",
        }
    }

    /// Whether more is better. All other figures are times, in nanoseconds.
    pub(crate) fn is_rate(self) -> bool {
        self == Self::Rate
    }
}

impl Change {
    /// The verdict, or that there is none.
    pub(crate) const fn words(&self) -> &'static str {
        match self.verdict {
            _ if self.failure.is_some() => "failed",
            Verdict::Better => "better",
            Verdict::Worse => "worse",
            Verdict::NoDifferenceSeen => "no difference seen",
            Verdict::TooLittleData => "too little data",
        }
    }
}

/// The conclusion, the bad news first.
pub(crate) fn conclusion(changes: &[Change]) -> String {
    let named = |verdict: Verdict, title: &str| {
        let found = changes.iter().filter(|change| change.verdict == verdict);
        let names = found.filter_map(|change| {
            let percent = (change.measured?.ratio - 1.0) * 100.0;
            Some(format!(
                "{} in {} ({percent:+.0} %)",
                change.figure.words(),
                change.case
            ))
        });
        let names: Vec<_> = names.collect();
        (!names.is_empty()).then(|| format!("{title}: {}.", names.join(", ")))
    };
    let failed = changes.iter().any(|change| change.failure.is_some());
    let lacks_data = |change: &Change| change.verdict == Verdict::TooLittleData && change.failure.is_none();
    let sentences = [
        failed.then(|| "A run has failed.".into()),
        named(Verdict::Worse, "Worse"),
        named(Verdict::Better, "Better"),
        changes
            .iter()
            .any(lacks_data)
            .then(|| "Too little data: raise --pairs, or --seconds if pairs were left out.".into()),
    ];
    let sentences: Vec<String> = sentences.into_iter().flatten().collect();
    if sentences.is_empty() {
        "No difference seen.".into()
    } else {
        sentences.join(" ")
    }
}

/// The failures and remarks of all cases, each once and with the name of its case.
pub(crate) fn notes<'a>(changes: impl IntoIterator<Item = &'a Change>) -> Vec<String> {
    let mut notes = Vec::new();
    for change in changes {
        for note in change.failure.iter().chain(&change.remarks) {
            let note = format!("{}: {note}", change.case);
            if !notes.contains(&note) {
                notes.push(note);
            }
        }
    }
    notes
}
