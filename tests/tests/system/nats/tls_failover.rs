//! A cluster of NATS servers with TLS that loses the one server which is configured.

use std::fs;
use std::path::Path;

use async_nats::{Client, ConnectOptions};
use liftbridge_tests::api::{connect, create, values};
use liftbridge_tests::cluster::lasting_address;
use liftbridge_tests::nats::NatsServer;
use liftbridge_tests::server::{Options, Server, TIMEOUT, next_check, within};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use tempfile::TempDir;

use super::{header, stored, until_gauge};

/// One of the NATS servers: where clients are told to find it, and the only name in its certificate.
struct ServerNames {
    advertised: &'static str,
    certified: &'static str,
}

/// The certificates of a cluster.
struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    folder: TempDir,
}

impl Authority {
    fn new() -> Self {
        let mut parameters = CertificateParams::new(vec![]).unwrap();
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(parameters, KeyPair::generate().unwrap()).unwrap();
        let folder = TempDir::new().unwrap();
        fs::write(folder.path().join("ca.pem"), issuer.pem()).unwrap();
        Self { issuer, folder }
    }

    fn path(&self, name: &str) -> String {
        self.folder.path().join(name).display().to_string()
    }

    /// Starts a server of the cluster; `None` where none is installed.
    async fn start(&self, number: usize, place: &ServerNames, route: &[&str]) -> Option<NatsServer> {
        let key = KeyPair::generate().unwrap();
        let certificate = CertificateParams::new(vec![place.certified.to_owned()]).unwrap();
        let certificate = certificate.signed_by(&key, &self.issuer).unwrap();
        let [certificate_path, key_path] = ["pem", "key"].map(|kind| self.path(&format!("{number}.{kind}")));
        fs::write(Path::new(&certificate_path), certificate.pem()).unwrap();
        fs::write(Path::new(&key_path), key.serialize_pem()).unwrap();
        let tls = ["--tls", "--tlscert", &certificate_path, "--tlskey", &key_path];
        let cluster = ["--cluster_name", "c", "--client_advertise", place.advertised];
        NatsServer::start(&[&tls[..], &cluster[..], route].concat()).await
    }

    async fn client(&self, place: &ServerNames, server: &NatsServer) -> Client {
        let options = ConnectOptions::new().add_root_certificates(self.path("ca.pem").into()).require_tls(true);
        let connecting =
            options.connection_timeout(2 * TIMEOUT).connect(format!("{}:{}", place.certified, server.port()));
        within("a connection to NATS", connecting).await.expect("the certificate has this name")
    }
}

/// A server is told of the first NATS server only, which then dies. Messages go on in both directions.
async fn check(first: ServerNames, second: ServerNames) {
    let authority = Authority::new();
    let route = format!("nats://{}", lasting_address());
    let Some(first_server) = authority.start(1, &first, &["--cluster", &route]).await else { return };
    let joining = ["--cluster", "nats://127.0.0.1:-1", "--routes", &route];
    let second_server = authority.start(2, &second, &joining).await.expect("the first one is there");
    let formed = async { while authority.client(&first, &first_server).await.server_info().connect_urls.len() < 2 {} };
    within("a cluster of two NATS servers", formed).await;

    let data = TempDir::new().unwrap();
    let options = Options::default()
        .with_argument("--nats-servers")
        .with_argument(format!("nats://{}:{}", first.certified, first_server.port()))
        .with_config(format!("nats.tls.ca: {}", authority.path("ca.pem")));
    let server = Server::start_with(&data.path().join("data"), &options).await;
    let mut api = connect(&server).await;
    create(&mut api, "kept", 1).await;
    until_gauge(&server, "liftbridge_nats_connected", "1").await;

    first_server.kill().await;
    let nats = authority.client(&second, &second_server).await;
    let acked = async {
        while nats.request_with_headers("kept", header("Liftbridge-Ack", "all"), "from NATS".into()).await.is_err() {
            next_check().await;
        }
    };
    within("an acknowledged message, which takes both connections", acked).await;
    assert_eq!(values(&stored(&mut api, "kept", 0, 1).await), ["from NATS"]);
    server.stop().await;
}

#[tokio::test]
async fn an_advertised_name_has_a_certificate_of_its_own() {
    let first = ServerNames { advertised: "127.0.0.1", certified: "127.0.0.1" };
    check(first, ServerNames { advertised: "localhost", certified: "localhost" }).await;
}

#[tokio::test]
async fn an_advertised_address_may_have_the_certificate_of_the_configured_name() {
    let first = ServerNames { advertised: "127.0.0.1", certified: "localhost" };
    check(first, ServerNames { advertised: "127.0.0.1", certified: "localhost" }).await;
}
