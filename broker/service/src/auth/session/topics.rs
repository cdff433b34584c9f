//! The rights of a session for topics that need not exist yet.
//!
//! The right `manage` is enforced in audit mode too. Otherwise that mode would let everybody delete topics, which no setting has allowed.

use felix_access::{Mode, Right};
use felix_wire::{ErrorCode, StreamName};

use super::Session;
use crate::{
    auth::{
        audit::{Audit, Denial},
        policy::Action,
    },
    base::request_error::RequestError,
};

impl Session {
    /// Why no rule lets the client manage the topic of this name; `None` if one does. Nothing is logged or counted.
    pub fn manage_denial(&self, stream: &StreamName) -> Option<String> {
        let (state, policy) = self.lock_with_policy();
        match state.token.checked.at(policy.now) {
            Ok(who) => policy.denial(who, stream, Action::Manage),
            Err(refusal) => Some(format!("managing topics needs a token: {refusal}")),
        }
    }

    /// Refuses a client that has a [`Self::manage_denial`], and writes that to the audit log.
    pub fn check_manage(&self, stream: &StreamName) -> Result<(), RequestError> {
        let Some(reason) = self.manage_denial(stream) else {
            return Ok(());
        };
        let denial = Denial {
            stream,
            action: Action::Manage,
            reason: &reason,
        };
        let subject = self.subject(&self.state.lock().token);
        self.sessions.audit.record_forbidden(Mode::Token, subject, denial);
        Err(RequestError::new(ErrorCode::Forbidden, reason))
    }

    /// Writes to the audit log that this client has made a `change` to a topic, such as `created`.
    pub fn log_managed(&self, stream: &StreamName, change: &str) {
        let subject = self.subject(&self.state.lock().token);
        Audit::log_managed(subject, stream, change);
    }

    /// Whether a rule of the cluster gives the client this right to some name, whether or not a stream has it.
    pub fn has_right_to_some_name(&self, right: Right) -> bool {
        let (state, policy) = self.lock_with_policy();
        let who = state.token.checked.at(policy.now);
        who.is_ok_and(|who| policy.catalogue.allows_for_some_name(who, right))
    }
}
