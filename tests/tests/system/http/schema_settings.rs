//! The settings `schemas.*`: a port for the registry alone, and the registry of another cluster.

use liftbridge_tests::server::{Options, Server, ready_part};
use serde_json::json;
use tempfile::TempDir;

use super::client::{get, post};
use super::{Site, list};

#[tokio::test]
async fn a_port_for_schemas_alone_serves_another_cluster_as_its_registry() {
    let (directory, options) = (TempDir::new().unwrap(), Options::default().with_config("schemas.listen: 127.0.0.1:0"));
    let mut registry = Server::start_with(directory.path(), &options).await;
    let ready = registry.stdout().line_with("liftbridged ready: ").await.unwrap();
    registry.http = ready_part(&ready, "schemas=").unwrap().parse().unwrap();
    let schema = json!({ "schema": "\"string\"" }).to_string();
    assert_eq!(post(&registry, "/subjects/weather-value/versions", schema).send().await.json(200)["id"], 1);
    for path in ["/metrics", "/v1/streams"] {
        assert_eq!(get(&registry, path).open().await.status(), 404, "{path}");
    }

    let options = Options::default().with_config(format!("schemas.registry: http://{}", registry.http));
    let site = Site::start_with(1, &options).await;
    site.streams("alter weather --schema-check full").await;
    site.publish("/raw", &b"\0\0\0\0\x01\x06sun"[..]).send().await.json(200);
    site.publish("/raw", &b"\0\0\0\0\x02\x06sun"[..]).send().await.assert_status(400);
    let page = site.read("from=earliest&values=decoded").send().await.json(200);
    assert_eq!(list(&page["messages"])[0]["json"], "sun");
}

#[tokio::test]
async fn a_missing_file_of_the_login_stops_the_start() {
    let directory = TempDir::new().unwrap();
    let token = format!("schemas.token.file: {}", directory.path().join("token").display());
    let options = Options::default().with_config("schemas.registry: http://127.0.0.1:1").with_config(token);
    let refusal = Server::try_start(&directory.path().join("data"), &options).await.unwrap_err();
    assert!(refusal.stderr.contains("cannot read") && refusal.stderr.contains("`schemas`"), "{}", refusal.stderr);
}
