//! A subscription of the Rust client gets the same messages from `Read` as from `Subscribe`.

use std::time::Duration;

use futures_util::StreamExt;
use liftbridge_client::{
    Client, Header, NewStream, Offset, Outgoing, PartitionId, ReceivedMessage, Record, SettingOverrides, Start, Stop,
    Subscribe, SubscribeError,
};
use liftbridge_tests::server::{Options, Server, next_check, within};
use tempfile::TempDir;

/// A server, a client that reads batches from it, and one that does not.
struct BothWays {
    server: Server,
    client: Client,
    single: Client,
    _data: TempDir,
}

impl BothWays {
    async fn start() -> Self {
        let data = TempDir::new().unwrap();
        let with_nats = Options::default().with_config("nats: {embedded: true, listen: \"127.0.0.1:0\"}");
        let server = Server::start_with(&data.path().join("data"), &with_nats).await;
        let builder = || Client::builder([server.grpc.to_string()]);
        let client = builder().connect().await.unwrap();
        let single = builder().without_batches().connect().await.unwrap();
        Self { server, client, single, _data: data }
    }

    /// The messages, which are the same both ways.
    async fn read(&self, subscribe: Subscribe) -> Vec<ReceivedMessage> {
        let messages = read(&self.client, subscribe.clone()).await;
        assert!(messages == read(&self.single, subscribe.clone()).await, "{subscribe:?}");
        messages
    }

    /// Waits until the stream has messages at just these offsets.
    async fn until_left(&self, stream: &str, expected: &[u64]) {
        within("the messages that stay", async {
            while offsets(&read(&self.single, whole(stream)).await) != expected {
                next_check().await;
            }
        })
        .await;
    }
}

async fn read(client: &Client, subscribe: Subscribe) -> Vec<ReceivedMessage> {
    within("all messages", client.subscribe(subscribe).await.unwrap().map(Result::unwrap).collect()).await
}

fn whole(stream: &str) -> Subscribe {
    Subscribe::new(stream).start(Start::Earliest).stop(Stop::Latest)
}

fn between(stream: &str, first: u64, last: u64) -> Subscribe {
    Subscribe::new(stream).start(Start::Offset(Offset::new(first))).stop(Stop::Offset(Offset::new(last)))
}

fn offsets(messages: &[ReceivedMessage]) -> Vec<u64> {
    messages.iter().map(|message| message.offset.get()).collect()
}

#[tokio::test]
async fn keys_headers_and_subjects_are_the_same() {
    let both = BothWays::start().await;
    both.client.create_stream(NewStream::new("wild").subject("shop.*")).await.unwrap();
    let nats = async_nats::connect(format!("nats://{}", both.server.nats.unwrap())).await.unwrap();
    nats.publish_with_reply("shop.north", "answers.7", "from NATS".into()).await.unwrap();
    let wild = both.read(between("wild", 0, 0)).await;
    assert_eq!((&*wild[0].subject, &*wild[0].reply_subject), ("shop.north", "answers.7"));

    both.client.create_stream(NewStream::new("orders").subject("größe").partitions(2)).await.unwrap();
    let second = PartitionId::new(1).unwrap();
    for message in [Outgoing::new("").key(""), Outgoing::new("value").key("key").header("a", "1").header("b", "")] {
        both.client.publish_acked("orders", message.partition(second)).await.unwrap();
    }
    let orders = both.read(whole("orders").partition(second)).await;
    assert_eq!((&*orders[0].subject, &orders[0].key, orders[1].headers.len()), ("größe.1", &None, 4));
    let all = both.client.subscribe_all(whole("orders")).await.unwrap().map(Result::unwrap);
    assert_eq!(all.collect::<Vec<_>>().await, orders);

    let (_, metrics) = both.server.http_get("/metrics").await;
    assert!(metrics.contains("\"Read\"") && metrics.contains("\"Subscribe\""), "both calls were used: {metrics}");
}

#[tokio::test]
async fn starts_and_stops_inside_of_batches_are_the_same() {
    const COUNT: u64 = 5000;
    let both = BothWays::start().await;
    for codec in ["none", "zstd"] {
        both.client.create_stream(NewStream::new(codec)).await.unwrap();
        let producer = both.client.producer_for(codec).compression(codec.parse().unwrap()).build().await.unwrap();
        for number in 0..COUNT {
            drop(producer.send(Record::new(&format!("{number:500}")).key(&number.to_string())).await.unwrap());
        }
        producer.flush().await;
        let all = both.read(whole(codec)).await;
        assert!(offsets(&all).into_iter().eq(0..COUNT));
        assert!(both.read(between(codec, 700, 3003)).await == all[700..=3003]);
        assert_eq!(both.read(between(codec, 1201, 1201)).await, all[1201..=1201]);
        let by_time = Subscribe::new(codec).start(Start::Time(all[2500].time)).stop(Stop::Time(all[2502].time));
        assert_eq!(both.read(by_time).await, all[2500..=2502]);
        assert_eq!(both.read(whole(codec).start(Start::Latest)).await, all[4999..]);
    }
}

#[tokio::test]
async fn compacted_and_expired_messages_are_missing_both_ways() {
    let both = BothWays::start().await;
    let compacted = SettingOverrides {
        compact_enabled: Some(true),
        cleaner_interval: Some(Duration::from_secs(1)),
        segment_max_bytes: Some(1),
        ..SettingOverrides::default()
    };
    both.client.create_stream(NewStream::new("compacted").settings(compacted)).await.unwrap();
    for key in ["a", "b", "a", "c", "a", "d"] {
        both.client.publish_acked("compacted", Outgoing::new(key).key(key)).await.unwrap();
    }
    both.until_left("compacted", &[1, 3, 4, 5]).await;
    assert_eq!(offsets(&both.read(whole("compacted")).await), [1, 3, 4, 5]);
    assert_eq!(offsets(&both.read(between("compacted", 0, 2)).await), [1]);

    both.client.create_stream(NewStream::new("expiring")).await.unwrap();
    let producer = both.client.producer_for("expiring").build().await.unwrap();
    for time in ["1h", "1ms", "1h", "1ms"] {
        let headers = [Header { name: "Liftbridge-TTL".into(), value: time.into() }];
        drop(producer.send(Record::new(time).headers(&headers)).await.unwrap());
    }
    producer.flush().await;
    both.until_left("expiring", &[0, 2]).await;
    assert_eq!(offsets(&both.read(whole("expiring")).await), [0, 2]);
}

#[tokio::test]
async fn refusals_and_ends_are_the_same() {
    let both = BothWays::start().await;
    for client in [&both.client, &both.single] {
        client.create_stream(NewStream::new("orders")).await.unwrap();
        let refusal = client.subscribe(whole("orders")).await.unwrap_err();
        assert!(matches!(refusal, SubscribeError::NothingToRead { .. }), "{refusal}");
        let subscription = client.subscribe(Subscribe::new("orders")).await.unwrap();
        client.delete_stream("orders").await.unwrap();
        let end = within("the end", subscription.collect::<Vec<_>>()).await;
        assert_eq!(end, [Err(SubscribeError::StreamDeleted { stream: "orders".to_owned() })]);
    }
}

#[tokio::test]
async fn a_hundred_unread_subscriptions_hold_up_no_other_call() {
    let both = BothWays::start().await;
    both.client.create_stream(NewStream::new("orders")).await.unwrap();
    for _ in 0..16 {
        both.client.publish_acked("orders", Outgoing::new(vec![0; 256 * 1024])).await.unwrap();
    }
    for client in [&both.client, &both.single] {
        let mut unread = Vec::new();
        for _ in 0..100 {
            unread.push(client.subscribe(whole("orders")).await.unwrap());
        }
        assert_eq!(read(client, whole("orders")).await.len(), 16);
    }
}
