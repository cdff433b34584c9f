//! `access`: showing, granting, revoking and setting rules.

use serde_json::json;

use crate::{
    support::{BOTH, Broker},
    tokens::{authenticate, token},
};

const RULE: &str = "--account shop/till --may publish";

#[tokio::test]
async fn a_right_applies_from_its_grant_to_its_revocation() {
    let broker = Broker::start().await;
    let grant = format!("access grant orders {RULE}");
    broker.felix(&grant).ends(1).await.noted("lets everybody in");
    broker.plugin(&grant).ends(2).await.noted("spec.access");
    authenticate(&broker, "token").await;
    let publish = format!("publish orders a --token {}", token("till", "felix"));
    for (place, shown) in [
        ("orders", "orders"),
        ("--all-streams", "*"),
        ("--prefix or", "or*"),
    ] {
        let granted = broker
            .felix(&format!("access grant {place} {RULE}"))
            .ends(0)
            .await;
        assert_eq!(
            granted.rows(4)[3..],
            [format!("{shown} account shop/till publish")]
        );
        broker.felix(&publish).ends(0).await;
        let revoke = format!("access revoke {place} {RULE}");
        broker.felix(&revoke).ends(0).await;
        broker.felix(&revoke).ends(1).await.noted("nothing was revoked");
        broker.felix(&publish).ends(1).await.noted("Forbidden");
    }
    let mistyped = broker.felix("access grant orders --user compnay:ann --may read");
    mistyped.ends(0).await.noted("no issuer compnay");
    for (flags, code, words) in [
        ("--user password:anm --may read", 0, "no user password:anm"),
        ("--user ann --may read", 1, "--user must be"),
        ("--user password:ann --may manage", 2, "--prefix"),
        ("--service-account a/b --may read", 2, "--account for"),
    ] {
        let grant = broker.felix(&format!("access grant orders {flags}"));
        grant.ends(code).await.noted(words);
    }
}

#[tokio::test]
async fn what_a_file_lacks_is_deleted_only_after_a_question() {
    let broker = Broker::start().await;
    broker.felix("access set --type audit").ends(0).await;
    let grant = format!("access grant --all-streams {RULE}");
    broker.felix(&grant).ends(0).await;
    let file = json!({ "spec": { "type": "token" } }).to_string();
    let set = broker.felix("access set -").fed(file.clone()).await;
    set.ends(2).await.noted("account shop/till");
    let kept = broker.felix("access set --type token --json").ends(0).await;
    let rules = json!([{ "serviceAccount": "shop/till", "may": ["publish"] }]);
    assert_eq!(
        kept.json()[0]["spec"],
        json!({ "type": "token", "access": rules })
    );
    broker
        .felix("access set --type none")
        .ends(2)
        .await
        .noted("--yes");
    let set = broker.felix("access set - --yes").fed(file).await;
    assert!(set.ends(0).await.text.ends_with("no rules\n"));
}

#[tokio::test]
async fn a_file_is_set_whole_or_not_at_all() {
    let broker = Broker::start().await;
    let rules = json!([{ "serviceAccount": "shop/till", "may": ["publish"] }]);
    let good = json!({ "spec": { "type": "token" }, "streams": { "orders": rules } });
    let set = broker
        .felix("access set -")
        .fed(format!("\u{feff}{good:#}\r\n"))
        .await;
    set.ends(0).await;
    for (file, code, words) in [
        (
            json!({ "streams": { "orders": [], "paymnets": [] } }),
            1,
            "no stream paymnets",
        ),
        (json!({ "streams": { "orders": [{ "usr": "a:b" }] } }), 1, "usr"),
        (json!({ "stream": { "orders": [] } }), 1, "unknown field `stream`"),
        (json!({ "spec": { "type": "none" } }), 2, "--yes"),
    ] {
        let set = broker.felix("access set -").fed(file.to_string()).await;
        set.ends(code).await.noted(words);
    }
    for file in [
        r#"{"streams": {"orders": [], "orders": []}}"#,
        r#"{"streams": {"orders": [{"user": "a:b", "user": "a:c", "may": ["publish"]}]}}"#,
    ] {
        let set = broker.felix("access set -").fed(file.to_owned()).await;
        set.ends(1).await.noted("duplicate field");
    }
    for run in BOTH {
        assert_eq!(run(&broker, "access orders --json").ends(0).await.json()[0], good);
    }
}

#[tokio::test]
async fn the_broker_names_the_streams_whose_rules_it_has_skipped() {
    let broker = Broker::start().await;
    let request = json!({ "spec": { "type": "token" }, "streams": { "orders": [], "ordres": [] } });
    let response = broker.admin_api().put_authentication(&request).await.unwrap();
    assert_eq!(response.unknown_streams, ["ordres"]);
}
