//! Scenarios that run side by side on one Kubernetes, each in a namespace of its own.

mod access;
mod any_order;
mod bad_input;
mod benchmarks;
mod ca_key;
mod chart_definitions;
mod closing;
mod command_line;
mod crash_points;
mod draining;
mod durable;
mod examples;
mod idle;
mod kafka;
mod life;
mod limits;
mod on_call;
mod outside;
mod own_certificate;
mod refusals;
mod replaced;
mod rollout;
mod slow_subscribers;
mod three_brokers;
mod transports;
mod whole_path;
