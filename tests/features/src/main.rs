//! This crate has no code. Cargo gives a dependency the features that the chosen packages ask for, so `cargo test -p CRATE` compiles
//! tokio and all above it again for each crate. `dev/unit -p` also chooses this package, whose dev-dependencies ask for the features of
//! the whole workspace. Cargo builds none of them for it, since it has no tests. `dev/lint` checks that no feature is missing.

fn main() {}
