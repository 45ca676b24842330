//! Being let in by NATS servers that do not let every client in.

use std::path::Path;

use data_encoding::BASE64URL_NOPAD;
use liftbridge_tests::nats::NatsServer;
use liftbridge_tests::server::{Options, Server};
use nkeys::KeyPair as Nkey;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::until_gauge;

/// A user's NKey, made for examples: its public part and its seed.
const NKEY: (&str, &str) = (
    "UDXU4RCSJNZOIQHZNWXHXORDPRTGNJAHAHFRGZNEEJCPQTT2M7NLCNF4",
    "SUACSSL3UAHUDXKFSNVUZRF5UHPMWZ6BFDTJ7M6USDXIEDNPPQYYYCU3VY",
);

/// Starts a NATS server with this configuration, and a server with each of these, of which the first is let in and the
/// others are not.
async fn check(directory: &Path, nats: &str, settings: &[&str]) {
    let file = directory.join("nats.conf");
    std::fs::write(&file, nats).unwrap();
    let Some(nats_server) = NatsServer::start(&["--config", file.to_str().unwrap()]).await else { return };
    for (number, lines) in settings.iter().enumerate() {
        let options = Options::default().with_config(format!("nats.servers: [\"{}\"]", nats_server.address));
        let options = options.with_config(*lines);
        let server = Server::start_with(&directory.join(format!("data-{number}")), &options).await;
        until_gauge(&server, "liftbridge_nats_connected", if number == 0 { "1" } else { "0" }).await;
        assert!(!server.stderr().so_far().contains("hunter2"));
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
async fn a_server_is_let_in_by_password_token_and_nkey_and_serves_without_nats_when_it_is_not() {
    let directory = TempDir::new().unwrap();
    let path = directory.path();
    let user = "authorization { user: u, password: hunter2 }";
    check(path, user, &["nats: {user: u, password: hunter2}", "nats: {user: u, password: hunter2x}"]).await;
    let directory = TempDir::new().unwrap();
    check(directory.path(), "authorization { token: hunter2 }", &["nats.token: hunter2", ""]).await;
    let directory = TempDir::new().unwrap();
    let seed = directory.path().join("user.nk");
    std::fs::write(&seed, NKEY.1).unwrap();
    let known = format!("authorization {{ users: [ {{ nkey: {} }} ] }}", NKEY.0);
    check(directory.path(), &known, &[&format!("nats.nkey.seed: {}", seed.display()), ""]).await;
}

/// A NATS JWT about `subject`, signed by `issuer`.
fn jwt(issuer: &Nkey, subject: &Nkey, about: &Value) -> String {
    let encode = |part: &Value| BASE64URL_NOPAD.encode(part.to_string().as_bytes());
    let claims = json!({
        "jti": "1", "iat": 1_700_000_000, "iss": issuer.public_key(), "sub": subject.public_key(), "name": "test", "nats": about,
    });
    let text = format!("{}.{}", encode(&json!({ "typ": "JWT", "alg": "ed25519-nkey" })), encode(&claims));
    let signature = issuer.sign(text.as_bytes()).unwrap();
    format!("{text}.{}", BASE64URL_NOPAD.encode(&signature))
}

/// A NATS server in operator mode has no list of users: it lets in users that an account signed, if the operator signed
/// the account.
#[tokio::test]
async fn a_server_is_let_in_with_a_credentials_file_where_an_operator_decides() {
    let directory = TempDir::new().unwrap();
    let (operator, account, user) = (Nkey::new_operator(), Nkey::new_account(), Nkey::new_user());
    let limits = json!({
        "subs": -1, "data": -1, "payload": -1, "imports": -1, "exports": -1, "wildcards": true, "conn": -1, "leaf": -1
    });
    let of_operator = jwt(&operator, &operator, &json!({ "type": "operator", "version": 2 }));
    let of_account = jwt(&operator, &account, &json!({ "type": "account", "version": 2, "limits": limits }));
    let of_user = json!({ "type": "user", "version": 2, "pub": {}, "sub": {}, "subs": -1, "data": -1, "payload": -1 });
    let of_user = jwt(&account, &user, &of_user);
    let nats = format!(
        "operator: {of_operator}\nresolver: MEMORY\nresolver_preload: {{ {}: {of_account} }}\n",
        account.public_key()
    );
    let credentials = directory.path().join("user.creds");
    let text = format!(
        "-----BEGIN NATS USER JWT-----\n{of_user}\n------END NATS USER JWT------\n\n\
         -----BEGIN USER NKEY SEED-----\n{}\n------END USER NKEY SEED------\n",
        user.seed().unwrap()
    );
    std::fs::write(&credentials, text).unwrap();
    check(directory.path(), &nats, &[&format!("nats.credentials: {}", credentials.display()), ""]).await;
}

/// Writes an authority, and a certificate with its key that is good for both ends on this machine.
fn write_certificates(directory: &Path) {
    let mut authority = CertificateParams::new(vec![]).unwrap();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate().unwrap()).unwrap();
    let key = KeyPair::generate().unwrap();
    let certificate =
        CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap().signed_by(&key, &authority).unwrap();
    std::fs::write(directory.join("ca.pem"), authority.pem()).unwrap();
    std::fs::write(directory.join("cert.pem"), certificate.pem()).unwrap();
    std::fs::write(directory.join("key.pem"), key.serialize_pem()).unwrap();
}

#[tokio::test]
async fn a_nats_server_that_wants_certificates_is_shown_one() {
    let directory = TempDir::new().unwrap();
    write_certificates(directory.path());
    let file = |name: &str| directory.path().join(name).display().to_string();
    let (ca, certificate, key) = (file("ca.pem"), file("cert.pem"), file("key.pem"));
    let nats = format!("tls {{ cert_file: '{certificate}', key_file: '{key}', ca_file: '{ca}', verify: true }}");
    let shown = format!("nats.tls: {{ca: \"{ca}\", cert: \"{certificate}\", key: \"{key}\"}}");
    check(directory.path(), &nats, &[&shown, &format!("nats.tls.ca: {ca}")]).await;
}
