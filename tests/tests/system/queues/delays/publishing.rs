//! Each protocol can delay a message. A bad delay is refused, or ignored if its publisher would not hear of that.

use std::fmt::Display;

use futures_util::{SinkExt as _, StreamExt as _};
use liftbridge_client::{Header, Record};
use liftbridge_tests::api;
use liftbridge_tests::misbehaving::{KafkaLink, Listeners, with_all_listeners};
use liftbridge_types::{DELAY_HEADER, DELIVER_AT_HEADER};
use serde_json::json;
use tokio::net::TcpStream;

use super::*;
use crate::http::client::post;

const PUBLISH: &str = "/v1/streams/orders/publish";
const BAD_DELAYS: &str = "liftbridge_bad_delays_total";
const CREATE: &str = "streams create --name orders --subject orders --retention-max-age 2h";
const BEYOND_RETENTION: Duration = Duration::from_hours(3);

async fn shop_with_all_listeners() -> Shop {
    let directory = TempDir::new().unwrap();
    let server = Server::start_with(&directory.path().join("data"), &with_all_listeners(Options::default())).await;
    run(&server, CREATE).await;
    run(&server, "queues create billing --streams orders").await;
    Shop { client: client_of(&server).await, server, directory }
}

#[track_caller]
fn assert_names_delay(refusal: impl Display) {
    assert!(refusal.to_string().contains("`Liftbridge-Delay`"), "{refusal}");
}

/// The stream has this many messages, and all of them wait.
async fn assert_all_wait(shop: &Shop, count: u64) {
    until(&shop.client, "billing", |partition| partition.delayed == count && is_done(partition)).await;
    assert_eq!(shop.run("subscribe orders --values").await.lines().count() as u64, count);
}

/// The next job has this bad delay, and is the only one that `server` has counted.
async fn assert_is_ignored(server: &Server, delay: &str) {
    let mut worker = client_of(server).await.queue("billing").open().await.unwrap();
    let job = next(&mut worker).await;
    assert_eq!(header(job.message(), "Ignored-Delay"), Some(delay));
    assert_eq!(header(job.message(), DELAY_HEADER), None);
    assert_eq!(server.metric(BAD_DELAYS).await.to_string(), "1");
}

#[tokio::test]
async fn each_kind_of_bad_delay_is_refused_and_reaches_no_other_stream_on_the_subject() {
    let shop = shop_with_all_listeners().await;
    shop.run("streams create --name copies --subject orders").await;
    let refusals = [
        ("--header Liftbridge-Delay=soon", "`Liftbridge-Delay` must be a number"),
        ("--header Liftbridge-Deliver-At=2026-12-24T10:00:00", "`Liftbridge-Deliver-At` is ambiguous"),
        ("--deliver-at 2026-12-24T10:00:00", "is ambiguous"),
        ("--delay 1s --header Liftbridge-Deliver-At=0", "both headers"),
        ("--delay 31d", "`Liftbridge-Delay` can delay a message by at most 30d"),
        ("--deliver-at +3h --ack leader", "`Liftbridge-Deliver-At` delays the message beyond the stream's retention"),
        ("--delay 1h --ttl 1m", "`Liftbridge-Delay` delays the message beyond its time to live"),
        ("--delay 3h --transaction", "`Liftbridge-Delay` delays the message beyond the stream's retention of 2h"),
    ];
    for (flags, reason) in refusals {
        let line = format!("publish orders job {flags}");
        let ran = admin(&shop.server, &Vec::from_iter(line.split(' '))).await;
        assert!(ran.code != 0 && ran.stderr.contains(reason), "{flags}: {ran:?}");
    }
    for stream in ["orders", "copies"] {
        assert_eq!(shop.run(&format!("subscribe {stream} --values")).await, "");
    }
}

#[tokio::test]
async fn by_grpc() {
    let shop = shop_with_all_listeners().await;
    let good = || Outgoing::new("job").delay(LONG).ack(AckPolicy::All);
    let bad = || good().delay(BEYOND_RETENTION);
    assert_names_delay(shop.client.publish_to_subject("orders", bad()).await.unwrap_err());
    assert_names_delay(shop.client.publish_atomic("orders", vec![good(), bad()]).await.unwrap_err());

    // Only the bad message of a pipeline fails.
    let pipeline = shop.client.producer();
    let before = pipeline.publish("orders", good()).await.unwrap();
    let refused = pipeline.publish("orders", bad()).await.unwrap();
    let after = pipeline.publish("orders", good()).await.unwrap();
    before.await.unwrap();
    assert_names_delay(refused.await.unwrap_err());
    after.await.unwrap();

    let batches = shop.client.producer_for("orders").build().await.unwrap();
    let record = Record::new("job");
    assert_names_delay(batches.send(record.delay(Duration::from_hours(721))).await.unwrap_err());
    assert_names_delay(batches.send(record.delay(BEYOND_RETENTION)).await.unwrap().await.unwrap_err());
    batches.send(record.delay(LONG)).await.unwrap().await.unwrap();
    batches.send(record.deliver_at(SystemTime::now() + LONG)).await.unwrap().await.unwrap();

    shop.run("publish orders job --transaction --delay 1h").await;
    assert_all_wait(&shop, 5).await;
    shop.client.publish("orders", bad().ack(AckPolicy::None)).await.unwrap();
    assert_is_ignored(&shop.server, "3h").await;
}

#[tokio::test]
async fn by_http_and_websocket() {
    let shop = shop_with_all_listeners().await;
    let raw = |query: &str| post(&shop.server, &format!("{PUBLISH}/raw{query}"), "job");
    raw("?delay=3600").send().await.json(200);
    raw("?deliver_at=%2B1h").send().await.json(200);
    raw("").header("liftbridge-delay", "1h").send().await.json(200);
    raw("").header("x-liftbridge-deliver-at", "+1h").send().await.json(200);
    for query in ["?delay=soon", "?delay=3h&ack=none", "?delay=1h&ttl=60", "?delay=1&deliver_at=0"] {
        assert_names_delay(raw(query).send().await.refusal(400, "bad_row"));
    }

    let message = |delay| json!({ "value": "job", "headers": { DELAY_HEADER: delay } });
    let body = json!([message("1h"), message("3h")]).to_string();
    let rows = |rule| post(&shop.server, &format!("{PUBLISH}/json?as=messages&bad_rows={rule}"), body.clone());
    assert_eq!(rows("refuse").send().await.refusal(400, "bad_row")["published"], 0);
    assert_eq!(rows("skip").send().await.json(200)["published"], 1);

    let url = format!("ws://{}/v1/streams/orders/messages", shop.server.http);
    let connection = TcpStream::connect(shop.server.http).await.unwrap();
    let (mut socket, _) = tokio_tungstenite::client_async(url, connection).await.unwrap();
    for (delay, answer) in [("3h", "`Liftbridge-Delay`"), ("1h", "\"ack\"")] {
        let frame = json!({ "publish": { "id": 1, "value": "job", "headers": { DELAY_HEADER: delay } } });
        socket.send(frame.to_string().into()).await.unwrap();
        within(answer, async { while !socket.next().await.unwrap().unwrap().to_string().contains(answer) {} }).await;
    }
    assert_all_wait(&shop, 6).await;
}

#[tokio::test]
async fn by_kafka() {
    let shop = shop_with_all_listeners().await;
    let mut kafka = KafkaLink::open(&Listeners::of(&shop.server, None), None).await.unwrap();
    let batch = |delay: &'static str, acks| {
        let headers = [Header { name: DELAY_HEADER.into(), value: delay.into() }];
        KafkaLink::batch_with_headers("orders", b"job", &headers, 1, acks)
    };
    kafka.send(&batch("3h", 1)).await.unwrap();
    let refusal = kafka.stored().await.unwrap_err();
    assert!(refusal.to_string().contains("INVALID_RECORD"), "{refusal}");
    assert_names_delay(refusal);
    kafka.send(&batch("1h", 0)).await.unwrap();
    assert_all_wait(&shop, 1).await;
    kafka.send(&batch("3h", 0)).await.unwrap();
    assert_is_ignored(&shop.server, "3h").await;
}

#[tokio::test]
async fn by_nats() {
    let shop = shop_with_all_listeners().await;
    let nats = async_nats::connect(shop.server.nats.unwrap().to_string()).await.unwrap();
    let headers = |delay: &str| {
        let mut headers = async_nats::HeaderMap::new();
        headers.insert(DELAY_HEADER, delay);
        headers
    };
    let mut asking = headers("3h");
    asking.insert("Liftbridge-Ack", "all");
    let answer = nats.request_with_headers("orders", asking, "job".into()).await.unwrap();
    assert_names_delay(String::from_utf8_lossy(&answer.payload));
    nats.publish_with_headers("orders", headers("1h"), "job".into()).await.unwrap();
    assert_all_wait(&shop, 1).await;
    nats.publish_with_headers("orders", headers("soon"), "job".into()).await.unwrap();
    assert_is_ignored(&shop.server, "soon").await;
}

#[tokio::test]
async fn a_server_that_forwards_a_message_checks_its_delay() {
    let cluster = Cluster::start(2, &Options::default()).await;
    let first = &cluster.members[0];
    run(first.running(), CREATE).await;
    run(first.running(), "queues create billing --streams orders").await;
    let leader = cluster.until("a leader", &first.id, "orders", |_| true).await.leader;
    let other = cluster.other_than(&leader);
    let mut grpc = api::connect(other).await;
    let mut request = api::publish("orders", 0, "job");
    request.headers.insert(DELAY_HEADER.to_owned(), "3h".into());
    assert_names_delay(grpc.publish(request.clone()).await.unwrap_err().message());
    request.set_ack_policy(api::wire::AckPolicy::None);
    grpc.publish(request).await.unwrap();
    assert_is_ignored(other, "3h").await;
}

#[tokio::test]
async fn delays_wait_for_their_feature_level() {
    let directory = TempDir::new().unwrap();
    let options = Options::default().with_config("clustering.upgrade.finalize: manual");
    let server = Server::start_with(&directory.path().join("data"), &options).await;
    run(&server, CREATE).await;
    let client = client_of(&server).await;
    let message = Outgoing::new("job").deliver_at(SystemTime::now() + LONG);
    let refusal = client.publish_acked("orders", message.clone()).await.unwrap_err().to_string();
    assert!(refusal.contains(&format!("`{DELIVER_AT_HEADER}` needs feature level 17")), "{refusal}");
    run(&server, "cluster upgrade finalize --yes").await;
    client.publish_acked("orders", message).await.unwrap();
}
