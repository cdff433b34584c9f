//! The team of a session, and its right to the names of groups and named subscriptions.

use felix_access::{Identity, Mode};
use felix_catalogue::NameUse;
use felix_wire::{ErrorCode, StreamName, SubscriptionName};

use super::{Grant, Open, Session};
use crate::{
    auth::{
        audit::Denial,
        policy::{Action, Policy, explain_name_refusal},
        sessions::Sessions,
    },
    base::request_error::RequestError,
};

impl Session {
    /// The team that the client is a member of.
    pub fn team(&self) -> Option<String> {
        let (state, policy) = self.lock_with_policy();
        let who = state.token.checked.at(policy.now).ok()?;
        policy.catalogue.team_of(who).map(str::to_owned)
    }

    /// Who the client is, if its token is valid.
    pub(crate) fn identity(&self) -> Option<Identity> {
        let (state, policy) = self.lock_with_policy();
        state.token.checked.at(policy.now).ok().cloned()
    }

    /// Why the client may not use a group of this name, on one stream or on any. Nothing is logged or counted.
    pub fn group_denial(&self, group: &str, stream: Option<&str>) -> Option<String> {
        let (state, policy) = self.lock_with_policy();
        match state.token.checked.at(policy.now) {
            Ok(who) => policy.group_denial(who, group, stream),
            Err(refusal) => (policy.mode() == Mode::Token).then(|| refusal.to_string()),
        }
    }

    /// Writes a [`Self::group_denial`] to the audit log, and refuses the client in the mode `token`.
    pub fn check_group(&self, stream: &StreamName, group: &str) -> Result<(), RequestError> {
        self.refuse_name(stream, self.group_denial(group, Some(stream.as_str())))
    }

    /// The same for a name whose users are not recorded.
    pub(crate) fn check_first_use(
        &self,
        stream: &StreamName,
        group: &str,
        kind: NameUse,
    ) -> Result<(), RequestError> {
        self.refuse_name(stream, self.first_use_denial(stream, group, kind))
    }

    pub(crate) fn first_use_denial(&self, stream: &StreamName, group: &str, kind: NameUse) -> Option<String> {
        let (state, policy) = self.lock_with_policy();
        let who = state.token.checked.at(policy.now).ok()?;
        let refusal = policy
            .catalogue
            .first_use_refusal(who, stream.as_str(), group, kind)?;
        Some(explain_name_refusal(who, group, &refusal))
    }

    fn refuse_name(&self, stream: &StreamName, reason: Option<String>) -> Result<(), RequestError> {
        let Some(reason) = reason else {
            return Ok(());
        };
        let (state, policy) = self.lock_with_policy();
        let denial = Denial {
            stream,
            action: Action::Subscribe,
            reason: &reason,
        };
        self.sessions
            .audit
            .record_forbidden(policy.mode(), self.subject(&state.token), denial);
        match policy.mode() {
            Mode::Token => Err(RequestError::new(ErrorCode::Forbidden, reason)),
            Mode::None | Mode::Audit => Ok(()),
        }
    }
}

impl Sessions {
    /// The running consumers whose namespaces the catalogue has not recorded as users of their names.
    pub(crate) fn unrecorded_consumers(&self) -> Vec<(Identity, StreamName, SubscriptionName)> {
        let mut found = Vec::new();
        for session in self.all() {
            let (state, policy) = session.lock_with_policy();
            let Ok(who) = state.token.checked.at(policy.now) else {
                continue;
            };
            // A consumer has no detail yet while its name is being recorded as a new one.
            for open in state.open.values().filter(|open| open.detail.is_some()) {
                if let Some(name) = &open.group
                    && policy
                        .catalogue
                        .lacks_name_user(who, open.stream.as_str(), name.as_str())
                {
                    found.push((who.clone(), open.stream.clone(), name.clone()));
                }
            }
        }
        found
    }
}

impl Open {
    /// Why the client may not go on with its stream or its group.
    pub(super) fn denial(&self, policy: &Policy, who: &Identity) -> Option<String> {
        let of_group = || policy.group_denial(who, self.group.as_ref()?.as_str(), Some(self.stream.as_str()));
        policy.denial(who, &self.stream, self.action).or_else(of_group)
    }
}

impl Grant {
    pub(crate) fn session(&self) -> &Session {
        &self.session
    }

    /// Extends the grant to a group or a named subscription. It is revoked if a team gets that name later.
    pub(crate) fn bind_to_group(
        &self,
        stream: &StreamName,
        group: &SubscriptionName,
    ) -> Result<(), RequestError> {
        if let Some(open) = self.session.state.lock().open.get_mut(&self.id) {
            open.group = Some(group.clone());
        }
        self.session.check_group(stream, group.as_str())
    }
}
