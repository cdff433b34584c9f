//! How clients outside of Kubernetes reach a cluster.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::bounds;

/// The Service for clients outside of Kubernetes.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("self.type != 'NodePort' || (has(self.names) && size(self.names) > 0)").message(
    "external.names: with NodePort, list the DNS names or IP addresses by which clients reach the nodes; the certificate needs them"
))]
#[x_kube(validation = Rule::new("self.type == 'LoadBalancer' || !(has(self.className) || has(self.sourceRanges))").message(
    "external.className and external.sourceRanges: remove them, or set external.type to LoadBalancer"
))]
#[x_kube(validation = Rule::new("self.type != 'NodePort' || !has(self.kafka) || has(self.kafka.port)").message(
    "external.kafka.port: with NodePort, choose a free port from 30000 to 32767; the brokers must know it to tell their clients"
))]
#[x_kube(validation = Rule::new(
    "self.type != 'NodePort' || !has(self.nodePort) || !has(self.kafka) || !has(self.kafka.port) || self.kafka.port != self.nodePort"
).message("external.kafka.port: choose another port than external.nodePort, which is for Felix's own clients"))]
pub struct ExternalSpec {
    /// Type of the Service.
    #[serde(rename = "type")]
    pub kind: ExternalKind,
    /// The transports that the Service carries. Several clouds refuse a load balancer with both.
    #[serde(default)]
    pub transport: ExternalTransport,
    /// DNS names and IP addresses that clients connect to. The server certificate gets them, and what the load
    /// balancer reports. NodePort needs at least one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(min = 1, max = 253)))]
    #[x_kube(validation = Rule::new(
        "self.all(n, isIP(n) || n.matches('^([a-zA-Z0-9]([-a-zA-Z0-9]*[a-zA-Z0-9])?[.])*[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$'))"
    ).message("external.names: write DNS names or IP addresses without a port; wildcards belong in tls.extraNames"))]
    pub names: Vec<String>,
    /// Annotations of the Service, by which a cloud chooses the kind of load balancer.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "bounds::annotations")]
    pub annotations: BTreeMap<String, String>,
    /// The loadBalancerClass of the Service, which selects the load balancer's controller. A change recreates the Service,
    /// usually with another address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 317))]
    pub class_name: Option<String>,
    /// The networks from which the load balancer accepts clients, such as 192.0.2.0/24. By default all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 49)))]
    #[x_kube(validation = Rule::new("self.all(r, isCIDR(r))")
        .message("external.sourceRanges: write networks with the length of their prefix, such as 192.0.2.0/24"))]
    pub source_ranges: Vec<String>,
    /// The port on each node, usually from 30000 to 32767. By default Kubernetes chooses one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub node_port: Option<i32>,
    /// Serves Kafka's clients too, at another port of the same Service. It needs spec.kafka. A change restarts the brokers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kafka: Option<ExternalKafkaSpec>,
}

/// How Kafka's clients outside of Kubernetes reach the brokers.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ExternalKafkaSpec {
    /// A DNS domain, such as kafka.example.com. Point the record *.DOMAIN at the load balancer or the nodes. Clients begin at
    /// bootstrap.DOMAIN, and reach each broker as POD.DOMAIN.
    #[schemars(length(min = 1, max = 180))]
    #[x_kube(validation = Rule::new(
        "self.matches('^([*][.])?([a-zA-Z0-9]([-a-zA-Z0-9]{0,61}[a-zA-Z0-9])?[.])+[a-zA-Z]([-a-zA-Z0-9]{0,61}[a-zA-Z0-9])?[.]?$')"
    ).message("external.kafka.domain: write a DNS domain of at least two labels without a port, such as kafka.example.com"))]
    pub domain: String,
    /// The port that clients connect to. With LoadBalancer it is 9092 by default. With NodePort it is required, and is the port on
    /// each node, usually from 30000 to 32767.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    #[x_kube(validation = Rule::new("self != 5000").message("external.kafka.port: choose another port; Felix's own clients use 5000"))]
    pub port: Option<i32>,
}

/// The types of Service that can be reached from outside.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ExternalKind {
    /// A load balancer with port 5000.
    LoadBalancer,
    /// A port on each node.
    NodePort,
}

/// The transports that the Service for clients outside carries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ExternalTransport {
    /// QUIC over UDP.
    #[default]
    Udp,
    /// QUIC over TCP.
    Tcp,
    /// Both, at the same port.
    Both,
}
