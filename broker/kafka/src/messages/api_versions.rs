//! ApiVersions. The request names the client's software, which the broker does not read.

use crate::{ApiKey, Encode, ErrorCode, Writer};

/// Lists [`ApiKey::ALL`]. A request of an unknown version is answered in version 0, with `UnsupportedVersion`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ApiVersionsResponse {
    /// Whether the request's version is known.
    pub error: ErrorCode,
}

impl Encode for ApiVersionsResponse {
    fn encode(&self, out: &mut Writer, version: i16) {
        out.error(self.error);
        out.structs(ApiKey::ALL, |out, api| {
            out.i16(api.code());
            out.i16(*api.versions().start());
            out.i16(*api.versions().end());
        });
        if version >= 1 {
            out.no_throttle();
        }
    }
}
