//! The settings with which a server in a container serves its host and other containers.

use liftbridge_proto::api::api_client::ApiClient;
use liftbridge_proto::v1::ClusterStatusRequest;
use liftbridge_proto::v1::admin_client::AdminClient;
use liftbridge_tests::api::metadata;
use liftbridge_tests::server::{Options, Server};
use tempfile::TempDir;
use tonic::transport::Endpoint;

use super::client::{get, post};

/// A server whose HTTP listener is on every interface, as in a container.
async fn start_with(directory: &TempDir, config: &str) -> Server {
    let options = Options::default().with_argument("--id=a").with_argument("--http-listen=0.0.0.0:0");
    let mut server = Server::start_with(&directory.path().join("data"), &options.with_config(config)).await;
    server.http.set_ip(server.grpc.ip());
    server
}

#[tokio::test]
async fn only_http_loopback_opens_changes_and_the_console_on_every_interface() {
    for (config, created, console) in
        [("http.api: on\nconsole.enabled: true", 401, 401), ("http.loopback: true", 201, 200)]
    {
        let directory = TempDir::new().unwrap();
        let server = start_with(&directory, config).await;
        let create = post(&server, "/v1/streams", r#"{"name":"orders"}"#).header("content-type", "application/json");
        create.send().await.assert_status(created);
        get(&server, "/console/api/cluster").send().await.assert_status(console);
    }
}

#[tokio::test]
async fn http_loopback_keeps_foreign_names_out() {
    let directory = TempDir::new().unwrap();
    let server = start_with(&directory, "http.loopback: true\nhost: log").await;
    for (host, status) in [("localhost:9293", 200), ("log:9293", 200), ("other.example:9293", 403)] {
        get(&server, "/v1/streams").header("host", host).send().await.assert_status(status);
    }
}

#[tokio::test]
async fn a_grpc_client_is_told_the_addresses_of_the_network_that_it_came_from() {
    let directory = TempDir::new().unwrap();
    let server = start_with(&directory, "host: log\nalternate.addresses: [a=localhost:7]").await;
    let usual = format!("log:{}", server.grpc.port());
    for (dialed, told) in [("127.0.0.1:7", "localhost:7"), (usual.as_str(), usual.as_str())] {
        // The requests name `dialed`, as they would behind a forwarded port.
        let endpoint = Endpoint::from_shared(format!("http://{}", server.grpc)).unwrap();
        let channel = endpoint.origin(format!("http://{dialed}").parse().unwrap()).connect().await.unwrap();
        let broker = metadata(&mut ApiClient::new(channel.clone())).await.unwrap().brokers.remove(0);
        assert_eq!(format!("{}:{}", broker.host, broker.port), told);
        let status = AdminClient::new(channel).cluster_status(ClusterStatusRequest::default()).await.unwrap();
        let member = &status.get_ref().members[0];
        assert_eq!(format!("{}:{}", member.host, member.port), told);
    }
}
