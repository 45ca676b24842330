use std::net::SocketAddr;
use std::sync::Arc;

use liftbridge_broker::{Broker, BrokerConfig};
use liftbridge_commitlog::MemoryVolume;
use liftbridge_diagnostics::Inspector;
use liftbridge_gate::{Gate, GateConfig};
use liftbridge_listener::testing::{Authority, Certified};
use liftbridge_listener::{Lifetime, Tls};
use liftbridge_types::BrokerId;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::*;

async fn bind(certificates: Option<Arc<Tls>>, gate: Gate, lifetime: &Lifetime) -> HttpListener {
    let config = HttpConfig {
        mqtt: None,
        address: "127.0.0.1:0".to_owned(),
        connections_max: 16,
        counts_as_loopback: false,
        api: Some(HttpApiConfig { origins: Vec::new(), host: None, body_bytes_max: 64 << 20 }),
        console: None,
        tls: if certificates.is_some() { HttpTls::Mutual } else { HttpTls::None },
        certificates,
        message_bytes_max: 64 * 1024,
        inspector: Inspector::detached(),
        are_metrics_open: false,
        gate,
    };
    HttpListener::bind(config, lifetime).await.unwrap()
}

/// A server that requires certificates from its clients. The authority has signed both.
async fn server(authority: &Authority) -> (HttpListener, TempDir) {
    let directory = tempfile::tempdir().unwrap();
    let files = authority.write(directory.path(), &authority.certify("server"), Some(authority));
    (
        bind(Some(Arc::new(Tls::load(files).unwrap())), Gate::new(GateConfig::default()), &Lifetime::default()).await,
        directory,
    )
}

/// The answer to a GET request, with its head.
async fn get(address: SocketAddr, path: &str) -> String {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nhost: test\r\nconnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer
}

/// The whole answer to a request.
async fn ask(server: &HttpListener, authority: &Authority, identity: Option<&Certified>, path: &str) -> String {
    let stream = TcpStream::connect(server.address()).await.unwrap();
    let mut stream = authority.connect(stream, identity, b"http/1.1").await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nhost: test\r\nconnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer
}

#[tokio::test]
async fn probes_need_no_client_certificate_and_everything_else_does() {
    let authority = Authority::new();
    let (server, _directory) = server(&authority).await;
    let client = authority.certify("client");
    for (path, without, with) in [
        ("/health", "200", "200"),
        // The broker is still starting.
        ("/ready", "503", "503"),
        ("/metrics", "403", "200"),
        ("/anything-else", "403", "404"),
    ] {
        let status = |code: &str| format!("HTTP/1.1 {code}");
        let answer = ask(&server, &authority, None, path).await;
        assert!(answer.starts_with(&status(without)), "{path} without a certificate: {answer}");
        let answer = ask(&server, &authority, Some(&client), path).await;
        assert!(answer.starts_with(&status(with)), "{path} with a certificate: {answer}");
    }
}

#[tokio::test]
async fn probes_tell_clients_without_a_certificate_only_whether_the_server_is_well() {
    let authority = Authority::new();
    let (server, _directory) = server(&authority).await;
    let client = authority.certify("client");
    for (path, without, more) in
        [("/health", r#"{"status":"alive"}"#, r#""version":"#), ("/ready", r#"{"ready":false}"#, r#""reason":"#)]
    {
        let answer = ask(&server, &authority, None, path).await;
        assert!(answer.ends_with(&format!("\r\n\r\n{without}\n")), "{answer}");
        let answer = ask(&server, &authority, Some(&client), path).await;
        assert!(answer.contains(more), "{answer}");
    }
}

#[tokio::test]
async fn a_client_that_does_not_speak_tls_is_told_so() {
    let authority = Authority::new();
    let (server, _directory) = server(&authority).await;
    let answer = get(server.address(), "/health").await;
    assert!(answer.starts_with("HTTP/1.1 400") && answer.contains("https://"), "{answer}");
}

#[tokio::test]
async fn http_says_whether_the_process_lives_and_whether_it_is_ready() {
    let gate = Gate::new(GateConfig::default());
    let server = bind(None, gate.clone(), &Lifetime::default()).await;
    let address = server.address();
    assert!(get(address, "/health").await.starts_with("HTTP/1.1 200"));
    let starting = get(address, "/ready").await;
    assert!(starting.starts_with("HTTP/1.1 503") && starting.contains("the broker is starting"), "{starting}");

    let config = BrokerConfig::new(Arc::new(MemoryVolume::default()), BrokerId::new("a").unwrap());
    let broker = Broker::start(config).await.unwrap();
    gate.attach(&broker, liftbridge_audit::AuditLog::off());
    server.serve(&broker);
    let ready = get(address, "/ready").await;
    assert!(ready.starts_with("HTTP/1.1 200") && ready.ends_with("{\"ready\":true}\n"), "{ready}");
    assert!(get(address, "/metrics").await.starts_with("HTTP/1.1 200"));
    assert!(get(address, "/nowhere").await.starts_with("HTTP/1.1 404"));
}

#[tokio::test]
async fn the_listener_stops_while_the_broker_is_still_starting() {
    let lifetime = Lifetime::default();
    let server = bind(None, Gate::new(GateConfig::default()), &lifetime).await;
    assert!(get(server.address(), "/ready").await.starts_with("HTTP/1.1 503"));
    lifetime.end(std::time::Duration::from_secs(20)).await;
    assert!(lifetime.tasks.is_empty() && !lifetime.cut.is_cancelled());
}
