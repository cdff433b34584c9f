//! The programs as processes, against a real broker on loopback.

#![allow(clippy::unwrap_used, reason = "a test fails by a panic, also in its helpers")]

mod access;
mod admin;
mod backup;
mod backup_lines;
mod backup_of_compacted;
mod backup_of_jobs;
mod backup_of_names;
mod backup_of_share_groups;
mod bench;
mod completions;
mod compression;
mod conditions;
mod delete_records;
mod group_settings;
mod groups;
mod guides;
mod hash_password;
mod jobs;
mod limits;
mod operate;
mod patterns;
mod plugin;
mod port_forward;
mod port_forward_kafka;
mod publish;
mod recovery;
mod redrive;
mod released;
mod repairs;
mod replace;
mod restored_streams;
mod streams;
mod subscriptions;
mod support;
mod table;
mod tail;
mod team;
mod tokens;
mod update;
