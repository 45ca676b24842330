//! Restored messages need the schemas that their ids stand for.

use std::path::Path;

use liftbridge_tests::admin::{Ran, admin};
use liftbridge_tests::server::{Options, Server};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::client::{get, post};
use super::list;

/// A cluster of one server, with its data in `name`. All share one store.
async fn start(directory: &Path, name: &str) -> Server {
    let options = Options::default()
        .with_config("storage.tiered.remote.type: local")
        .with_config(format!("storage.tiered.remote.path: {}", directory.join("store").display()));
    std::fs::create_dir_all(directory.join("store")).unwrap();
    Server::start_with(&directory.join(name), &options).await
}

async fn run(server: &Server, words: &str) -> Ran {
    admin(server, &Vec::from_iter(words.split(' '))).await
}

async fn restore(server: &Server, directory: &Path, flags: &str) -> Ran {
    run(server, &format!("restore --from {} --yes {flags}", directory.join("store").display())).await
}

/// Registers a record with these text fields, and returns its id.
async fn register(server: &Server, stream: &str, fields: &[&str]) -> i64 {
    let fields = Vec::from_iter(fields.iter().map(|name| json!({ "name": name, "type": "string", "default": "" })));
    let schema = json!({ "type": "record", "name": "Row", "fields": fields }).to_string();
    let request = post(server, &format!("/subjects/{stream}-value/versions"), json!({ "schema": schema }).to_string());
    request.header("content-type", "application/json").send().await.json(200)["id"].as_i64().unwrap()
}

/// Publishes short texts as such a record.
async fn publish(server: &Server, stream: &str, id: i64, texts: &[&str]) {
    let mut value = [&[0][..], &i32::try_from(id).unwrap().to_be_bytes()].concat();
    for text in texts {
        value.push(u8::try_from(text.len() * 2).unwrap());
        value.extend(text.bytes());
    }
    post(server, &format!("/v1/streams/{stream}/publish/raw"), value).send().await.json(200);
}

async fn decoded(server: &Server, stream: &str) -> Value {
    let page = get(server, &format!("/v1/streams/{stream}/messages?from=earliest&values=decoded")).send().await;
    list(&page.json(200)["messages"]).iter().map(|it| json!([it["schema_id"], it["json"]])).collect()
}

/// Fills the checked stream `orders` and the plain stream `notes`. Returns what `orders` decodes to.
async fn fill(server: &Server, flags: &str) -> Value {
    let first = register(server, "orders", &["item"]).await;
    run(server, &format!("streams create --name orders{flags}")).await.succeeded();
    run(server, "streams alter orders --schema-check full").await.succeeded();
    run(server, "streams create --name notes").await.succeeded();
    publish(server, "orders", first, &["tea"]).await;
    let second = register(server, "orders", &["item", "city"]).await;
    publish(server, "orders", second, &["rice", "Oslo"]).await;
    json!([[first, { "item": "tea" }], [second, { "item": "rice", "city": "Oslo" }]])
}

/// Leaves the backup `monday` of a cluster that is gone.
async fn back_up(directory: &Path) -> Value {
    let old = start(directory, "old").await;
    let expected = fill(&old, "").await;
    run(&old, "backup create monday").await.succeeded();
    old.stop().await;
    expected
}

#[tokio::test]
async fn all_messages_decode_after_a_restore_into_a_new_cluster() {
    let directory = TempDir::new().unwrap();
    let expected = back_up(directory.path()).await;
    let new = start(directory.path(), "new").await;
    restore(&new, directory.path(), "--backup monday --dry-run").await.succeeded();
    assert_eq!(get(&new, "/subjects").send().await.json(200), json!([]));
    restore(&new, directory.path(), "--backup monday").await.succeeded();
    assert_eq!(decoded(&new, "orders").await, expected);
    assert!(register(&new, "other", &["name"]).await > 1000, "the old cluster may have given out further ids");

    // A second restore finds its own ids, and the renamed stream checks against the old subject.
    restore(&new, directory.path(), "--backup monday --as old-%").await.succeeded();
    assert_eq!(decoded(&new, "old-orders").await, expected);
    publish(&new, "old-orders", 1, &["salt"]).await;
    post(&new, "/v1/streams/old-orders/publish/raw", "salt").send().await.assert_status(400);
}

#[tokio::test]
async fn a_catalogue_has_the_schemas_of_a_single_tiered_stream() {
    let directory = TempDir::new().unwrap();
    let old = start(directory.path(), "old").await;
    let expected = fill(&old, " --tiered true").await;
    run(&old, "archive upload").await.succeeded();
    old.stop().await;
    let new = start(directory.path(), "new").await;
    restore(&new, directory.path(), "--copy").await.succeeded();
    assert_eq!(decoded(&new, "orders").await, expected);
}

#[tokio::test]
async fn ids_that_differ_are_named_and_keep_checked_streams_out() {
    let directory = TempDir::new().unwrap();
    back_up(directory.path()).await;
    let new = start(directory.path(), "new").await;
    register(&new, "other", &["name"]).await;
    let named = "these ids differ in this cluster's registry: 1";
    let refused = restore(&new, directory.path(), "--backup monday").await;
    assert!(refused.stderr.contains(named) && refused.stderr.contains("--ignore-schemas"), "{}", refused.stderr);
    assert!(!run(&new, "streams list").await.succeeded().contains("notes"));

    let printed = restore(&new, directory.path(), "--backup monday --ignore-schemas").await.succeeded();
    assert!(printed.contains(named) && printed.contains("orders"), "{printed}");
    assert_eq!(get(&new, "/subjects").send().await.json(200), json!(["other-value"]));
}
