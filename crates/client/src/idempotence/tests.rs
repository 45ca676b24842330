//! Tests idempotent publishing against brokers that have the leader's rule, on each way that a message can take.

mod atomic;
mod named;

use std::time::Duration;

use futures_util::future::{BoxFuture, FutureExt, join_all};
use liftbridge_types::{AckPolicy, Compression, Header, MESSAGE_ID_HEADER, Offset, PartitionId};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::testing::{Fault, MockBroker};
use crate::{Client, ClientBuilder, Lost, Outgoing, Producer, PublishError, Record, StreamProducer};

/// Long enough that a busy machine does not make a message time out.
const LONG_TIMEOUT: Duration = Duration::from_mins(1);
const WAYS: [Way; 3] = [Way::Lane, Way::Stream, Way::Batches];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    Lane,
    Stream,
    /// A [`StreamProducer`] whose batches have one message each.
    Batches,
}

enum Sender {
    Producer(Producer),
    Batches(StreamProducer),
}

/// The offset of a message, and whether it was a duplicate.
type Outcome = Result<(u64, bool), PublishError>;

fn all(value: &str) -> Outgoing {
    Outgoing::new(value.to_owned()).ack(AckPolicy::All)
}

async fn client(broker: &MockBroker) -> Client {
    broker.builder().ack_timeout(LONG_TIMEOUT).connect().await.unwrap()
}

fn offsets(outcomes: &[Outcome]) -> Vec<Option<u64>> {
    outcomes.iter().map(|outcome| outcome.as_ref().ok().map(|(offset, _)| *offset)).collect()
}

impl Sender {
    async fn new(builder: ClientBuilder, way: Way) -> Self {
        let builder = if way == Way::Stream { builder.without_batches() } else { builder };
        let client = builder.connect().await.unwrap();
        match way {
            Way::Batches => Self::Batches(client.producer_for("foo").batch_bytes(1).build().await.unwrap()),
            Way::Lane | Way::Stream => Self::Producer(client.producer()),
        }
    }

    /// A broker, and a sender that has stored the message "first".
    async fn started(way: Way) -> (MockBroker, Self) {
        let broker = MockBroker::start_with_log().await;
        let sender = Self::new(broker.builder().ack_timeout(LONG_TIMEOUT), way).await;
        assert_eq!(sender.send(&["first"]).await, [Ok((0, false))]);
        (broker, sender)
    }

    /// A value that begins with `#` is also the id of its message.
    async fn hand_over(&self, value: &str) -> BoxFuture<'static, Outcome> {
        let id = value.starts_with('#').then(|| value.to_owned());
        match self {
            Self::Producer(producer) => {
                let message = id.into_iter().fold(all(value), Outgoing::id);
                let ack = producer.publish("foo", message).await.unwrap();
                ack.map(|ack| ack.map(Option::unwrap).map(|ack| (ack.offset.get(), ack.duplicate))).boxed()
            }
            Self::Batches(producer) => {
                let headers = Vec::from_iter(id.map(|id| Header { name: MESSAGE_ID_HEADER.into(), value: id.into() }));
                let ack = producer.send(Record::new(value).headers(&headers)).await.unwrap();
                ack.map(|ack| ack.map(|stored| (stored.offset.get(), stored.duplicate))).boxed()
            }
        }
    }

    async fn send(&self, values: &[&str]) -> Vec<Outcome> {
        let mut acks = Vec::new();
        for value in values {
            acks.push(tokio::task::unconstrained(self.hand_over(value)).await);
        }
        join_all(acks).await
    }

    fn take_losses(&self) -> Vec<Lost> {
        match self {
            Self::Producer(producer) => producer.take_losses(),
            Self::Batches(producer) => producer.take_losses(),
        }
    }
}

fn lost(count: u64) -> [Lost; 1] {
    [Lost { stream: "foo".to_owned(), partition: PartitionId::default(), count }]
}

#[tokio::test]
async fn each_message_is_stored_once_and_in_order_after_any_fault() {
    for way in WAYS {
        for fault in [Fault::AnswerLost, Fault::Moved, Fault::Dropped, Fault::NotLeader] {
            let (broker, sender) = Sender::started(way).await;
            broker.script().producers.faults.push_back(fault);
            let outcomes = sender.send(&["a", "b", "c"]).await;
            assert_eq!(offsets(&outcomes), [1, 2, 3].map(Some), "{way:?} {fault:?}: {outcomes:?}");
            assert_eq!(outcomes[0], Ok((1, matches!(fault, Fault::AnswerLost | Fault::Moved))), "{way:?} {fault:?}");
            assert_eq!(broker.logged(), ["first", "a", "b", "c"]);
            assert_eq!((sender.take_losses(), broker.script().producers.opened_count), (Vec::new(), 1));
        }
    }
}

#[tokio::test]
async fn a_message_in_doubt_outlasts_a_refusal_that_is_final_for_other_messages() {
    let (broker, sender) = Sender::started(Way::Stream).await;
    broker.script().producers.faults.extend([Fault::Moved, Fault::Overloaded, Fault::None, Fault::Overloaded]);
    assert_eq!(sender.send(&["a"]).await, [Ok((1, true))]);
    assert_eq!(sender.send(&["b"]).await, [Err(PublishError::Internal { message: "server is overloaded".into() })]);
}

#[tokio::test]
async fn a_refused_message_does_not_stop_those_behind_it() {
    for way in WAYS {
        let broker = MockBroker::start_with_log().await;
        let sender = Sender::new(broker.builder().ack_timeout(LONG_TIMEOUT), way).await;
        let outcomes = sender.send(&["bad", "a", "bad", "b", "c", "bad"]).await;
        assert_eq!(offsets(&outcomes), [None, Some(0), None, Some(1), Some(2), None], "{way:?}: {outcomes:?}");
        assert!(matches!(outcomes[2], Err(PublishError::BadRequest { .. })), "{way:?}: {outcomes:?}");
        assert_eq!(sender.send(&["d"]).await, [Ok((3, false))]);
    }
}

#[tokio::test]
async fn random_faults_neither_lose_nor_repeat_nor_reorder_a_message() {
    const FAULTS: [Fault; 4] = [Fault::AnswerLost, Fault::Moved, Fault::Dropped, Fault::NotLeader];
    for (seed, way) in (0..30).zip(WAYS.into_iter().cycle()) {
        let mut random = StdRng::seed_from_u64(seed);
        let (broker, sender) = Sender::started(way).await;
        let faults = (0..400).map(|_| FAULTS.get(random.random_range(0..60)).copied().unwrap_or(Fault::None));
        broker.script().producers.faults.extend(faults);
        let (mut expected, mut acks) = (vec!["first".to_owned()], Vec::new());
        for number in 0..200 {
            let value = match random.random_range(0..30) {
                0 => "bad".to_owned(),
                1 | 2 => format!("#{}", number % 3),
                _ => number.to_string(),
            };
            if value != "bad" && !expected.contains(&value) {
                expected.push(value.clone());
            }
            acks.push((sender.hand_over(&value).await, value));
            if random.random_bool(0.3) {
                tokio::task::yield_now().await;
            }
        }
        for (ack, value) in acks {
            let (outcome, offset) = (ack.await, expected.iter().position(|known| *known == value).map(|at| at as u64));
            assert_eq!(outcome.as_ref().ok().map(|(offset, _)| *offset), offset, "seed {seed}, `{value}`: {outcome:?}");
        }
        assert_eq!((broker.logged(), sender.take_losses()), (expected, Vec::new()), "seed {seed}");
    }
}

#[tokio::test]
async fn messages_leave_a_frozen_leader_before_their_time_is_over() {
    for way in [Way::Lane, Way::Stream] {
        let frozen = MockBroker::start_with_log().await;
        let next = frozen.start_another().await;
        let sender = Sender::new(frozen.builder().ack_timeout(LONG_TIMEOUT), way).await;
        sender.send(&["first"]).await;
        frozen.script().is_frozen = true;
        frozen.has_stream_led_by("foo", 1, &next);
        assert_eq!(sender.send(&["a", "b"]).await, [Ok((1, false)), Ok((2, false))], "{way:?}");
    }
}

#[tokio::test]
async fn a_batch_without_an_answer_is_sent_again_after_the_ack_timeout() {
    let broker = MockBroker::start_with_log().await;
    let sender = Sender::new(broker.builder().ack_timeout(Duration::from_millis(200)), Way::Batches).await;
    broker.script().producers.faults.push_back(Fault::Silent);
    assert_eq!(sender.send(&["a"]).await, [Ok((0, true))]);
}

#[tokio::test]
async fn a_message_that_was_given_up_and_is_stored_does_not_stop_the_next_one() {
    for way in [Way::Lane, Way::Stream] {
        let (broker, sender) = Sender::started(way).await;
        broker.script().producers.faults.push_back(Fault::Silent);
        let ack = sender.hand_over("late").await;
        while broker.logged().len() < 2 {
            tokio::task::yield_now().await;
        }
        tokio::time::pause();
        assert_eq!(ack.await, Err(PublishError::AckTimeout { after: LONG_TIMEOUT }));
        tokio::time::resume();
        assert_eq!(sender.send(&["next"]).await, [Ok((2, false))]);
        assert_eq!(sender.take_losses(), []);
    }
}

#[tokio::test]
async fn a_loss_is_reported_once_and_publishing_goes_on() {
    for way in WAYS {
        let (broker, sender) = Sender::started(way).await;
        sender.send(&["a", "bad", "b"]).await;
        broker.log().messages.truncate(1);
        assert_eq!(offsets(&sender.send(&["c", "d"]).await), [1, 2].map(Some), "{way:?}");
        assert_eq!(sender.take_losses(), lost(2), "{way:?}");
        assert_eq!(sender.take_losses(), []);
    }
}

#[tokio::test]
async fn the_loss_of_all_messages_is_reported_unless_the_stream_is_a_new_one() {
    let (made_again, not_reported) = Sender::started(Way::Stream).await;
    made_again.make_stream_again("foo");
    made_again.log().messages.clear();
    assert_eq!(not_reported.send(&["a"]).await, [Ok((0, false))]);
    for way in WAYS {
        let (broker, sender) = Sender::started(way).await;
        broker.log().messages.clear();
        assert_eq!(sender.send(&["a"]).await, [Ok((0, false))]);
        let mut losses = Vec::new();
        while losses.is_empty() {
            tokio::task::yield_now().await;
            losses = sender.take_losses();
        }
        assert_eq!(losses, lost(1));
    }
    assert_eq!(not_reported.take_losses(), []);
}

#[tokio::test]
async fn a_message_in_doubt_is_not_repeated_at_a_partition_that_has_forgotten_its_producer() {
    for way in WAYS {
        let (broker, sender) = Sender::started(way).await;
        broker.script().producers.faults.push_back(Fault::Forgotten);
        assert!(sender.send(&["a"]).await.remove(0).unwrap_err().outcome_unknown());
        assert_eq!(sender.send(&["b"]).await, [Ok((2, false))]);
    }
}

#[tokio::test]
async fn a_duplicate_by_id_gets_the_first_offset_also_when_its_answer_is_lost() {
    for way in WAYS {
        let (broker, sender) = Sender::started(way).await;
        sender.send(&["#7"]).await;
        broker.script().producers.faults.push_back(Fault::Moved);
        assert_eq!(sender.send(&["#7", "a"]).await, [Ok((1, true)), Ok((2, false))], "{way:?}");
        assert_eq!(broker.logged(), ["first", "#7", "a"]);
    }
}

#[tokio::test]
async fn a_batch_with_some_duplicates_goes_again_as_single_messages() {
    let broker = MockBroker::start_with_log().await;
    let builder = client(&broker).await.producer_for("foo").compression("zstd".parse::<Compression>().unwrap());
    let producer = builder.build().await.unwrap();
    let (sender, long) = (Sender::Batches(producer.clone()), "a".repeat(1000));
    sender.send(&["#7"]).await;
    assert_eq!(sender.send(&[&long, "#7", "#8"]).await, [Ok((1, false)), Ok((0, true)), Ok((2, false))]);
    producer.flush().await;
    assert!(broker.log().messages.iter().all(|message| message.stamp.is_some()));
}

#[tokio::test]
async fn only_a_duplicate_by_id_is_refused_on_request() {
    let broker = MockBroker::start_with_log().await;
    let (client, message) = (client(&broker).await, all("a").id("7").refuse_duplicate());
    broker.script().producers.faults.extend([Fault::AnswerLost, Fault::None, Fault::AnswerLost]);
    assert_eq!(client.publish_acked("foo", message.clone()).await.unwrap().offset, Offset::ZERO);
    assert_eq!(client.publish("foo", message).await, Err(PublishError::Duplicate { offset: Offset::ZERO }));
}

#[tokio::test]
async fn an_id_chooses_the_partition_as_a_key_does() {
    let message = Outgoing::new("a").key("blah").id("foobarbazqux");
    let stream = crate::publish::Partitioning { count: 2, ..Default::default() };
    assert_eq!([message.clone().by_key(), message.by_id()].map(|it| it.partition_in(stream).get()), [0, 1]);
}

#[tokio::test]
async fn other_policies_and_clients_without_idempotence_have_no_stamps_and_repeat_nothing() {
    let broker = MockBroker::start_with_log().await;
    let without = broker.builder().without_idempotence().connect().await.unwrap();
    for (client, message) in [(client(&broker).await, Outgoing::new("a").id("7")), (without, all("b"))] {
        broker.script().producers.faults.push_back(Fault::AnswerLost);
        assert!(client.publish("foo", message).await.unwrap_err().outcome_unknown());
    }
    assert_eq!(broker.script().published.iter().map(|sent| sent.producer).collect::<Vec<_>>(), [None, None]);
    assert_eq!(broker.script().producers.opened_count, 0);
}

#[tokio::test]
async fn a_stamped_message_is_not_stored_after_a_later_one_without_a_stamp() {
    let (broker, Sender::Producer(producer)) = Sender::started(Way::Stream).await else { unreachable!() };
    let mut acks = Vec::new();
    for message in [all("bad"), all("a"), Outgoing::new("b")] {
        acks.push(tokio::task::unconstrained(producer.publish("foo", message)).await.unwrap());
    }
    assert_eq!(join_all(acks).await[1], Err(PublishError::behind_refused()));
    producer.publish("foo", all("c")).await.unwrap().await.unwrap();
    assert_eq!(broker.logged(), ["first", "b", "c"]);
}

#[tokio::test]
async fn messages_behind_a_wrong_expected_offset_get_their_own_errors_with_two_tries_each() {
    let (broker, Sender::Producer(producer)) = Sender::started(Way::Stream).await else { unreachable!() };
    let mut acks = Vec::new();
    for message in (2..52).map(|offset| all("x").expected_offset(Offset::new(offset))).chain(["a", "b"].map(all)) {
        acks.push(tokio::task::unconstrained(producer.publish("foo", message)).await.unwrap());
    }
    let outcomes = join_all(acks).await;
    assert_eq!(outcomes[..50], vec![Err(PublishError::IncorrectOffset); 50]);
    assert_eq!(broker.logged(), ["first", "a", "b"]);
    assert!(broker.script().published.len() <= 2 * outcomes.len());
}

#[tokio::test]
async fn a_cluster_without_producers_is_asked_for_an_id_once() {
    let broker = MockBroker::start().await;
    broker.has_stream("foo", 1);
    let client = client(&broker).await;
    for value in ["a", "b"] {
        client.publish("foo", all(value)).await.unwrap();
    }
    let script = broker.script();
    assert_eq!((script.producers.opened_count, script.published[1].producer), (1, None));
}

#[tokio::test]
async fn a_partition_that_the_client_has_forgotten_gets_a_new_producer_id() {
    let broker = MockBroker::start_with_log().await;
    let client = client(&broker).await;
    client.publish("foo", all("a")).await.unwrap();
    for number in 1..=100 {
        client.publish("foo", all("bad").partition(PartitionId::new(number).unwrap())).await.unwrap_err();
    }
    assert!(!client.publish_acked("foo", all("b")).await.unwrap().duplicate);
    let described = client.describe_producers("foo", PartitionId::default()).await.unwrap();
    assert_eq!(described.producers.iter().map(|it| it.last_offset.get()).collect::<Vec<_>>(), [0, 1]);
}
