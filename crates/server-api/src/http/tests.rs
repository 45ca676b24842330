use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::*;
use crate::server::Server;
use crate::server::testing::{bind_with, get};
use crate::testing::{Authority, Certified};
use crate::tls::Tls;

/// A server that requires certificates from its clients. The authority has signed both.
async fn server(authority: &Authority) -> (Server, TempDir) {
    let directory = tempfile::tempdir().unwrap();
    let files = authority.write(directory.path(), &authority.certify("server"), Some(authority));
    (bind_with(Some(Arc::new(Tls::load(files).unwrap()))).await, directory)
}

/// The whole answer to a request.
async fn ask(server: &Server, authority: &Authority, identity: Option<&Certified>, path: &str) -> String {
    let stream = TcpStream::connect(server.http_address().unwrap()).await.unwrap();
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
    let answer = get(server.http_address().unwrap(), "/health").await;
    assert!(answer.starts_with("HTTP/1.1 400") && answer.contains("https://"), "{answer}");
}
