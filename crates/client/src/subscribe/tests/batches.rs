//! Tests subscriptions that use the call `Read`, and when they do not.

use bytes::Bytes;
use liftbridge_commitlog::{BatchBuilder, CommitLog, LogOptions, MemoryVolume, Volume};
use liftbridge_types::{Header, LeaderEpoch};

use super::*;

/// Stored batches from offset 0 on. Each character is the value of a message. Keys are empty.
fn stored(batches: &[&str], headers: &[Header]) -> Vec<Bytes> {
    let (mut log, _) = CommitLog::open(MemoryVolume::new().directory("foo"), LogOptions::default()).unwrap();
    for values in batches {
        let mut builder = BatchBuilder::new();
        values.bytes().for_each(|value| builder.push(Some(b""), &[value], headers).unwrap());
        log.append(&mut builder, LeaderEpoch::new(1), Timestamp::from_nanos(1000)).unwrap();
    }
    let stored = log.view().reader(Offset::ZERO).read(log.log_end(), 1 << 20).unwrap();
    stored.iter().map(|batch| batch.bytes().clone()).collect()
}

async fn values(subscription: Subscription) -> String {
    subscription.map(|message| char::from(message.unwrap().value[0])).collect().await
}

#[tokio::test]
async fn messages_of_a_batch_get_the_fields_that_a_server_would_give_them() {
    let broker = broker_with_foo().await;
    let header = |name: &'static [u8], value: &'static str| Header { name: name.into(), value: value.into() };
    let own = [header(b"h", "1"), header(b"subject", "bar"), header(b"reply", "inbox"), header(b"h", "2")];
    let batches = [stored(&["a"], &[header(b"\xff", "x")]), stored(&["ab"], &own)].concat();
    broker.script().batch_reads.calls.push_back(Ok(vec![Ok(batches)]));
    let mut subscription = broker.client().await.subscribe(Subscribe::new("foo")).await.unwrap();
    let headers = |pairs: [(&str, &'static str); 3]| pairs.map(|(name, value)| (name.to_owned(), value.into())).into();
    let plain = ReceivedMessage {
        stream: "foo".to_owned(),
        partition: PartitionId::default(),
        offset: Offset::ZERO,
        time: Timestamp::from_nanos(1000),
        key: None,
        value: "a".into(),
        headers: headers([("\u{fffd}", "x"), ("subject", "foo.subject"), ("reply", "")]),
        subject: "foo.subject".to_owned(),
        reply_subject: String::new(),
    };
    assert_eq!(subscription.next().await.unwrap().unwrap(), plain);
    let headers = headers([("h", "2"), ("subject", "bar"), ("reply", "inbox")]);
    let with_own = ReceivedMessage { headers, subject: "bar".to_owned(), reply_subject: "inbox".to_owned(), ..plain };
    assert_eq!(subscription.next().await.unwrap().unwrap(), with_own);
    assert_eq!(subscription.last_offset(), Some(Offset::ZERO), "the rest of the batch is not delivered yet");
    assert!(broker.script().subscribed.is_empty());
}

#[tokio::test]
async fn a_subscription_goes_on_with_the_call_that_the_next_server_has() {
    let broker = broker_with_foo().await;
    let batches = stored(&["ab", "c", "de"], &[]);
    let lost = || Err(Status::unavailable("stopping"));
    let calls = [vec![Ok(batches[..2].to_vec()), lost()], vec![Ok(batches[2..].to_vec()), lost()]];
    broker.script().batch_reads.calls.extend(calls.map(Ok));
    broker.script().reads.push_back(read_ending(vec![message(5, "f")], Status::resource_exhausted("the end")));
    let subscription = broker.client().await.subscribe(Subscribe::new("foo").start(Start::Earliest)).await.unwrap();
    assert_eq!(values(subscription).await, "abcdef");
    let script = broker.script();
    assert_eq!(script.batch_reads.asked.iter().map(|asked| asked.start_offset).collect::<Vec<_>>(), [0, 3, 5]);
    assert_eq!(script.subscribed[0].start_offset, 5);
}

#[tokio::test]
async fn refusals_and_ends_mean_what_they_mean_for_single_messages() {
    let broker = broker_with_foo().await;
    let client = broker.client().await;
    broker.script().batch_reads.calls.push_back(Err(with(Status::failed_precondition("paused"), REASON, PAUSED)));
    let paused = SubscribeError::Paused(PartitionName::new("foo", PartitionId::default()));
    assert_eq!(client.subscribe(Subscribe::new("foo")).await.unwrap_err(), paused);

    let batch = stored(&["a"], &[]);
    let damage = with(Status::data_loss("damaged"), GO_ON_AT, "7");
    let cut_off = vec![batch[0].slice(..batch[0].len() - 1)];
    let ends = [
        (Err(damage), SubscribeError::DataLoss { message: "damaged".to_owned(), go_on: Some(Offset::new(7)) }),
        (Ok(cut_off), SubscribeError::Malformed { what: "a batch that does not verify" }),
    ];
    for (answer, error) in ends {
        broker.script().batch_reads.calls.push_back(Ok(vec![Ok(batch.clone()), answer]));
        let mut subscription = client.subscribe(Subscribe::new("foo")).await.unwrap();
        assert_eq!(next_value(&mut subscription).await, "a");
        assert_eq!(subscription.collect::<Vec<_>>().await, [Err(error)]);
    }
    assert!(broker.script().subscribed.is_empty());
}

#[tokio::test]
async fn a_server_without_batches_is_asked_again_only_after_a_while() {
    let broker = broker_with_foo().await;
    let client = broker.client().await;
    let calls_after_subscribing = async || {
        drop(client.subscribe(Subscribe::new("foo")).await.unwrap());
        let script = broker.script();
        (script.batch_reads.asked.len(), script.subscribed.len())
    };
    assert_eq!(calls_after_subscribing().await, (1, 1));
    assert_eq!(calls_after_subscribing().await, (1, 2));
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(61)).await;
    tokio::time::resume();
    broker.script().batch_reads.calls.push_back(Ok(Vec::new()));
    assert_eq!(calls_after_subscribing().await, (2, 2));
}

#[tokio::test]
async fn batches_are_not_asked_for_where_they_do_not_suit() {
    let broker = broker_with_foo().await;
    let forward = Subscribe::new("foo");
    let cases = [
        (broker.builder(), forward.clone().reverse()),
        (broker.builder(), Subscribe { group: Some(wire::Consumer::default()), ..forward.clone() }),
        (broker.builder().without_batches(), forward.clone()),
        (broker.builder().message_bytes_max(64 * 1024), forward),
    ];
    for (builder, subscribe) in cases {
        drop(builder.connect().await.unwrap().subscribe(subscribe).await.unwrap());
    }
    let script = broker.script();
    assert_eq!((script.batch_reads.asked.len(), script.subscribed.len()), (0, 4));
}
