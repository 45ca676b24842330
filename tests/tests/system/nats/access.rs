//! The cluster's users, rules and quotas at the embedded endpoint.

use std::time::Duration;

use async_nats::{Client as NatsClient, ConnectError, ConnectErrorKind, ConnectOptions, Event};
use futures_util::StreamExt as _;
use liftbridge_auth::{AccessMode, Holder, Limit, Password, Quota, Rule, UserWrite, Verifiers};
use liftbridge_client::{Access, Client, Credentials};
use liftbridge_tests::api::{self, values};
use liftbridge_tests::cluster::Cluster;
use liftbridge_tests::nats::subscribed;
use liftbridge_tests::server::{Options, Server, within};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use super::{attached_to, create_on, header, stored};

/// The password of every user. [`crate::access::Client`] logs `root` in with it.
const PASSWORD: &str = "root-s3cret";

fn options() -> Options {
    let config = ["nats: {embedded: true, listen: \"127.0.0.1:0\"}", "auth.superusers: [\"user:root\"]"];
    config.into_iter().fold(Options::default(), Options::with_config)
}

/// A server with a stream `orders` on `orders.>`, and what [`add_users`] returns.
async fn start(options: &Options) -> (Server, Access, TempDir) {
    let data = TempDir::new().unwrap();
    let server = Server::start_with(data.path(), options).await;
    create_on(&mut api::connect(&server).await, "orders", "orders.>", "").await;
    let root = add_users(&server).await;
    (server, root, data)
}

/// Adds `root`, `ada` and `bob`. Returns the client of `root`.
async fn add_users(server: &Server) -> Access {
    let (password, local) = (Password::new(PASSWORD).unwrap(), Client::local(&server.data).connect().await.unwrap());
    for name in ["root", "ada", "bob"] {
        local.access().put_user(name, &Verifiers::new(&password, &[7; _], 4096), UserWrite::Any).await.unwrap();
    }
    let credentials = Credentials::password("root", &password).unwrap();
    Client::builder([server.grpc.to_string()]).credentials(credentials).connect().await.unwrap().access()
}

fn rule(target: &str, action: &str, subject: &str) -> Rule {
    format!("allow {target} {action} subject:{subject}").parse().unwrap()
}

async fn enforce(root: &Access, rules: &[Rule]) {
    root.add_rules(rules, None).await.unwrap();
    root.set_mode(AccessMode::Enforce).await.unwrap();
}

/// A client, and the errors that the server sends it.
struct User {
    nats: NatsClient,
    errors: UnboundedReceiver<String>,
}

impl User {
    async fn named(server: &Server, name: &str) -> Self {
        Self::with(server, password(name, PASSWORD)).await.unwrap()
    }

    async fn with(server: &Server, options: ConnectOptions) -> Result<Self, ConnectError> {
        let (sender, errors) = unbounded_channel();
        let options = options.request_timeout(None).event_callback(move |event| {
            if let Event::ServerError(error) = event {
                let _ = sender.send(error.to_string().to_lowercase());
            }
            std::future::ready(())
        });
        let nats = within("a login", options.connect(server.nats.unwrap().to_string())).await?;
        Ok(Self { nats, errors })
    }

    async fn is_told(&mut self, text: &str) {
        let error = within(text, self.errors.recv()).await.unwrap();
        assert!(error.contains(text), "{error}");
    }

    async fn store(&self, value: &str) {
        let asking =
            self.nats.request_with_headers("orders.eu", header("Liftbridge-Ack", "all"), value.to_owned().into());
        let answer = within("an ack", asking).await.unwrap().payload;
        assert!(String::from_utf8_lossy(&answer).contains("offset"), "{answer:?}");
    }
}

fn password(name: &str, password: &str) -> ConnectOptions {
    ConnectOptions::with_user_and_password(name.to_owned(), password.to_owned())
}

#[tokio::test]
async fn users_log_in_with_a_password_or_a_token_until_it_ends() {
    let folder = TempDir::new().unwrap();
    let file = folder.path().join("nats.conf");
    std::fs::write(&file, "authorization: cluster\n").unwrap();
    let options = options().with_config("auth.token.lifetime: 5s").with_argument("--embedded-nats-config");
    let (server, root, _data) = start(&options.with_argument(file.display().to_string())).await;
    for wrong in [ConnectOptions::new(), password("ada", "wrong"), ConnectOptions::with_token("a.b.c".to_owned())] {
        let refusal = User::with(&server, wrong).await.err().map(|error| error.kind());
        assert_eq!(refusal, Some(ConnectErrorKind::AuthorizationViolation));
    }
    let token = root.login("bob", &Password::new(PASSWORD).unwrap()).await.unwrap();
    let mut bob = User::with(&server, ConnectOptions::with_token(token.expose().to_owned())).await.unwrap();
    bob.store("by token").await;
    let mut ada = User::named(&server, "ada").await;
    ada.store("by password").await;
    root.remove_user("ada").await.unwrap();
    ada.is_told("authorization violation").await;
    bob.is_told("authorization violation").await;
}

#[tokio::test]
async fn a_user_without_a_right_on_a_subject_neither_hears_nor_stores_there() {
    let (server, root, _data) = start(&options()).await;
    enforce(&root, &[rule("ada", "write", "orders.>"), rule("ada", "read", ">"), rule("anonymous", "write", "news")])
        .await;
    let (ada, mut bob) = (User::named(&server, "ada").await, User::named(&server, "bob").await);
    let (mut orders, mut news) =
        (ada.nats.subscribe("orders.>").await.unwrap(), ada.nats.subscribe("news").await.unwrap());
    ada.store("first").await;
    let _refused = bob.nats.subscribe("orders.>").await.unwrap();
    bob.is_told("permissions violation for subscription to \"orders.>\"").await;
    for subject in ["orders.eu", "news"] {
        bob.nats.publish(subject, "refused".into()).await.unwrap();
        bob.is_told(&format!("permissions violation for publish to \"{subject}\"")).await;
    }
    ada.store("second").await;
    let anonymous = User::with(&server, ConnectOptions::new()).await.unwrap();
    anonymous.nats.publish("news", "allowed".into()).await.unwrap();
    assert_eq!(within("a message", news.next()).await.unwrap().payload, "allowed");
    for value in ["first", "second"] {
        assert_eq!(within("a message", orders.next()).await.unwrap().payload, value);
    }
    root.set_mode(AccessMode::Open).await.unwrap();
    assert_eq!(values(&stored(&mut api::connect(&server).await, "orders", 0, 2).await), ["first", "second"]);
}

#[tokio::test]
async fn messages_pass_between_the_endpoints_of_a_cluster_until_their_subscriber_loses_its_right() {
    let cluster = Cluster::start(2, &options()).await;
    let [one, other] = [0, 1].map(|number| cluster.members[number].running());
    let (root, lost) = (add_users(one).await, rule("bob", "read", "news"));
    let inboxes = ["read", "write"].map(|action| rule("everybody", action, "_INBOX.>"));
    enforce(&root, &[&inboxes[..], &[lost.clone(), rule("bob", "read", "sport"), rule("ada", "write", "*")]].concat())
        .await;
    let (ada, mut bob) = (User::named(one, "ada").await, User::named(other, "bob").await);
    let (mut news, mut sport) = (subscribed(&bob.nats, "news").await, subscribed(&bob.nats, "sport").await);
    // The first server learns of the subscriptions a moment later, and in their order.
    let heard = async {
        while tokio::time::timeout(Duration::from_millis(50), sport.next()).await.is_err() {
            ada.nats.publish("sport", "early".into()).await.unwrap();
        }
    };
    within("a message from the other server", heard).await;
    ada.nats.publish("news", "allowed".into()).await.unwrap();
    assert_eq!(within("a message", news.next()).await.unwrap().payload, "allowed");
    root.revoke_rules(&[lost], None).await.unwrap();
    for subject in ["news", "sport"] {
        ada.nats.publish(subject, "late".into()).await.unwrap();
    }
    while within("a message", sport.next()).await.unwrap().payload != "late" {}
    assert!(futures_util::poll!(news.next()).is_pending());
    bob.is_told("permissions violation for subscription to \"news\"").await;
}

#[tokio::test]
async fn a_server_that_is_attached_to_an_endpoint_works_with_the_rules_that_the_manual_names() {
    let mut cluster = Cluster::start(1, &options()).await;
    let root = add_users(cluster.members[0].running()).await;
    let of_server = ["liftbridge-default.>", "_INBOX.>", "news"].map(|subject| rule("ada", "read,write", subject));
    let of_bob = [rule("bob", "read,write", "_INBOX.>"), rule("bob", "read", "news")];
    enforce(&root, &[&of_server[..], &of_bob].concat()).await;
    let endpoint = cluster.members[0].running().nats.unwrap().to_string();
    let config = ["nats.user: ada", &format!("nats.password: {PASSWORD}"), "auth.superusers: [\"user:root\"]"];
    cluster.grow(&config.into_iter().fold(attached_to(&endpoint), Options::with_config)).await;
    let bob = User::named(cluster.members[0].running(), "bob").await;
    let mut news = subscribed(&bob.nats, "news").await;
    let mut api = crate::access::Client::of(cluster.members[1].running(), "root").await.api();
    within("a stream", api.create_stream(api::stream("news"))).await.unwrap();
    within("an ack", api.publish(api::publish("news", 0, "by the API"))).await.unwrap();
    let heard = within("a message", news.next()).await.unwrap().payload;
    assert!(String::from_utf8_lossy(&heard).contains("by the API"), "{heard:?}");
    let denied = root.denied(std::time::UNIX_EPOCH.into()).await.unwrap();
    assert!(denied.iter().all(|server| server.denied.as_ref().unwrap().is_empty()), "{denied:?}");
}

#[tokio::test]
async fn a_client_over_its_quota_is_slowed_down_and_its_ping_is_answered() {
    let (server, root, _data) = start(&options()).await;
    let quota = Quota::from_iter([(Limit::Produce, 100), (Limit::Connections, 1)]);
    root.put_quota(&Holder::UserClient("ada".into(), "importer".into()), quota).await.unwrap();
    let mut importer = BufReader::new(TcpStream::connect(server.nats.unwrap()).await.unwrap());
    let login = format!(r#"CONNECT {{"verbose":false,"user":"ada","pass":"{PASSWORD}","name":"importer"}}"#);
    // At this rate each message takes 1,000 seconds, which is longer than a test waits.
    let message = format!("PUB orders.eu 100000\r\n{}\r\n", "x".repeat(100_000));
    importer.write_all(format!("{login}\r\n{message}PING\r\n{message}").as_bytes()).await.unwrap();
    let mut lines = importer.lines();
    let mut next = async || within("a line", lines.next_line()).await.unwrap().unwrap();
    assert!(next().await.contains("\"auth_required\":true"));
    assert_eq!(next().await, "PONG");
    // The second message must outlast a step of the pause, which takes a second.
    tokio::time::timeout(Duration::from_millis(1200), next()).await.unwrap_err();

    let refusal = User::with(&server, password("ada", PASSWORD).name("importer")).await.err().unwrap();
    assert!(refusal.to_string().contains("maximum connections exceeded"), "{refusal}");
    User::named(&server, "ada").await.store("by another program").await;
    root.remove_quota(&Holder::UserClient("ada".into(), "importer".into()), &[]).await.unwrap();
    let values = stored(&mut api::connect(&server).await, "orders", 0, 3).await;
    assert_eq!(Vec::from_iter(values.iter().map(|message| message.value.len())), [100_000, 18, 100_000]);
    let delays = r#"liftbridge_quota_delayed_total{limit="produce","#;
    let page = server.http_get("/metrics").await.1;
    assert!(page.lines().any(|line| line.starts_with(delays)), "{page}");
}
