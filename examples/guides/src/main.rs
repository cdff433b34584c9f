//! The Rust programs of the manual's guides. Each module is a whole program, and its page prints it. They share one binary, so that
//! they are linked only once.

use std::{env, error::Error};

mod batch;
mod claim;
mod dead_letters;
mod delayed;
mod exactly_once;
mod gap;
mod groups;
mod health;
mod ids;
mod keys;
mod logs;
mod named;
mod publish;
mod requests;
mod shards;
mod subscribe;
mod table;

fn main() -> Result<(), Box<dyn Error>> {
    match env::args().nth(1).as_deref() {
        Some("batch") => batch::main(),
        Some("claim") => claim::main(),
        Some("dead_letters") => dead_letters::main(),
        Some("delayed") => delayed::main(),
        Some("exactly_once") => exactly_once::main(),
        Some("gap") => gap::main(),
        Some("groups") => groups::main(),
        Some("health") => health::main(),
        Some("ids") => ids::main(),
        Some("keys") => keys::main(),
        Some("logs") => logs::main(),
        Some("named") => named::main(),
        Some("publish") => publish::main(),
        Some("requests") => requests::main(),
        Some("shards") => shards::main(),
        Some("subscribe") => subscribe::main(),
        Some("table") => table::main(),
        _ => Err("name a program in examples/guides/src, as in: cargo run -p guides publish".into()),
    }
}
