//! Tests the endpoint over real sockets, with the NATS client library.

use async_nats::{Client, ConnectOptions, Event, HeaderMap, Request};
use bytes::Bytes;
use futures_util::StreamExt as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::*;
use crate::endpoint::testing::users;
use crate::testing::open_gate;
use crate::{Forbidden, MessageSink, Published, Sender, Waiting};
use liftbridge_gate::{GateConfig, ListenerLimits};

/// The timeout for each step. Nothing in a test takes this long.
const TIMEOUT: Duration = Duration::from_secs(30);

async fn within<T>(what: &str, future: impl Future<Output = T>) -> T {
    match tokio::time::timeout(TIMEOUT, future).await {
        Ok(value) => value,
        Err(_) => panic!("{what} did not happen within {TIMEOUT:?}"),
    }
}

/// A sink without streams.
struct Nowhere;

impl MessageSink for Nowhere {
    fn reaches(&mut self, _subject: &str) -> bool {
        false
    }

    fn take(&mut self, _sender: &mut Sender, _message: Published<'_>) -> Result<Option<Waiting>, Forbidden> {
        Ok(None)
    }

    fn hand_over(&mut self) -> Option<Waiting> {
        None
    }
}

fn config() -> EndpointConfig {
    EndpointConfig::new("127.0.0.1:0")
}

async fn start(config: EndpointConfig) -> Endpoint {
    let mut endpoint = Endpoint::bind(config, open_gate()).await.unwrap();
    endpoint.serve("test", "cluster", Arc::new(|| Box::new(Nowhere)));
    endpoint
}

fn url(endpoint: &Endpoint) -> String {
    format!("nats://{}", endpoint.address())
}

async fn connect(endpoint: &Endpoint) -> Client {
    connect_with(endpoint, ConnectOptions::new()).await.unwrap()
}

async fn connect_with(endpoint: &Endpoint, options: ConnectOptions) -> Result<Client, async_nats::ConnectError> {
    within("a connection", options.connect(url(endpoint))).await
}

/// Waits until the server has done everything that the client has sent.
async fn settled(client: &Client) {
    within("a flush", client.flush()).await.unwrap();
    // The answer to a request comes after the answers to everything before it.
    let no_responders = within("an answer", client.request("absent", "".into())).await;
    assert_eq!(no_responders.unwrap_err().kind(), async_nats::RequestErrorKind::NoResponders);
}

#[tokio::test]
async fn messages_headers_and_wildcards_arrive() {
    let endpoint = start(config()).await;
    let (publisher, subscriber) = (connect(&endpoint).await, connect(&endpoint).await);
    let mut messages = subscriber.subscribe("a.*").await.unwrap();
    settled(&subscriber).await;
    let mut headers = HeaderMap::new();
    headers.insert("colour", "blue");
    publisher.publish("a.b", "plain".into()).await.unwrap();
    publisher.publish_with_headers("a.c", headers.clone(), "with headers".into()).await.unwrap();
    let plain = within("a message", messages.next()).await.unwrap();
    assert_eq!((plain.subject.as_str(), &plain.payload[..], plain.headers), ("a.b", &b"plain"[..], None));
    let other = within("a message", messages.next()).await.unwrap();
    assert_eq!(
        (other.subject.as_str(), &other.payload[..], other.headers),
        ("a.c", &b"with headers"[..], Some(headers))
    );
}

#[tokio::test]
async fn a_message_as_large_as_any_arrives_and_a_larger_one_is_refused() {
    let endpoint = start(config()).await;
    let client = connect(&endpoint).await;
    let mut messages = client.subscribe("a").await.unwrap();
    let largest = vec![7; endpoint.config.limits.payload_bytes_max];
    for _ in 0..5 {
        client.publish("a", largest.clone().into()).await.unwrap();
    }
    for _ in 0..5 {
        assert!(within("a message", messages.next()).await.unwrap().payload == largest);
    }
    let mut raw = TcpStream::connect(endpoint.address()).await.unwrap();
    let mut told = String::new();
    // The client goes on sending, and still gets the reason for its disconnection.
    raw.write_all(format!("PUB a {}\r\n{}", largest.len() + 1, "x".repeat(100_000)).as_bytes()).await.unwrap();
    within("the refusal", raw.read_to_string(&mut told)).await.unwrap();
    assert!(told.ends_with("-ERR 'Maximum Payload Violation'\r\n"), "{told}");
}

#[tokio::test]
async fn requests_are_answered_and_a_missing_responder_is_not_waited_for() {
    let endpoint = start(config()).await;
    let (requester, responder) = (connect(&endpoint).await, connect(&endpoint).await);
    let no_responders = requester.request("double", "21".into()).await.unwrap_err();
    assert_eq!(no_responders.kind(), async_nats::RequestErrorKind::NoResponders);
    let mut requests = responder.queue_subscribe("double", "workers".to_owned()).await.unwrap();
    settled(&responder).await;
    let answering = tokio::spawn(async move {
        let request = requests.next().await.unwrap();
        let number: u32 = std::str::from_utf8(&request.payload).unwrap().parse().unwrap();
        responder.publish(request.reply.unwrap(), (number * 2).to_string().into()).await.unwrap();
        responder.flush().await.unwrap();
    });
    let answer = requester.send_request("double", Request::new().payload("21".into()));
    assert_eq!(&within("an answer", answer).await.unwrap().payload[..], b"42");
    answering.await.unwrap();
}

#[tokio::test]
async fn a_queue_group_shares_the_work_and_unsubscribing_after_some_messages_ends_it() {
    const COUNT: usize = 1000;
    let endpoint = start(config()).await;
    let client = connect(&endpoint).await;
    let mut members = Vec::new();
    for _ in 0..4 {
        members.push(client.queue_subscribe("work", "workers".to_owned()).await.unwrap());
    }
    let mut few = client.subscribe("work").await.unwrap();
    few.unsubscribe_after(3).await.unwrap();
    for number in 0..COUNT {
        client.publish("work", number.to_string().into()).await.unwrap();
    }
    settled(&client).await;
    client.drain().await.unwrap();
    let mut done = 0;
    for member in members {
        let count = within("the end of a subscription", member.count()).await;
        assert!(count > 0, "every member gets some");
        done += count;
    }
    assert_eq!((done, within("the end", few.count()).await), (COUNT, 3));
}

#[tokio::test]
async fn a_client_that_wants_no_echo_gets_none() {
    let endpoint = start(config()).await;
    let options = ConnectOptions::new().no_echo();
    let (client, other) = (connect_with(&endpoint, options).await.unwrap(), connect(&endpoint).await);
    let mut messages = client.subscribe("a").await.unwrap();
    client.publish("a", "own".into()).await.unwrap();
    settled(&client).await;
    other.publish("a", "other's".into()).await.unwrap();
    assert_eq!(&within("a message", messages.next()).await.unwrap().payload[..], b"other's");
}

#[tokio::test]
async fn only_clients_that_know_the_password_or_the_token_get_in() {
    let authorization = users([("ada", "one"), ("bob", "two")]);
    let endpoint = start(EndpointConfig { authorization, ..config() }).await;
    let by_password = |user: &str, password: &str| ConnectOptions::with_user_and_password(user.into(), password.into());
    settled(&connect_with(&endpoint, by_password("ada", "one")).await.unwrap()).await;
    settled(&connect_with(&endpoint, by_password("bob", "two")).await.unwrap()).await;
    for wrong in [by_password("ada", "two"), by_password("eve", "one"), ConnectOptions::new()] {
        let refused = connect_with(&endpoint, wrong).await.unwrap_err();
        assert_eq!(refused.kind(), async_nats::ConnectErrorKind::AuthorizationViolation, "{refused}");
    }
    let token = Authorization::Token(EndpointSecret::new("three"));
    let endpoint = start(EndpointConfig { authorization: token, ..config() }).await;
    settled(&connect_with(&endpoint, ConnectOptions::with_token("three".to_owned())).await.unwrap()).await;
    let refused = connect_with(&endpoint, ConnectOptions::with_token("four".to_owned())).await;
    assert!(refused.is_err());
}

#[tokio::test]
async fn clients_are_spoken_to_in_private() {
    let issued = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let key = rustls::pki_types::PrivateKeyDer::try_from(issued.signing_key.serialize_der()).unwrap();
    let provider = liftbridge_tls::crypto_provider();
    let server = rustls::ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![issued.cert.der().clone()], key)
        .map(Arc::new)
        .unwrap();
    let tls = EndpointTls {
        current: Arc::new(move || Arc::clone(&server)),
        asks_clients: false,
        handshake_time_max: TIMEOUT,
        handshake_first: HandshakeFirst::No,
    };
    let endpoint = start(EndpointConfig { tls: Some(tls.clone()), ..config() }).await;
    let mut roots = rustls::RootCertStore::empty();
    roots.add(issued.cert.der().clone()).unwrap();
    let trusting = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    let options = || ConnectOptions::new().tls_client_config(trusting.clone());
    let url = |endpoint: &Endpoint| format!("tls://localhost:{}", endpoint.address().port());
    let client = within("a connection", options().connect(url(&endpoint))).await.unwrap();
    let mut messages = client.subscribe("a").await.unwrap();
    let large = vec![7; 300_000];
    client.publish("a", large.clone().into()).await.unwrap();
    assert!(within("a message", messages.next()).await.unwrap().payload == large);

    let mut plain = TcpStream::connect(endpoint.address()).await.unwrap();
    plain.write_all(b"CONNECT {}\r\nPING\r\n").await.unwrap();
    let mut told = Vec::new();
    // How the connection ends does not matter, as long as there is no answer.
    let _ = within("the end", plain.read_to_end(&mut told)).await;
    assert!(!String::from_utf8_lossy(&told).contains("PONG"));

    let moment = Duration::from_millis(1);
    for (handshake_first, options) in [
        (HandshakeFirst::Yes, options().tls_first()),
        (HandshakeFirst::Within(TIMEOUT), options().tls_first()),
        (HandshakeFirst::Within(moment), options()),
    ] {
        let tls = EndpointTls { handshake_first, ..tls.clone() };
        let endpoint = start(EndpointConfig { tls: Some(tls), ..config() }).await;
        within("a connection", options.connect(url(&endpoint))).await.unwrap();
    }
}

#[tokio::test]
async fn one_client_too_many_is_turned_away_until_another_goes() {
    let limits = EndpointLimits { connections_max: 1, ..EndpointLimits::default() };
    let endpoint = start(EndpointConfig { limits, ..config() }).await;
    let mut first = TcpStream::connect(endpoint.address()).await.unwrap();
    let mut greeting = [0; 5];
    within("a greeting", first.read_exact(&mut greeting)).await.unwrap();
    let mut told = String::new();
    let mut second = TcpStream::connect(endpoint.address()).await.unwrap();
    within("the refusal", second.read_to_string(&mut told)).await.unwrap();
    let (greeting, refusal) = told.split_once("\r\n").unwrap();
    assert!(greeting.starts_with("INFO {"), "{greeting}");
    assert_eq!(refusal, "-ERR 'maximum connections exceeded'\r\n");
    drop(first);
    let mut tries = tokio::time::interval(Duration::from_millis(5));
    let let_in = async {
        while connect_with(&endpoint, ConnectOptions::new()).await.is_err() {
            tries.tick().await;
        }
    };
    within("room for another", let_in).await;
}

#[tokio::test]
async fn silent_clients_are_sent_away() {
    let short = Duration::from_millis(1);
    let never = TIMEOUT * 2;
    let token = Authorization::Token(EndpointSecret::new("secret"));
    let strict =
        EndpointConfig { authorization: token, authorization_time_max: short, ping_interval: never, ..config() };
    let asking = EndpointConfig { ping_interval: short, ..config() };
    for (config, last_words) in [(strict, "-ERR 'Authentication Timeout'\r\n"), (asking, "-ERR 'Stale Connection'\r\n")]
    {
        let endpoint = start(config).await;
        let mut silent = TcpStream::connect(endpoint.address()).await.unwrap();
        let mut told = String::new();
        within("the last words", silent.read_to_string(&mut told)).await.unwrap();
        assert!(told.ends_with(last_words), "{told}");
    }
}

#[tokio::test]
async fn a_client_that_does_not_read_is_cut_off() {
    let limits = EndpointLimits { pending_bytes_max: 1024 * 1024, ..EndpointLimits::default() };
    let endpoint = start(EndpointConfig { limits, ..config() }).await;
    let publisher = connect(&endpoint).await;
    let mut slow = TcpStream::connect(endpoint.address()).await.unwrap();
    slow.write_all(b"SUB a 1\r\nPING\r\n").await.unwrap();
    let mut told = Vec::new();
    while !told.ends_with(b"PONG\r\n") {
        within("a pong", slow.read_buf(&mut told)).await.unwrap();
    }
    let is_there = || endpoint.network().has_interest("a");
    assert!(is_there());
    let publishing = async {
        while is_there() {
            publisher.publish("a", vec![7; 100_000].into()).await.unwrap();
            publisher.flush().await.unwrap();
        }
    };
    within("the end of a slow client", publishing).await;
    settled(&publisher).await;
}

/// Here there is only room for one message of the largest size at a time.
#[tokio::test]
async fn half_sent_messages_take_no_more_than_their_part_of_memory() {
    const BYTES: usize = 1024 * 1024;
    let limits = ListenerLimits { request_bytes: 0, request_time: Duration::from_secs(1), ..ListenerLimits::default() };
    let gate = Gate::new(GateConfig { limits, ..GateConfig::default() });
    let broker = crate::testing::broker_with_orders(BYTES).await;
    gate.attach(&broker, liftbridge_audit::AuditLog::off());
    let mut endpoint = Endpoint::bind(config(), gate).await.unwrap();
    endpoint.serve("test", "cluster", Arc::new(|| Box::new(Nowhere)));
    let (publisher, subscriber) = (connect(&endpoint).await, connect(&endpoint).await);
    let mut messages = subscriber.subscribe("a").await.unwrap();
    settled(&subscriber).await;
    let mut half = TcpStream::connect(endpoint.address()).await.unwrap();
    half.write_all(format!("PING\r\nPUB a {BYTES}\r\nthe beginning of").as_bytes()).await.unwrap();
    let mut told = Vec::new();
    while !told.ends_with(b"PONG\r\n") {
        within("a pong", half.read_buf(&mut told)).await.unwrap();
    }
    publisher.publish("a", "small".into()).await.unwrap();
    assert_eq!(&within("a small message", messages.next()).await.unwrap().payload[..], b"small");
    publisher.publish("a", vec![7; BYTES].into()).await.unwrap();
    let mut last_words = String::new();
    within("the end of who never finishes", half.read_to_string(&mut last_words)).await.unwrap();
    assert_eq!(last_words, "", "a client that is told something may never connect again");
    assert_eq!(within("a large message", messages.next()).await.unwrap().payload.len(), BYTES);
}

#[tokio::test]
async fn streams_reach_subscribers_and_know_whether_there_are_any() {
    let endpoint = start(config()).await;
    let (client, network) = (connect(&endpoint).await, endpoint.network());
    assert!(!network.has_interest("a.b"));
    let mut messages = client.subscribe("a.>").await.unwrap();
    settled(&client).await;
    assert!(network.has_interest("a.b"));
    network.publish("a.b", "stored".into());
    let message = within("a message", messages.next()).await.unwrap();
    assert_eq!(&message.payload[..], b"stored");
}

#[tokio::test]
async fn a_server_that_stops_says_so_and_still_delivers_everything_published_before() {
    let endpoint = start(config()).await;
    let (sender, mut events) = tokio::sync::mpsc::unbounded_channel();
    let options = ConnectOptions::new().event_callback(move |event| {
        let _ = sender.send(event);
        std::future::ready(())
    });
    let client = connect_with(&endpoint, options).await.unwrap();
    let mut messages = client.subscribe("a").await.unwrap();
    settled(&client).await;
    within("the beginning of the end", endpoint.begin_stop()).await;
    let until_told = async { while events.recv().await.unwrap() != Event::LameDuckMode {} };
    within("the news", until_told).await;
    endpoint.network().publish("a", "last".into());
    within("the end", endpoint.stop(TIMEOUT)).await;
    assert_eq!(&within("a message", messages.next()).await.unwrap().payload[..], b"last");
    let until_over = async { while events.recv().await.unwrap() != Event::Disconnected {} };
    within("the end of the connection", until_over).await;
}

/// Streams that never have room. The first message gives a permit.
struct Full(Arc<tokio::sync::Notify>);

impl MessageSink for Full {
    fn reaches(&mut self, _subject: &str) -> bool {
        true
    }

    fn take(&mut self, _sender: &mut Sender, _message: Published<'_>) -> Result<Option<Waiting>, Forbidden> {
        self.0.notify_one();
        Ok(Some(Box::pin(std::future::pending())))
    }

    fn hand_over(&mut self) -> Option<Waiting> {
        None
    }
}

#[tokio::test]
async fn a_client_that_waits_for_room_leaves_with_the_addresses_of_the_others_when_the_cluster_is_lost() {
    let mut endpoint = Endpoint::bind(config(), open_gate()).await.unwrap();
    let waits = Arc::new(tokio::sync::Notify::new());
    let told = Arc::clone(&waits);
    endpoint.serve("test", "cluster", Arc::new(move || Box::new(Full(Arc::clone(&told)))));
    let [linked, unlinked] = ["b", "c"].map(|id| liftbridge_types::BrokerId::new(id).unwrap());
    endpoint.terms.change(|terms| {
        let urls = &mut terms.info.connect_urls;
        urls.set(&linked, Some("b:1"))
            && urls.set(&unlinked, Some("c:1"))
            && urls.unlink(&unlinked, std::time::Instant::now())
    });
    let mut client = TcpStream::connect(endpoint.address()).await.unwrap();
    client.write_all(b"CONNECT {\"protocol\":1,\"verbose\":false}\r\nPING\r\nPUB a 1\r\n1\r\n").await.unwrap();
    within("the message", waits.notified()).await;
    set_cluster_lost(&endpoint.terms, &endpoint.rules, true);
    let mut heard = String::new();
    within("the end", client.read_to_string(&mut heard)).await.unwrap();
    assert!(heard.ends_with("\"connect_urls\":[\"b:1\",\"c:1\"]}\r\n") && !heard.contains("-ERR"), "{heard}");
}

/// Streams that store messages only when they are handed over.
#[derive(Clone, Default)]
struct Patient {
    taken: Vec<Bytes>,
    stored: Arc<parking_lot::Mutex<Vec<Bytes>>>,
}

impl MessageSink for Patient {
    fn reaches(&mut self, _subject: &str) -> bool {
        true
    }

    fn take(&mut self, _sender: &mut Sender, message: Published<'_>) -> Result<Option<Waiting>, Forbidden> {
        self.taken.push(message.payload);
        Ok(None)
    }

    fn hand_over(&mut self) -> Option<Waiting> {
        let (stored, mut taken) = (Arc::clone(&self.stored), std::mem::take(&mut self.taken));
        Some(Box::pin(async move { stored.lock().append(&mut taken) }))
    }
}

#[tokio::test]
async fn messages_published_before_a_mistake_are_stored() {
    let streams = Patient::default();
    let mut endpoint = Endpoint::bind(config(), open_gate()).await.unwrap();
    let sink = streams.clone();
    endpoint.serve("test", "cluster", Arc::new(move || Box::new(sink.clone())));
    let mut client = TcpStream::connect(endpoint.address()).await.unwrap();
    client.write_all(b"PUB a 1\r\n1\r\nPUB a 1\r\n2\r\nNONSENSE\r\n").await.unwrap();
    let mut heard = String::new();
    within("the end", client.read_to_string(&mut heard)).await.unwrap();
    assert!(heard.ends_with("-ERR 'Unknown Protocol Operation'\r\n"), "{heard}");
    assert_eq!(*streams.stored.lock(), ["1", "2"]);
}
