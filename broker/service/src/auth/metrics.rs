//! The counters of checked tokens and of forbidden requests.

use felix_access::TokenRefusal;
use prometheus_client::metrics::{counter::Counter, family::Family};

use crate::auth::policy::Action;

type Counters = Family<[(&'static str, &'static str); 1], Counter>;

const ACCEPTED: &str = "accepted";

/// Clones share their counters.
#[derive(Clone, Debug)]
pub(crate) struct AccessMetrics {
    pub(crate) authentications: Counters,
    pub(crate) forbidden: Counters,
}

impl Default for AccessMetrics {
    fn default() -> Self {
        Self {
            authentications: zeros("result", TokenRefusal::KINDS.into_iter().chain([ACCEPTED])),
            forbidden: zeros("action", Action::ALL.map(Action::name)),
        }
    }
}

/// Series begin at 0, because a rate would otherwise miss the first refusal.
fn zeros(label: &'static str, values: impl IntoIterator<Item = &'static str>) -> Counters {
    let counters = Counters::default();
    for value in values {
        counters.get_or_create(&[(label, value)]).inc_by(0);
    }
    counters
}

impl AccessMetrics {
    pub(crate) fn observe_accepted(&self) {
        self.authentications.get_or_create(&[("result", ACCEPTED)]).inc();
    }

    pub(crate) fn observe_refused(&self, refusal: &TokenRefusal) {
        self.authentications
            .get_or_create(&[("result", refusal.kind())])
            .inc();
    }

    pub(crate) fn observe_forbidden(&self, action: Action) {
        self.forbidden.get_or_create(&[("action", action.name())]).inc();
    }
}
