//! The defaults that were changed on purpose. Each has a line under "Before you upgrade" in the changelog.

/// The broker's settings whose default differs from that of the last release, each with today's, as `--print-config` prints it.
pub const SETTINGS: &[(&str, &str)] = &[
    ("admin_bind", "127.0.0.1:8443"),
    ("metrics_bind", "127.0.0.1:8080"),
    ("quic_bind", "127.0.0.1:5000"),
];

/// The fields of resources whose default has changed or gone since any release, each with its kind and its JSON pointer. Objects
/// that a release has stored keep its default.
pub const FIELDS: &[(&str, &str)] = &[
    ("FelixCluster", "/spec/authentication/type"),
    ("FelixCluster", "/spec/udpBuffers/receiveBytes"),
    ("FelixCluster", "/spec/udpBuffers/sendBytes"),
    ("FelixStream", "/spec/class"),
];
