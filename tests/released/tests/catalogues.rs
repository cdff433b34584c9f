//! A catalogue of format 3 keeps its broker closed, and its keys and rules hold as they did.

use std::path::Path;

use felix_access::{Mode, Right, testing::TestKey};
use felix_catalogue::FileStore;
use serde_json::{Value, json};

/// When the broker wrote the sample, and retired a key.
const WRITTEN: u64 = 1_798_168_823;

#[test]
fn keys_and_rules_of_format_3_hold() {
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("catalogue-3");
    let catalogue = FileStore::read(&sample).unwrap().unwrap();
    assert_eq!(catalogue.mode(), Mode::Token);
    let rights = |key, claims: &Value, now| {
        let verifier = catalogue.trust().unwrap().verifier(now);
        let checked = verifier.check(TestKey(key).sign(claims).as_bytes());
        let who = checked.at(now).ok()?;
        Some([Right::Publish, Right::Subscribe].map(|right| catalogue.allows(who, "orders", right)))
    };
    let pod = json!({
        "iss": "https://kubernetes.test", "aud": "demo.felix.svc", "exp": WRITTEN + 3600,
        "sub": "system:serviceaccount:shop:checkout",
    });
    assert_eq!(rights("present", &pod, WRITTEN + 600), Some([true, false]));
    assert_eq!(rights("retired", &pod, WRITTEN + 599), Some([true, false]));
    assert_eq!(rights("retired", &pod, WRITTEN + 600), None);
    let ann = json!({
        "iss": "https://127.0.0.1:20078/", "aud": "felix", "exp": WRITTEN + 3600,
        "name": "ann", "roles": ["platform"],
    });
    assert_eq!(rights("company", &ann, WRITTEN), Some([true, true]));
}
