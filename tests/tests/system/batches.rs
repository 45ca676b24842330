//! Batches that clients encode: published, stored, replicated and read as they are.

use std::collections::BTreeSet;

use futures_util::StreamExt;
use liftbridge_client::{
    AckPolicy, Client, Header, NewStream, Outgoing, PartitionId, Partitions, PublishError, Record, ReplicationFactor,
    SettingOverrides, Start, Stop, StreamCompression, Subscribe,
};
use liftbridge_proto::v1::batches_client::BatchesClient;
use liftbridge_proto::{NOT_STORED, api, v1};
use liftbridge_tests::cluster::Cluster;
use liftbridge_tests::server::{Options, Server, next_check, within};
use tempfile::TempDir;
use tonic::Code;

async fn connected(server: &Server) -> Client {
    Client::builder([server.grpc.to_string()]).connect().await.unwrap()
}

/// The values of a partition, each with its offset, read in whole batches.
async fn read(client: &Client, stream: &str, partition: u32) -> Vec<(u64, String)> {
    let asked = Subscribe::new(stream).partition(PartitionId::new(partition).unwrap());
    let mut reader = client.read(asked.start(Start::Earliest).stop(Stop::Latest)).await.unwrap();
    let mut values = Vec::new();
    while let Some(batch) = within("a batch or the end", reader.next()).await {
        let batch = batch.unwrap();
        values.extend(batch.records().map(|record| (record.offset.get(), text(record.value()))));
    }
    values
}

fn text(value: &[u8]) -> String {
    String::from_utf8(value.to_vec()).unwrap()
}

#[tokio::test]
async fn batches_and_single_messages_share_a_partition_and_are_read_both_ways() {
    const COUNT: u64 = 20_000;
    let data = TempDir::new().unwrap();
    let server = Server::start(&data.path().join("data")).await;
    let client = connected(&server).await;
    client.create_stream(NewStream::new("orders")).await.unwrap();
    client.publish_acked("orders", Outgoing::new("first")).await.unwrap();
    let producer = client.producer_for("orders").batch_bytes(10_000).build().await.unwrap();
    let headers = [Header { name: "shop".into(), value: "7".into() }];
    let mut acks = Vec::new();
    for number in 0..COUNT {
        let (value, key) = (format!("value {number}"), number.to_string());
        acks.push(producer.send(Record::new(&value).key(&key).headers(&headers)).await.unwrap());
    }
    for (number, ack) in acks.into_iter().enumerate() {
        let stored = within("the ack", ack).await.unwrap();
        assert_eq!((stored.offset.get(), stored.copies, stored.synced), (number as u64 + 1, 1, 1));
    }
    client.publish_acked("orders", Outgoing::new("last")).await.unwrap();

    let values = read(&client, "orders", 0).await;
    let expected = (0..COUNT).map(|number| (number + 1, format!("value {number}")));
    let expected = [(0, "first".to_owned())].into_iter().chain(expected).chain([(COUNT + 1, "last".to_owned())]);
    assert!(values.iter().cloned().eq(expected), "{} values", values.len());
    let whole = Subscribe::new("orders").start(Start::Earliest).stop(Stop::Latest);
    let messages: Vec<_> = client.subscribe(whole).await.unwrap().map(Result::unwrap).collect().await;
    assert!(messages.iter().map(|message| (message.offset.get(), text(&message.value))).eq(values));
    assert_eq!((messages[1].key.as_deref(), &messages[1].headers["shop"][..]), (Some(&b"0"[..]), &b"7"[..]));
}

#[tokio::test]
async fn batches_keep_their_order_and_every_acknowledged_message_while_the_leader_is_killed() {
    let mut cluster = Cluster::start(3, &Options::default()).await;
    let addresses = cluster.members.iter().map(|member| member.running().grpc.to_string());
    let client = Client::builder(addresses).connect().await.unwrap();
    client.create_stream(NewStream::new("fire").replication_factor(ReplicationFactor::EveryServer)).await.unwrap();
    let producer = client.producer_for("fire").batch_bytes(2000).build().await.unwrap();
    let mut acked = BTreeSet::new();
    let mut unknown = 0;
    for round in 0..2 {
        let sending = async {
            let mut acks = Vec::new();
            for number in 0..20_000 {
                let value = format!("{round}/{number:05}");
                acks.push((value.clone(), producer.send(Record::new(&value)).await.unwrap()));
                if number % 500 == 0 {
                    next_check().await;
                }
            }
            acks
        };
        let asked = cluster.members[0].id.clone();
        let leader = cluster.until("a leader", &asked, "fire", |partition| !partition.leader.is_empty()).await.leader;
        let killing = async {
            for _ in 0..10 {
                next_check().await;
            }
            cluster.member(&leader).kill().await;
        };
        let (acks, ()) = tokio::join!(sending, killing);
        for (value, ack) in acks {
            match within("the outcome", ack).await {
                Ok(stored) => assert!(acked.insert((stored.offset.get(), value)), "an offset is given once"),
                Err(error) => {
                    assert!(error.outcome_unknown(), "{error}");
                    unknown += 1;
                }
            }
        }
        cluster.member(&leader).restart().await;
        cluster.until("all replicas in sync", &leader, "fire", |partition| partition.isr.len() == 3).await;
    }
    let stored = read(&client, "fire", 0).await;
    assert!(acked.is_subset(&stored.iter().cloned().collect()), "no acknowledged message is lost");
    let values: Vec<&String> = stored.iter().map(|(_, value)| value).collect();
    assert!(values.is_sorted() && values.windows(2).all(|pair| pair[0] != pair[1]), "in order, and each once");
    eprintln!("{} acknowledged, {unknown} unknown, {} stored", acked.len(), stored.len());
    assert!(acked.len() > 20_000);
}

#[tokio::test]
async fn a_compressed_batch_is_stored_as_it_came_or_as_the_stream_wants_it() {
    let data = TempDir::new().unwrap();
    let server = Server::start(&data.path().join("data")).await;
    let client = connected(&server).await;
    let compressions = ["none", "lz4", "zstd"];
    for of_stream in compressions {
        let compression = Some(StreamCompression::Always(of_stream.parse().unwrap()));
        let settings = SettingOverrides { compression, ..SettingOverrides::default() };
        client.create_stream(NewStream::new(of_stream).settings(settings)).await.unwrap();
        for of_client in compressions {
            let producer = client.producer_for(of_stream).compression(of_client.parse().unwrap());
            let producer = producer.build().await.unwrap();
            let value = format!("{of_client} {}", "some text ".repeat(50));
            producer.send(Record::new(&value)).await.unwrap().await.unwrap();
        }
        let values = read(&client, of_stream, 0).await;
        let begins: Vec<&str> = values.iter().map(|(_, value)| value.split(' ').next().unwrap()).collect();
        assert_eq!(begins, compressions, "in a stream with {of_stream}");
    }
}

#[tokio::test]
async fn a_bad_batch_is_refused_with_the_reason_and_nothing_behind_it_is_stored() {
    let data = TempDir::new().unwrap();
    let server = Server::start(&data.path().join("data")).await;
    let client = connected(&server).await;
    client.create_stream(NewStream::new("orders")).await.unwrap();
    let encoded = |value: &str| {
        let mut builder = liftbridge_commitlog::BatchBuilder::new();
        builder.push(None, value.as_bytes(), &[]).unwrap();
        builder.encode().unwrap()
    };
    let request = |batch| v1::AppendRequest { stream: "orders".to_owned(), batch, ..v1::AppendRequest::default() };
    let mut damaged = encoded("damaged").to_vec();
    *damaged.last_mut().unwrap() ^= 1;
    let requests = [request(encoded("good")), request(damaged.into()), request(encoded("behind"))];
    let mut raw = BatchesClient::connect(format!("http://{}", server.grpc)).await.unwrap();
    let mut answers = raw.append(futures_util::stream::iter(requests)).await.unwrap().into_inner();
    assert_eq!(within("an answer", answers.message()).await.unwrap().unwrap().base_offset, 0);
    let refusal = within("the refusal", answers.message()).await.unwrap_err();
    assert_eq!(refusal.code(), Code::InvalidArgument);
    assert_eq!(refusal.metadata().get(NOT_STORED).unwrap(), "refused");
    assert!(refusal.message().contains("checksum"), "{refusal}");
    assert_eq!(read(&client, "orders", 0).await, [(0, "good".to_owned())]);

    let reverse =
        api::SubscribeRequest { stream: "orders".to_owned(), reverse: true, ..api::SubscribeRequest::default() };
    assert_eq!(raw.read(reverse).await.unwrap_err().code(), Code::InvalidArgument);
    let missing = client.producer_for("missing").build().await.unwrap_err();
    assert!(matches!(missing, PublishError::NotFound { .. }), "{missing}");
    client.set_stream_readonly("orders", &Partitions::All, true).await.unwrap();
    let producer = client.producer_for("orders").build().await.unwrap();
    let refusal = within("the refusal", producer.send(Record::new("late")).await.unwrap()).await.unwrap_err();
    assert!(matches!(refusal, PublishError::Readonly { .. }), "{refusal}");
}

#[tokio::test]
async fn readers_of_batches_get_new_messages_and_none_that_have_expired() {
    let data = TempDir::new().unwrap();
    let server = Server::start(&data.path().join("data")).await;
    let client = connected(&server).await;
    client.create_stream(NewStream::new("orders")).await.unwrap();
    let producer = client.producer_for("orders").build().await.unwrap();
    let short_lived = [Header { name: "Liftbridge-TTL".into(), value: "1ms".into() }];
    producer.send(Record::new("stays")).await.unwrap().await.unwrap();
    producer.send(Record::new("expires").headers(&short_lived)).await.unwrap().await.unwrap();
    next_check().await;
    let mut reader = client.read(Subscribe::new("orders").start(Start::Earliest)).await.unwrap();
    for expected in ["stays", "new"] {
        let batch = within("a batch", reader.next()).await.unwrap().unwrap();
        let values: Vec<String> = batch.records().map(|record| text(record.value())).collect();
        assert_eq!(values, [expected]);
        producer.send(Record::new("new")).await.unwrap().await.unwrap();
    }
}

#[tokio::test]
async fn an_idle_producer_goes_on_with_a_new_stream_of_the_same_name() {
    let data = TempDir::new().unwrap();
    let server = Server::start(&data.path().join("data")).await;
    let client = connected(&server).await;
    client.create_stream(NewStream::new("orders")).await.unwrap();
    let producer = client.producer_for("orders").build().await.unwrap();
    producer.send(Record::new("old")).await.unwrap().await.unwrap();
    client.delete_stream("orders").await.unwrap();
    client.create_stream(NewStream::new("orders")).await.unwrap();
    producer.send(Record::new("new")).await.unwrap().await.unwrap();
    assert_eq!(read(&client, "orders", 0).await, [(0, "new".to_owned())]);
}

#[tokio::test]
async fn another_stream_on_the_subject_gets_a_stored_batch_although_its_client_is_gone() {
    const COUNT: usize = 20_000;
    let data = TempDir::new().unwrap();
    let with_nats = Options::default().with_config("nats: {embedded: true, listen: \"127.0.0.1:0\"}");
    let server = Server::start_with(&data.path().join("data"), &with_nats).await;
    let client = connected(&server).await;
    client.create_stream(NewStream::new("orders")).await.unwrap();
    client.create_stream(NewStream::new("copy").subject("orders")).await.unwrap();
    let mut builder = liftbridge_commitlog::BatchBuilder::new();
    (0..COUNT).for_each(|_| builder.push(None, b"a", &[]).unwrap());
    let request = v1::AppendRequest { stream: "orders".into(), batch: builder.encode().unwrap(), ..Default::default() };
    let mut stored = client.read(Subscribe::new("orders").start(Start::Earliest)).await.unwrap();
    let mut publisher = BatchesClient::connect(format!("http://{}", server.grpc)).await.unwrap();
    let call = publisher.append(tokio_stream::iter([request])).await.unwrap();
    within("the stored batch", stored.next()).await.unwrap().unwrap();
    drop((call, publisher));

    let mut copies = client.read(Subscribe::new("copy").start(Start::Earliest)).await.unwrap();
    let mut count = 0;
    while count < COUNT {
        count += within("more copies", copies.next()).await.unwrap().unwrap().records().count();
    }
    assert_eq!(count, COUNT);
}

/// The outcomes of good and bad messages of a `Producer`, without their times, and the messages that a subscriber gets.
async fn outcomes_and_messages(client: &Client, stream: &str) -> (Vec<String>, Vec<String>) {
    client.create_stream(NewStream::new(stream).subject(format!("of.{stream}")).partitions(5)).await.unwrap();
    let bad = [
        Outgoing::new(vec![0; 200_000]),
        Outgoing::new(vec![0; 2_000_000]),
        Outgoing::new("bad").header("Liftbridge-TTL", "soon"),
        Outgoing::new("received").header("subject", "other"),
        Outgoing::new("all").ack(AckPolicy::All),
    ];
    let (producer, mut outcomes, mut messages) = (client.producer(), Vec::new(), Vec::new());
    for (partition, odd) in (0..).filter_map(PartitionId::new).zip(bad) {
        let mut acks = Vec::new();
        let before = Outgoing::new("before").key("").header("b", "2").header("a", "1");
        for message in [before, odd, Outgoing::new("after").key("k")] {
            acks.push(producer.publish(stream, message.partition(partition)).await.unwrap());
        }
        for ack in acks {
            let outcome = within("an ack", ack).await.map(|ack| {
                let ack = ack.unwrap();
                assert!(ack.received_at.is_some() && ack.received_at <= ack.committed_at, "{ack:?}");
                assert_eq!((ack.stream.as_str(), ack.partition_subject), (stream, format!("of.{stream}")));
                (ack.partition, ack.offset)
            });
            outcomes.push(format!("{outcome:?}"));
        }
        let all = Subscribe::new(stream).partition(partition).start(Start::Earliest).stop(Stop::Latest);
        let mut reader = client.read(all).await.unwrap();
        while let Some(batch) = within("a batch or the end", reader.next()).await {
            for record in &batch.unwrap() {
                let headers: Vec<_> = record.headers().collect();
                messages.push(format!("{:?} {} {headers:?}", record.key(), text(record.value())));
            }
        }
    }
    (outcomes, messages)
}

#[tokio::test]
async fn a_producer_has_the_same_results_with_and_without_batches() {
    let data = TempDir::new().unwrap();
    let small_messages = Options::default().with_config("clustering: {replication.max.bytes: 100000}");
    let server = Server::start_with(&data.path().join("data"), &small_messages).await;
    let single = Client::builder([server.grpc.to_string()]).without_batches().connect().await.unwrap();
    let expected = outcomes_and_messages(&single, "single").await;
    assert_eq!(expected.0.iter().filter(|outcome| outcome.contains("BadRequest")).count(), 3, "{expected:?}");
    assert_eq!(outcomes_and_messages(&connected(&server).await, "batched").await, expected);
}

#[tokio::test]
async fn a_producer_keeps_the_order_of_its_calls_across_batches_and_single_messages() {
    const COUNT: u64 = 3000;
    let data = TempDir::new().unwrap();
    let server = Server::start(&data.path().join("data")).await;
    let client = connected(&server).await;
    client.create_stream(NewStream::new("orders")).await.unwrap();
    let producer = client.producer();
    for number in 0..COUNT {
        let policy = match number {
            1000 => AckPolicy::None,
            2000..2100 => AckPolicy::All,
            _ => AckPolicy::Leader,
        };
        drop(producer.publish("orders", Outgoing::new(number.to_string()).ack(policy)).await.unwrap());
    }
    client.publish_acked("orders", Outgoing::new(COUNT.to_string()).ack(AckPolicy::All)).await.unwrap();
    let expected: Vec<_> = (0..=COUNT).map(|number| (number, number.to_string())).collect();
    assert_eq!(read(&client, "orders", 0).await, expected);
}
