//! What users of the embedded endpoint may do: the same as those of a NATS server with the same configuration.

use std::net::SocketAddr;

use async_nats::{ConnectOptions, Event, RequestErrorKind};
use liftbridge_tests::api::{connect, values};
use liftbridge_tests::nats::NatsServer;
use liftbridge_tests::server::{Options, Server, within};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

use super::{create_on, stored};

const CONFIGURATION: &str = r#"authorization {
  default_permissions: { publish: "x", subscribe: "x" }
  users: [
    { user: lists, password: p, permissions: {
      publish: { allow: ["a.*", "b.>"], deny: "b.secret" }
      subscribe: { allow: ["a.*", "b.>"], deny: ["b.secret", "*.hidden"] }
    } }
    { user: unsaid, password: p }
    { user: denied, password: p, permissions: { publish: { deny: "x.y" }, subscribe: { deny: "x.y" } } }
    { user: free, password: p, permissions: {} }
    { user: most, password: p, permissions: { publish: ">", subscribe: ">" } }
  ]
}
"#;

/// Users, and what their clients send. No message matches two subscriptions, as the order of delivery may differ.
const CONVERSATIONS: [(&str, &str); 8] = [
    ("lists", "SUB a.x 1\r\nSUB a.* 2\r\nSUB b.* 3\r\nSUB b.secret 4\r\nSUB > 5\r\nSUB * 6\r\nSUB *.x 7\r\n"),
    ("lists", "SUB a.x q 1\r\nSUB other q 2\r\nSUB b.hidden 3\r\nSUB b.hidden.x 4\r\n"),
    (
        "lists",
        "SUB b.> 1\r\nPUB b.secret 1\r\nx\r\nPUB b.ok 1\r\nx\r\nPUB other 1\r\nx\r\nPUB a 1\r\nx\r\nPUB b.x.y r 1\r\nx\r\n",
    ),
    ("unsaid", "SUB x 1\r\nSUB y 2\r\nPUB x 1\r\nx\r\nPUB y 1\r\nx\r\n"),
    ("denied", "SUB x.* 1\r\nSUB x.y 2\r\nPUB x.y 1\r\nx\r\nPUB x.z 1\r\nx\r\n"),
    ("free", "SUB > 1\r\nPUB x.y 1\r\nx\r\n"),
    ("most", "SUB > 1\r\nPUB x.y 1\r\nx\r\n"),
    ("unsaid", "PUB a\"b\\c 1\r\nx\r\nSUB caf\u{e9} 1\r\n"),
];

/// A server with this configuration.
async fn start(folder: &TempDir) -> Server {
    let file = folder.path().join("nats.conf");
    std::fs::write(&file, CONFIGURATION).unwrap();
    let options = Options::default().with_config("nats.listen: \"127.0.0.1:0\"");
    let options = options.with_argument("--embedded-nats-config").with_argument(file.display().to_string());
    Server::start_with(&folder.path().join("data"), &options).await
}

/// The lines that a user's client gets when it sends `words`.
async fn told(address: &str, user: &str, words: &str) -> Vec<String> {
    let mut client = BufReader::new(TcpStream::connect(address).await.unwrap());
    let login = format!("CONNECT {{\"verbose\":false,\"pedantic\":false,\"user\":\"{user}\",\"pass\":\"p\"}}\r\n");
    client.write_all(format!("{login}{words}PING\r\n").as_bytes()).await.unwrap();
    let mut lines = client.lines();
    let mut told = Vec::new();
    while told.last().is_none_or(|line| line != "PONG") {
        told.push(within("an answer", lines.next_line()).await.unwrap().expect("the client may go on"));
    }
    // The first is how a server greets.
    told.split_off(1)
}

#[tokio::test]
async fn permissions_are_those_of_a_nats_server_with_the_same_configuration() {
    let folder = TempDir::new().unwrap();
    let server = start(&folder).await;
    let file = folder.path().join("nats.conf");
    let Some(nats_server) = NatsServer::start(&["--config", file.to_str().unwrap()]).await else { return };
    let own: SocketAddr = server.nats.expect("it serves NATS clients");
    for (user, words) in CONVERSATIONS {
        let expected = told(&nats_server.address, user, words).await;
        assert_eq!(told(&own.to_string(), user, words).await, expected, "{user}: {words}");
    }
}

#[tokio::test]
async fn what_a_user_may_not_publish_is_not_stored_and_its_client_goes_on() {
    let folder = TempDir::new().unwrap();
    let server = start(&folder).await;
    let mut api = connect(&server).await;
    create_on(&mut api, "all", ">", "").await;
    let (sender, mut events) = tokio::sync::mpsc::unbounded_channel();
    let address = server.nats.expect("it serves NATS clients").to_string();
    let client = async |user: &str| {
        let sender = sender.clone();
        let options = ConnectOptions::with_user_and_password(user.to_owned(), "p".to_owned());
        let options = options.event_callback(move |event| {
            let _ = sender.send(event);
            std::future::ready(())
        });
        within("a connection", options.connect(&address)).await.unwrap()
    };
    let unsaid = client("unsaid").await;
    unsaid.publish("secret", "refused".into()).await.unwrap();
    unsaid.publish("x", "stored".into()).await.unwrap();
    let refusal = async {
        loop {
            if let Event::ServerError(error) = events.recv().await.unwrap() {
                return error.to_string();
            }
        }
    };
    let refusal = within("a refusal", refusal).await;
    assert!(refusal.to_lowercase().contains("permissions violation for publish to \"secret\""), "{refusal}");
    assert_eq!(values(&stored(&mut api, "all", 0, 1).await), ["stored"]);
    api.delete_stream(liftbridge_tests::api::wire::DeleteStreamRequest { name: "all".to_owned() }).await.unwrap();

    // No client reaches the subjects that the servers keep for themselves, even if it is allowed everything.
    let most = client("most").await;
    for subject in ["__cursors", "liftbridge-default.cursors", "liftbridge-default.activity"] {
        let no_responders = within("an answer", most.request(subject, "".into())).await.unwrap_err();
        assert_eq!(no_responders.kind(), RequestErrorKind::NoResponders, "{subject}");
    }
}
