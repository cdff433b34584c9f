//! `hash-password` prints a hash of its input, and nothing of the password.

use felix_password::Password;

use crate::support::{BOTH, Broker};

#[tokio::test]
async fn a_long_password_is_hashed_and_a_short_one_is_refused() {
    let broker = Broker::start().await;
    for run in BOTH {
        let hashing = run(&broker, "hash-password").fed("correct horse battery\n").await;
        let hash = hashing.ends(0).await.text;
        assert!(
            Password::new(b"correct horse battery")
                .unwrap()
                .matches(hash.trim_end())
        );
        let refused = run(&broker, "hash-password").fed("horse\n").await.ends(1).await;
        refused.noted("16 to 256 characters").without("horse");
    }
}
