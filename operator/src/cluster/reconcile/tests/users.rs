//! Users with a password: the hashes that a broker gets, and the status when a Secret is wrong or the broker refuses them.

use felix_password::Password;

use super::{
    authentication::{Served, served},
    *,
};
use crate::brokers::PasswordHashes;

const SECRET: &str = "/api/v1/namespaces/ns/secrets/beat";
const APPLIED: &str = "AuthenticationApplied";
const FIRST: &str = "the first long password";
const SECOND: &str = "the second long password";

fn put_password(served: &Served, key: &str, password: &str) {
    let secret = json!({ "metadata": { "name": "beat" }, "data": { key: in_secret(password) } });
    served.lab.api.put(SECRET, secret);
}

fn rules() -> [Value; 2] {
    [
        json!({ "serviceAccount": "ops/*", "may": ["publish"] }),
        json!({ "user": "password:beat", "may": ["publish"] }),
    ]
}

async fn add_user(served: &Served) {
    let users = json!([{ "name": "beat", "passwordSecret": { "name": "beat" } }]);
    served
        .set(json!({ "type": "Token", "users": users, "access": rules() }))
        .await;
}

fn has_password(served: &Served, password: &str) -> bool {
    let user = served.document()["users"][0].take();
    let password = Password::new(password.as_bytes()).unwrap();
    user["name"] == "beat" && password.matches(user["passwordHash"].as_str().unwrap())
}

#[tokio::test]
async fn a_broker_gets_only_a_hash_and_a_new_one_only_for_a_new_password() {
    let mut served = served().await;
    let template = served.lab.api.get(STATEFUL_SET).unwrap()["spec"].take();
    put_password(&served, "password", FIRST);
    add_user(&served).await;
    assert_eq!(served.reported(), "Token Serving");
    assert!(has_password(&served, FIRST) && !served.document().to_string().contains(FIRST));
    assert_eq!(served.document()["access"], json!(rules()));

    served.broker.take_requests();
    assert_eq!(
        served.a_minute_later().await,
        Action::requeue(Duration::from_secs(60))
    );
    // As after a restart of the operator.
    served.lab.context.password_hashes = PasswordHashes::default();
    served.a_minute_later().await;
    let requests = served.broker.take_requests();
    assert!(
        requests.iter().all(|request| request.starts_with("GET")),
        "{requests:?}"
    );
    assert_eq!(served.lab.api.take_writes(), [""; 0]);

    put_password(&served, "password", SECOND);
    served.a_minute_later().await;
    assert!(has_password(&served, SECOND));
    assert_eq!(served.lab.api.get(STATEFUL_SET).unwrap()["spec"], template);
}

#[tokio::test]
async fn a_wrong_secret_revokes_its_user_and_an_unreadable_one_does_not() {
    let served = served().await;
    put_password(&served, "password", FIRST);
    add_user(&served).await;
    let good = served.document();
    served.lab.api.refuse(&format!("GET {SECRET}"), 403, "forbidden");
    served.lab.settle().await;
    assert_eq!(served.reported(), "Token PasswordUnreadable");
    assert_eq!(served.document(), good);
    served.lab.api.refuse_no_more();

    for (content, reason, words) in [
        (None, "PasswordMissing", "create a Secret beat"),
        (Some(("pass", FIRST)), "PasswordMissing", "with the key password"),
        (
            Some(("password", "hunter2")),
            "PasswordInvalid",
            "16 to 256 characters",
        ),
    ] {
        match content {
            Some((key, password)) => put_password(&served, key, password),
            None => drop(served.lab.api.remove(SECRET)),
        }
        served.lab.settle().await;
        assert_eq!(served.reported(), format!("Token {reason}"));
        let message = served.lab.condition(APPLIED).message;
        assert!(
            message.starts_with("spec.authentication.users[0].passwordSecret: "),
            "{message}"
        );
        assert!(
            message.contains(words) && !message.contains("hunter2"),
            "{message}"
        );
        assert_eq!(served.document()["users"], Value::Null);
        assert_eq!(served.document()["access"], json!(rules()[..1]));
    }
}

#[tokio::test]
async fn a_hold_that_withholds_users_is_named_and_the_former_settings_stay() {
    let served = served().await;
    served.set(json!({ "type": "Token" })).await;
    let before = served.document();
    put_password(&served, "password", FIRST);
    *served.refusal_of_users.lock().unwrap() =
        json!({ "code": "UpgradeInProgress", "message": "remove hold_formats_at" });
    add_user(&served).await;
    served
        .lab
        .assert_says("Ready", "False RulesRefused", "remove hold_formats_at");
    assert_eq!(served.document(), before);
    *served.refusal_of_users.lock().unwrap() = Value::Null;
    served.lab.settle().await;
    assert_eq!(served.reported(), "Token Serving");
    assert_eq!(served.document()["users"][0]["name"], "beat");
}
