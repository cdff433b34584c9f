//! How clients reach a cluster: the external Service, the NetworkPolicy and the nodes' UDP buffers.

pub(super) mod asked_buffers;
pub(super) mod external;
pub(super) mod external_kafka;
pub(super) mod network_policy;
pub(super) mod udp_buffers;
