//! Classifies the errors of the Kubernetes API server, and extracts their message.

use kube::Error;

/// Whether the API server says that the object does not exist.
pub(crate) fn is_not_found(error: &Error) -> bool {
    matches!(error, Error::Api(status) if status.is_not_found())
}

/// Whether the API server rejects the object as invalid.
pub(crate) fn is_invalid(error: &Error) -> bool {
    matches!(error, Error::Api(status) if status.is_invalid())
}

/// Whether the API server says that the operator may not do this.
pub(crate) fn is_forbidden(error: &Error) -> bool {
    matches!(error, Error::Api(status) if status.is_forbidden())
}

/// Whether permissions or admission deny the request. Policies and webhooks choose among these codes.
pub(crate) fn is_denied(error: &Error) -> bool {
    matches!(error, Error::Api(status) if [400, 403, 422].contains(&status.code))
}

/// Whether the request conflicts with the stored object, which has changed, was replaced, or already exists.
pub(crate) fn is_conflict(error: &Error) -> bool {
    matches!(error, Error::Api(status) if status.is_conflict() || status.is_already_exists())
}

/// The human-readable message of an error: the API server's own if it has one.
pub(crate) fn message(error: &Error) -> String {
    let Error::Api(status) = error else {
        return error.to_string();
    };
    if status.message.is_empty() {
        format!("the API server answered {} {}", status.code, status.reason)
    } else {
        status.message.clone()
    }
}

#[cfg(test)]
mod tests {
    use kube::core::Status;

    use super::*;

    #[test]
    fn people_see_what_the_api_server_says_and_no_more() {
        let refused = "jobs.batch \"b-1\" is forbidden: exceeded quota: of-the-team";
        let error = Error::Api(Status::failure(refused, "Forbidden").with_code(403).boxed());
        assert_eq!(message(&error), refused);
        assert!(is_forbidden(&error) && !is_conflict(&error));
        let silent = Error::Api(Status::failure("", "Conflict").with_code(409).boxed());
        assert_eq!(message(&silent), "the API server answered 409 Conflict");
        assert!(is_conflict(&silent));
        let there = Error::Api(
            Status::failure("it exists", "AlreadyExists")
                .with_code(409)
                .boxed(),
        );
        assert!(is_conflict(&there));
    }
}
