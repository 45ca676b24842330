//! NATS servers that are not there, go away and come back, and servers that do so while NATS servers are there.

use futures_util::StreamExt as _;
use liftbridge_tests::admin::admin;
use liftbridge_tests::api::{connect, create, publish_values, values};
use liftbridge_tests::nats::{NatsServer, client, subscribed};
use liftbridge_tests::server::{Server, next_check, within};
use tempfile::TempDir;

use super::{attached_to, stored, until_gauge};

const CONNECTED: &str = "liftbridge_nats_connected";

#[tokio::test]
async fn a_server_serves_without_nats_and_is_attached_whenever_it_is_there() {
    let Some(nats_server) = NatsServer::start(&[]).await else { return };
    let address = nats_server.address.clone();
    let killed = nats_server.kill().await;
    let data = TempDir::new().unwrap();
    let server = Server::start_with(&data.path().join("data"), &attached_to(&address)).await;
    let mut api = connect(&server).await;
    create(&mut api, "kept", 1).await;
    publish_values(&mut api, "kept", 0, &["alone"]).await;
    until_gauge(&server, "liftbridge_nats_messages_dropped_total{reason=\"disconnected\"}", "1").await;
    until_gauge(&server, CONNECTED, "0").await;
    let health = admin(&server, &["cluster", "health"]).await;
    assert!(health.stdout.contains("misses messages from NATS"), "{health:?}");

    let nats_server = killed.restart().await;
    until_gauge(&server, CONNECTED, "1").await;
    let mut expected = vec!["alone".to_owned()];
    let mut nats_server = Some(nats_server);
    for round in ["first", "second"] {
        // Subscriptions are on their way when the connection is there; a message that is acknowledged has found them.
        let nats = client(&address).await;
        let value = format!("{round} attachment");
        let mut headers = async_nats::HeaderMap::new();
        headers.insert("Liftbridge-Ack", "all");
        let acked = async {
            while nats.request_with_headers("kept", headers.clone(), value.clone().into()).await.is_err() {
                next_check().await;
            }
        };
        within("an acknowledged message", acked).await;
        expected.push(value);
        drop(nats);

        let killed = nats_server.take().expect("it runs").kill().await;
        until_gauge(&server, CONNECTED, "0").await;
        let value = format!("after the {round}");
        publish_values(&mut api, "kept", 0, &[&value]).await;
        expected.push(value);
        nats_server = Some(killed.restart().await);
        until_gauge(&server, CONNECTED, "1").await;
    }
    assert_eq!(values(&stored(&mut api, "kept", 0, expected.len()).await), expected);
    server.stop().await;
}

#[tokio::test]
async fn a_message_that_a_client_publishes_again_after_a_restart_is_stored() {
    let Some(nats_server) = NatsServer::start(&[]).await else { return };
    let (data, options) = (TempDir::new().unwrap(), attached_to(&nats_server.address));
    let server = Server::start_with(&data.path().join("data"), &options).await;
    let mut api = connect(&server).await;
    create(&mut api, "again", 1).await;
    let nats = client(&nats_server.address).await;
    let mut heard = subscribed(&nats, "again").await;
    publish_values(&mut api, "again", 0, &["once"]).await;
    let heard = within("a message", heard.next()).await.unwrap();
    server.stop().await;

    let server = Server::start_with(&data.path().join("data"), &options).await;
    let headers = heard.headers.expect("the servers of the cluster know it by one");
    nats.publish_with_headers("again", headers, heard.payload).await.unwrap();
    nats.publish("again", "last".into()).await.unwrap();
    let stored = stored(&mut connect(&server).await, "again", 0, 3).await;
    assert_eq!(values(&stored), ["once", "once", "last"]);
}
