//! Subscriptions that a NATS server does not let this server make.

use std::path::Path;

use liftbridge_tests::admin::admin;
use liftbridge_tests::api::{connect, values};
use liftbridge_tests::nats::{NatsServer, client};
use liftbridge_tests::server::{Server, within};
use tempfile::TempDir;

use super::{attached_to, create_on, stored};

/// Writes what every client may do at the NATS server: all but subscribe to the subjects `denied`.
fn permit(file: &Path, denied: &str) {
    let permissions = format!("{{ publish: \">\", subscribe: {{ deny: [{denied}] }} }}");
    let users = format!("[ {{ user: u, password: p, permissions: {permissions} }} ]");
    std::fs::write(file, format!("authorization {{ users: {users} }}\nno_auth_user: u\n")).unwrap();
}

/// Asks for the cluster's health until it is so.
async fn until_health(server: &Server, what: &str, is_so: impl Fn(&str) -> bool) {
    let shown = async { while !is_so(&admin(server, &["cluster", "health"]).await.stdout) {} };
    within(what, shown).await;
}

#[tokio::test]
async fn a_subscription_that_is_refused_is_told_and_made_again_until_it_is_there() {
    let directory = TempDir::new().unwrap();
    let file = directory.path().join("nats.conf");
    permit(&file, "\"secret.>\"");
    let Some(nats_server) = NatsServer::start(&["--config", file.to_str().unwrap()]).await else { return };
    let server = Server::start_with(&directory.path().join("data"), &attached_to(&nats_server.address)).await;
    let mut api = connect(&server).await;
    create_on(&mut api, "open", "open", "").await;
    create_on(&mut api, "secret", "secret.a", "").await;
    until_health(&server, "trouble", |health| health.contains("`secret.a`") && health.contains("Permissions")).await;
    let error = server.stderr().line_with("its subscription is refused");
    let error = within("an error in the log", error).await.unwrap();
    assert!(error.contains("ERROR") && error.contains("secret.a"), "{error}");
    let nats = client(&nats_server.address).await;
    nats.publish("open", "reached".into()).await.unwrap();
    assert_eq!(values(&stored(&mut api, "open", 0, 1).await), ["reached"]);

    permit(&file, "");
    nats_server.reload();
    until_health(&server, "no trouble", |health| !health.contains("secret")).await;
    nats.publish("secret.a", "reached".into()).await.unwrap();
    assert_eq!(values(&stored(&mut api, "secret", 0, 1).await), ["reached"]);

    permit(&file, "\"open\"");
    nats_server.reload();
    until_health(&server, "a permission that was taken away", |health| health.contains("`open`")).await;
}
