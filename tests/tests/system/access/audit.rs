//! What a server writes to its audit log.

use liftbridge_tests::admin::admin_offline;
use liftbridge_tests::server::next_check;
use serde_json::Value;

use super::logins::bearer;
use super::*;

#[tokio::test]
async fn each_kind_of_event_is_recorded_in_a_chain_and_in_the_stream_without_a_secret() {
    let (server, root, data) = guarded(enforcing().with_config("audit.stream: true")).await;
    root.add(&["allow ada write stream:*", "deny ada all stream:secret"]).await;
    let token = bearer(&server, "ada").await;
    let ada = Client::with(&server, &token).await;
    for stream in ["orders", "orders", "orders", "secret"] {
        ada.publish(stream).await;
    }
    Client::with(&server, &basic("bob", &password("wrong"))).await.publish("orders").await;
    root.api().delete_stream(wire::DeleteStreamRequest { name: "secret".into() }).await.unwrap();
    let copied = async {
        let mut records = loop {
            match root.subscribe("__audit").await {
                Ok(records) => break records,
                Err(_) => next_check().await,
            }
        };
        while !String::from_utf8_lossy(&records.message().await.unwrap().unwrap().value).contains("DeleteStream") {}
    };
    within("the record in the stream", copied).await;
    assert_eq!(root.publish("__audit").await, Code::PermissionDenied);
    server.stop().await;

    let directory = data.path().join("audit");
    let files = std::fs::read_dir(&directory).unwrap().map(|entry| entry.unwrap().path());
    let text: String = files
        .filter(|path| path.extension().is_some_and(|it| it == "jsonl"))
        .map(|it| std::fs::read_to_string(it).unwrap())
        .collect();
    let records: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    for expected in [
        serde_json::json!({"class": "login", "user": "ada", "by": "agreed", "outcome": "ok"}),
        serde_json::json!({"class": "login", "user": "bob", "outcome": "failed", "reason": "wrong password"}),
        serde_json::json!({"class": "denied", "call": "Publish", "on": "stream:secret", "rule": "deny ada all stream:secret"}),
        serde_json::json!({"class": "change", "call": "CreateStream", "user": "root", "on": "stream:orders", "outcome": "ok"}),
        serde_json::json!({"class": "change", "call": "DeleteStream", "user": "root", "on": "stream:secret", "outcome": "ok"}),
        serde_json::json!({"class": "change", "call": "PutUser", "after": "ada with a new password"}),
    ] {
        let is_it = |record: &Value| expected.as_object().unwrap().iter().all(|(name, value)| record[name] == *value);
        assert!(records.iter().any(is_it), "{expected} is not in\n{text}");
    }
    let publishes = records.iter().filter(|it| it["class"] == "data" && it["call"] == "Publish" && it["user"] == "ada");
    assert_eq!(publishes.map(|it| it["count"].as_u64().unwrap()).sum::<u64>(), 3);
    for secret in [PASSWORD_END, "SCRAM-SHA", "a value", &token[token.len() - 20..]] {
        assert!(!text.contains(secret), "{secret}");
    }
    admin_offline(&["audit", "verify", directory.to_str().unwrap()]).await.succeeded();
}
