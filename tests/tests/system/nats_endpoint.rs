//! NATS clients of the servers themselves: of one server alone, and of three that share their clients' subscriptions.

use std::sync::atomic::Ordering;
use std::time::Duration;

use async_nats::{Client, ConnectOptions, Event, RequestErrorKind, Subscriber};
use futures_util::StreamExt as _;
use liftbridge_tests::cluster::Cluster;
use liftbridge_tests::server::{Options, Server, within};
use rustix::process::Signal;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

const LISTEN: &str = "nats: {embedded: true, listen: \"127.0.0.1:0\"}";

async fn connect(server: &Server) -> Client {
    connect_with(server, ConnectOptions::new()).await.expect("a NATS client is let in")
}

async fn connect_with(server: &Server, options: ConnectOptions) -> Result<Client, async_nats::ConnectError> {
    let address = server.nats.expect("it serves NATS clients");
    within("a connection", options.connect(format!("nats://{address}"))).await
}

/// The text of the next message.
async fn next(messages: &mut Subscriber) -> String {
    let message = within("a message", messages.next()).await.expect("the subscription goes on");
    String::from_utf8(message.payload.to_vec()).expect("a text")
}

/// Answers every request with `name`.
async fn respond(client: Client, subject: &'static str, name: String) {
    let mut requests = client.queue_subscribe(subject, "responders".to_owned()).await.expect("a subscription");
    tokio::spawn(async move {
        while let Some(request) = requests.next().await {
            let reply = request.reply.expect("requests name where the answer goes");
            client.publish(reply, name.clone().into()).await.expect("a running client");
        }
    });
}

/// Repeats a request until a client responds. Returns the response, which names that client.
async fn ask(client: &Client, subject: &'static str) -> String {
    let answered = async {
        loop {
            match client.request(subject, "".into()).await {
                Ok(answer) => return String::from_utf8(answer.payload.to_vec()).expect("a text"),
                Err(error) => assert_eq!(error.kind(), RequestErrorKind::NoResponders, "{error}"),
            }
        }
    };
    within("a responder", answered).await
}

#[tokio::test]
async fn a_client_is_served_counted_and_told_when_the_server_stops() {
    let data = TempDir::new().unwrap();
    let server = Server::start_with(&data.path().join("data"), &Options::default().with_config(LISTEN)).await;
    let (sender, mut events) = tokio::sync::mpsc::unbounded_channel();
    let options = ConnectOptions::new().event_callback(move |event| {
        let _ = sender.send(event);
        std::future::ready(())
    });
    let client = connect_with(&server, options).await.unwrap();
    let mut messages = client.subscribe("a.*").await.unwrap();
    client.publish("a.b", "hello".into()).await.unwrap();
    assert_eq!(next(&mut messages).await, "hello");
    let (_, page) = server.http_get("/metrics").await;
    for line in ["liftbridge_nats_endpoint_connections 1", "liftbridge_nats_endpoint_messages_out_total 1"] {
        assert!(page.lines().any(|found| found == line), "{line} in\n{page}");
    }
    server.stop().await;
    let told = async { while events.recv().await != Some(Event::LameDuckMode) {} };
    within("the news that the server stops", told).await;
}

#[tokio::test]
async fn the_log_says_what_to_do_about_clients_that_do_not_read() {
    let folder = TempDir::new().unwrap();
    let file = folder.path().join("nats.conf");
    std::fs::write(&file, "{\"port\": -1, \"max_pending\": \"2MB\"}").unwrap();
    let options = Options::default().with_argument("--embedded-nats-config").with_argument(file.display().to_string());
    let server = Server::start_with(&folder.path().join("data"), &options).await;
    let mut slow = TcpStream::connect(server.nats.expect("it serves NATS clients")).await.unwrap();
    slow.write_all(b"SUB a 1\r\n").await.unwrap();
    let publisher = connect(&server).await;
    let publishing = async {
        loop {
            publisher.publish("a", vec![0; 100_000].into()).await.unwrap();
            publisher.flush().await.unwrap();
        }
    };
    let told = server.stderr().line_with("do not read fast enough");
    let line = tokio::select! {
        line = within("a warning", told) => line.unwrap(),
        () = publishing => unreachable!("it goes on for ever"),
    };
    assert!(line.contains("WARN") && line.contains("queue group"), "{line}");
}

#[tokio::test]
async fn a_nats_server_configuration_says_who_gets_in_and_a_bad_one_is_refused_with_its_line() {
    let folder = TempDir::new().unwrap();
    let file = folder.path().join("nats.conf");
    let options = Options::default().with_argument("--embedded-nats-config").with_argument(file.display().to_string());
    std::fs::write(&file, "listen: \"127.0.0.1:-1\"\nauthorization { user: ada, password: secret }\n").unwrap();
    let server = Server::start_with(&folder.path().join("data"), &options).await;
    assert!(connect_with(&server, ConnectOptions::new()).await.is_err());
    let known = ConnectOptions::with_user_and_password("ada".to_owned(), "secret".to_owned());
    connect_with(&server, known).await.expect("a user gets in");
    server.stop().await;

    std::fs::write(&file, "port: -1\njetstream { store_dir: /data }\n").unwrap();
    let refusal = Server::try_start(&folder.path().join("data"), &options).await.expect_err("a refusal");
    let line = refusal.stderr.lines().last().unwrap_or_default();
    assert!(line.contains("line 2: `jetstream`") && line.contains("nats.conf"), "{line}");
}

#[tokio::test]
async fn sighup_lets_new_users_in_and_sends_those_away_that_are_gone() {
    let folder = TempDir::new().unwrap();
    let file = folder.path().join("nats.conf");
    let options = Options::default().with_argument("--embedded-nats-config").with_argument(file.display().to_string());
    let write = |users: &str| {
        std::fs::write(&file, format!("listen: \"127.0.0.1:-1\"\nauthorization {{ users: [{users}] }}\n")).unwrap();
    };
    let user = |name: &str| ConnectOptions::with_user_and_password(name.to_owned(), name.to_owned());
    write("{user: ada, password: ada}, {user: bob, password: bob}");
    let server = Server::start_with(&folder.path().join("data"), &options).await;
    let ada = connect_with(&server, user("ada")).await.unwrap();
    let (sender, mut events) = tokio::sync::mpsc::unbounded_channel();
    let told = user("bob").event_callback(move |event| {
        let _ = sender.send(event);
        std::future::ready(())
    });
    let _bob = connect_with(&server, told).await.unwrap();

    write("{user: ada, password: ada}, {user: eve, password: eve}");
    server.signal(Signal::HUP);
    let sent_away = async { while events.recv().await != Some(Event::Disconnected) {} };
    within("the end of a user who is gone", sent_away).await;
    assert!(connect_with(&server, user("bob")).await.is_err());
    connect_with(&server, user("eve")).await.expect("a new user gets in");

    write("{user: absent}");
    server.signal(Signal::HUP);
    within("the complaint", server.stderr().line_with("a user needs")).await.expect("the mistake is named");
    connect_with(&server, user("eve")).await.expect("nothing has changed");
    std::fs::write(&file, "").unwrap();
    server.signal(Signal::HUP);
    within("the complaint", server.stderr().line_with("it says nothing")).await.expect("an empty file is refused");
    assert!(connect_with(&server, ConnectOptions::new()).await.is_err());
    within("a flush", ada.flush()).await.expect("who may stay was not disturbed");
    assert_eq!(ada.statistics().connects.load(Ordering::Relaxed), 1);

    std::fs::write(&file, "listen: \"127.0.0.1:-1\"\n").unwrap();
    server.signal(Signal::HUP);
    let warning = within("a warning", server.stderr().line_with("without a password or token")).await.unwrap();
    assert!(warning.contains("WARN"), "{warning}");
    connect_with(&server, ConnectOptions::new()).await.expect("a client without a password gets in");
}

#[tokio::test]
async fn a_client_whose_server_dies_goes_on_at_another_one() {
    let mut cluster = Cluster::start(3, &Options::default().with_config(LISTEN)).await;
    let other = connect(cluster.members[0].running()).await;
    let client = connect_to_one_of(3, cluster.members[2].running()).await;
    let mut messages = client.subscribe("a").await.unwrap();
    cluster.member("node-2").kill().await;
    let heard = async {
        loop {
            other.publish("a", "still there".into()).await.unwrap();
            if let Ok(message) = tokio::time::timeout(Duration::from_millis(100), messages.next()).await {
                return message.expect("the subscription goes on");
            }
        }
    };
    within("a message by way of another server", heard).await;
    // The servers no longer name the dead one to clients that connect.
    connect_to_one_of(2, cluster.members[0].running()).await;
}

#[tokio::test]
async fn a_server_that_has_lost_its_cluster_names_the_others_and_sends_its_clients_away() {
    let mut cluster = Cluster::start(3, &Options::default().with_config(LISTEN)).await;
    let addresses = Vec::from_iter(cluster.members.iter().map(|member| member.running().nats.unwrap()));
    connect_to_one_of(3, cluster.members[0].running()).await;
    let visit = async |lines: &str| {
        let mut socket = TcpStream::connect(addresses[0]).await.unwrap();
        let lines = format!("CONNECT {{\"protocol\":1,\"verbose\":false}}\r\nPING\r\n{lines}");
        socket.write_all(lines.as_bytes()).await.unwrap();
        socket
    };
    let until_closed = async |mut socket: TcpStream| {
        let mut heard = String::new();
        within("the end of the connection", socket.read_to_string(&mut heard)).await.unwrap();
        let info = heard.lines().rfind(|line| line.starts_with("INFO")).unwrap();
        assert!(addresses.iter().all(|it| info.contains(&format!("\"{it}\""))) && !heard.contains("-ERR"), "{heard}");
        heard
    };
    let earlier = visit("").await;
    cluster.member("node-1").kill().await;
    cluster.member("node-2").kill().await;
    until_closed(earlier).await;
    let heard = until_closed(visit("SUB a 1\r\nPUB a 6\r\nserved\r\n").await).await;
    assert!(heard.contains("MSG a 1 6\r\nserved"), "{heard}");
}

/// A client that was told of so many servers when it connected: this library does not listen to later news.
async fn connect_to_one_of(count: usize, server: &Server) -> Client {
    let told = async {
        loop {
            let client = connect(server).await;
            if client.server_info().connect_urls.len() == count {
                return client;
            }
        }
    };
    within("a client that knows all servers", told).await
}

#[tokio::test]
async fn every_server_of_a_cluster_serves_every_subject() {
    let mut cluster = Cluster::start(3, &Options::default().with_config(LISTEN)).await;
    let mut clients = Vec::new();
    for member in &cluster.members {
        // Each stays with its server: else it would respond from another one when that is gone.
        let faithful = ConnectOptions::new().ignore_discovered_servers();
        clients.push(connect_with(member.running(), faithful).await.expect("a NATS client is let in"));
    }
    // Each client hears every client's message once.
    let mut heard = Vec::new();
    for (client, subject) in clients.iter().zip(["news.*", "news.>", "*.all"]) {
        heard.push(client.subscribe(subject).await.unwrap());
        client.flush().await.unwrap();
    }
    for client in &clients {
        respond(client.clone(), "shared", "responder".to_owned()).await;
    }
    const SUBJECTS: [&str; 3] = ["only.0", "only.1", "only.2"];
    for (client, subject) in clients.iter().zip(SUBJECTS) {
        respond(client.clone(), subject, subject.to_owned()).await;
    }
    // A server that passes an answer on knows the subscription for it, and so every one made before that.
    for client in &clients {
        for subject in SUBJECTS {
            assert_eq!(ask(client, subject).await, subject);
        }
        assert_eq!(ask(client, "shared").await, "responder");
    }
    for (client, text) in clients.iter().zip(["0", "1", "2"]) {
        client.publish("news.all", text.into()).await.unwrap();
        for messages in &mut heard {
            assert_eq!(next(messages).await, text);
        }
    }

    // Requests to a client of a dead server have no responder. They have one again once the server is back.
    cluster.member("node-2").kill().await;
    let gone = async {
        let is_gone = |error: async_nats::RequestError| error.kind() == RequestErrorKind::NoResponders;
        while !clients[0].request("only.2", "".into()).await.is_err_and(is_gone) {}
    };
    within("the end of a responder", gone).await;
    cluster.member("node-2").restart().await;
    let client = connect(cluster.members[2].running()).await;
    respond(client, "only.2", "again".to_owned()).await;
    assert_eq!(ask(&clients[0], "only.2").await, "again");
}
