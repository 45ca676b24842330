//! Messages that come by their subject, from one connection or through subscriptions. Also which other subscribers
//! get the messages that clients publish through the API.

use std::pin::Pin;
use std::sync::Mutex;

use liftbridge_partition::PartitionRoute;
use liftbridge_types::StreamId;

use super::*;
use crate::external_subscribers::{AckInbox, ExternalSubscribers, OutboundMessage};
use crate::publish::{DirectPublisher, Publisher, SubjectPublisher, SubjectSubscriber, SubjectSubscribers, Waiting};
use crate::requests::SubjectMessage;

async fn create_on(broker: &Broker, name: &str, subject: &str, group: Option<&str>) {
    let (subject, group) = (Subject::new(subject).unwrap(), group.map(str::to_owned));
    create(broker, CreateStream { subject, group, ..stream(name) }).await;
}

pub(super) fn on<'a>(subject: &'a str, value: &'static str) -> Authorized<SubjectMessage<'a>> {
    let (reply_subject, ack_policy) = (Bytes::from_static(b"inbox"), AckPolicy::All);
    let message =
        SubjectMessage { subject, message: message(value), reply_subject, ack_policy, expected_offset: 0, rest: None };
    Authorized::internal(message)
}

/// A connection with its publisher, and the outcomes it got.
struct Connection {
    publisher: SubjectPublisher,
    outcomes: Vec<tokio::sync::oneshot::Receiver<PublishOutcome>>,
}

impl Connection {
    fn new(broker: &Broker) -> Self {
        Self { publisher: SubjectPublisher::new(broker.clone()), outcomes: Vec::new() }
    }

    fn publish(&mut self, subject: &str, value: &'static str) -> Option<Waiting> {
        let outcomes = &mut self.outcomes;
        self.publisher.publish(on(subject, value), |_route| {
            let (reply, outcome) = PublishReply::one();
            outcomes.push(outcome);
            reply
        })
    }

    /// The partitions that have stored a message since the last call, as `stream@offset`.
    async fn stored(&mut self) -> Vec<String> {
        if let Some(waiting) = self.publisher.hand_over() {
            waiting.await;
        }
        let mut stored = Vec::new();
        for outcome in self.outcomes.drain(..) {
            let acked = outcome.await.unwrap().unwrap();
            stored.push(format!("{}@{}", acked.route.stream, acked.offset));
        }
        stored.sort();
        stored
    }
}

#[tokio::test]
async fn a_message_on_a_subject_is_stored_once_in_every_partition_that_listens_there() {
    let broker = start(&MemoryVolume::new()).await;
    create_on(&broker, "literal", "w.a", None).await;
    create_on(&broker, "wild", "w.*", None).await;
    create_on(&broker, "worker-1", "w.a", Some("workers")).await;
    create_on(&broker, "worker-2", "w.>", Some("workers")).await;
    let mut connection = Connection::new(&broker);
    for (value, worker) in [("one", "worker-1@0"), ("two", "worker-2@0"), ("three", "worker-1@1")] {
        assert!(connection.publish("w.a", value).is_none());
        let stored = connection.stored().await;
        assert!(stored.len() == 3 && stored.contains(&worker.to_owned()), "{stored:?}");
    }
    assert!(connection.publish("absent", "x").is_none() && connection.publish("w.*", "x").is_none());
    assert!(connection.stored().await.is_empty());
    assert!(connection.publisher.reaches("w.a") && !connection.publisher.reaches("absent"));

    let mut subscription = broker.reading().subscribe(Authorized::internal(reading("wild", 0))).await.unwrap();
    let first = subscription.next().await.unwrap().remove(0);
    let headers: Vec<_> = first.headers.iter().map(|header| (&header.name[..], &header.value[..])).collect();
    assert_eq!(headers, [(&b"subject"[..], &b"w.a"[..]), (b"reply", b"inbox")]);
    stop(broker).await;
}

#[tokio::test]
async fn a_connection_hears_of_new_and_deleted_streams_and_keeps_the_order_of_each_partition() {
    let broker = start(&MemoryVolume::new()).await;
    let mut connection = Connection::new(&broker);
    assert!(connection.publish("orders", "lost").is_none());
    create_on(&broker, "orders", "orders", None).await;
    create_on(&broker, "other", "other", None).await;
    for value in ["one", "two", "three"] {
        assert!(connection.publish("orders", value).is_none());
        assert!(connection.publish("other", value).is_none());
    }
    assert_eq!(connection.stored().await.len(), 6);
    assert_eq!(values(&broker, "orders", 0).await, ["one", "two", "three"]);
    delete(&broker, "orders").await.unwrap();
    assert!(connection.publish("orders", "lost").is_none());
    assert!(connection.stored().await.is_empty());
    stop(broker).await;
}

#[tokio::test]
async fn messages_on_subjects_wait_for_room_and_neither_resume_nor_reach_a_paused_partition() {
    let broker = start(&MemoryVolume::new()).await;
    create_on(&broker, "orders", "orders", None).await;
    let mut connection = Connection::new(&broker);
    let everything = broker.node.replicas.host.admission().acquire(usize::MAX).await;
    assert!(connection.publish("orders", "one").is_none());
    let waiting = connection.publisher.hand_over().expect("there is no room");
    drop(everything);
    waiting.await;
    assert_eq!(connection.stored().await, ["orders@0"]);
    pause(&broker, "orders", &[], false).await.unwrap();
    assert!(!connection.publisher.reaches("orders"));
    assert!(connection.publish("orders", "lost").is_none());
    assert!(connection.stored().await.is_empty());
    assert_eq!(paused(&broker, "orders"), [true]);
    stop(broker).await;
}

/// Waits for a change. Returns the streams that may have changed, and their partitions that listen now.
async fn listening(subscribers: &SubjectSubscribers) -> (Vec<StreamId>, Vec<SubjectSubscriber>) {
    let changed: Vec<StreamId> = subscribers.changed().await.into_iter().collect();
    let listening = changed.iter().flat_map(|stream| subscribers.of(*stream)).collect();
    (changed, listening)
}

#[tokio::test]
async fn an_observer_of_the_subscribers_hears_which_partitions_begin_and_cease_to_listen() {
    let broker = start(&MemoryVolume::new()).await;
    create_on(&broker, "first", "first", None).await;
    let subscribers = broker.publishing().subject_subscribers();
    let (_, first) = listening(&subscribers).await;
    assert_eq!(first.len(), 1);
    let mut publisher = DirectPublisher::new(broker.clone());
    let (reply, outcome) = PublishReply::one();
    assert!(publisher.publish(&first[0], on("first", "value"), || reply).is_none());
    assert!(publisher.hand_over().is_none());
    assert_eq!(outcome.await.unwrap().unwrap().offset, Offset::ZERO);
    let (reply, outcome) = PublishReply::one();
    assert!(publisher.publish(&first[0], on(&"a".repeat(1025), "value"), || reply).is_none());
    assert_eq!(outcome.await.unwrap().map(|acked| acked.offset), Err(PublishError::InvalidSubject));

    create(&broker, CreateStream { partitions: 2, group: Some("g".to_owned()), ..stream("second") }).await;
    let (news, second) = listening(&subscribers).await;
    let subjects: Vec<&str> = second.iter().map(|one| one.route().partition_subject.as_str()).collect();
    assert_eq!((subjects, second[0].group()), (vec!["second", "second.1"], Some("g")));
    assert_eq!(subscribers.stream("second"), Some(news[0]));
    pause(&broker, "second", &[0], false).await.unwrap();
    let (_, left) = listening(&subscribers).await;
    assert_eq!(left.iter().map(SubjectSubscriber::id).collect::<Vec<_>>(), [second[1].id()]);
    delete(&broker, "second").await.unwrap();
    assert_eq!(listening(&subscribers).await.1.len(), 0);
    assert!(!subscribers.knows(news[0]));
    stop(broker).await;
}

/// External subscribers on every subject but `unheard`, and the messages that they got.
#[derive(Debug, Default)]
struct Heard(Mutex<Vec<String>>);

impl Heard {
    fn take(&self) -> Vec<String> {
        std::mem::take(&mut *self.0.lock().unwrap())
    }
}

impl ExternalSubscribers for Heard {
    fn is_listening(&self, subject: &Subject) -> bool {
        subject.as_str() != "unheard"
    }

    fn announce(&self, subject: &Subject, message: OutboundMessage<'_>) {
        let text = format!("{subject}: {}", String::from_utf8_lossy(&message.message.value));
        self.0.lock().unwrap().push(text);
    }

    fn announce_payload(&self, subject: &str, payload: bytes::Bytes) {
        self.0.lock().unwrap().push(format!("{subject}: {}", String::from_utf8_lossy(&payload)));
    }

    fn acknowledge(&self, inbox: &AckInbox, route: &Arc<PartitionRoute>, outcome: &PublishOutcome) {
        let offset = outcome.as_ref().ok().map(|acked| acked.offset.get());
        self.0.lock().unwrap().push(format!("{}: {} {offset:?}", inbox.inbox, route.stream));
    }

    fn trouble(&self) -> Option<String> {
        None
    }

    fn reaches<'a>(
        &'a self,
        stream: &'a StreamName,
        leaders: Vec<BrokerId>,
    ) -> Pin<Box<dyn Future<Output = ()> + Send + 'a>> {
        self.0.lock().unwrap().push(format!("{stream} led by {}", leaders[0]));
        Box::pin(std::future::ready(()))
    }
}

#[tokio::test]
async fn with_external_subscribers_a_message_for_one_partition_is_heard_by_all_on_its_subject() {
    let broker = start(&MemoryVolume::new()).await;
    create_on(&broker, "one", "w.a", None).await;
    create_on(&broker, "two", "w.*", None).await;
    assert_eq!(publish_ok(&broker, "one", 0, "alone").await, 0);
    let heard = Arc::new(Heard::default());
    broker.publishing().attach(heard.clone());
    create_on(&broker, "three", "w.a", Some("g")).await;
    create_on(&broker, "four", "w.a", Some("g")).await;
    assert_eq!(heard.take(), ["three led by a", "four led by a"]);

    publish_ok(&broker, "one", 0, "together").await;
    publish_ok(&broker, "three", 0, "of the group").await;
    publish_to_subject(&broker, "w.b", "on the subject").await.unwrap();
    assert_eq!(heard.take(), ["w.a: together", "w.a: of the group", "w.b: on the subject"]);
    // The other partitions on the subject store the message, but the publisher does not wait for them.
    let expected = [
        ("one", vec!["alone", "together", "of the group"]),
        ("two", vec!["together", "of the group", "on the subject"]),
    ];
    for (name, expected) in expected {
        let mut looks = tokio::time::interval(Duration::from_millis(2));
        while values(&broker, name, 0).await != expected {
            looks.tick().await;
        }
    }
    let group = [values(&broker, "three", 0).await, values(&broker, "four", 0).await].concat();
    assert_eq!(group.len(), 2, "each message once in the group: {group:?}");
    stop(broker).await;
}

#[tokio::test]
async fn a_message_for_one_partition_is_not_copied_to_another_partition_of_its_stream() {
    let broker = start(&MemoryVolume::new()).await;
    broker.publishing().attach(Arc::new(Heard::default()));
    create(&broker, CreateStream { subject: Subject::new("cmd.>").unwrap(), partitions: 4, ..stream("cmd") }).await;
    publish_ok(&broker, "cmd", 3, "alone").await;
    create_on(&broker, "other", "cmd.>", None).await;
    publish_ok(&broker, "cmd", 3, "together").await;
    // Publishers do not wait for copies, but a copy is stored before a later message of the same partition.
    publish_ok(&broker, "cmd", 0, "last").await;
    assert_eq!(values(&broker, "cmd", 0).await, ["last"]);
    assert_eq!(values(&broker, "cmd", 3).await, ["alone", "together"]);
    let mut looks = tokio::time::interval(Duration::from_millis(2));
    while values(&broker, "other", 0).await.len() < 2 {
        looks.tick().await;
    }
    assert_eq!(values(&broker, "other", 0).await, ["together", "last"]);
    stop(broker).await;
}

/// Waits for the next three messages that the subscribers get, and returns them in alphabetical order.
async fn told(heard: &Heard) -> Vec<String> {
    let mut told = heard.take();
    let mut looks = tokio::time::interval(Duration::from_millis(2));
    while told.len() < 3 {
        looks.tick().await;
        told.extend(heard.take());
    }
    told.sort();
    told
}

#[tokio::test]
async fn an_inbox_is_told_what_each_partition_has_answered() {
    let broker = start(&MemoryVolume::new()).await;
    create_on(&broker, "one", "w.a", None).await;
    create_on(&broker, "two", "w.*", None).await;
    let inbox =
        |ack_policy| AckInbox { inbox: "acks".to_owned(), correlation_id: String::new(), subject: None, ack_policy };
    assert!(broker.publishing().acks_to(inbox(AckPolicy::All)).is_none(), "no network with inboxes is attached yet");
    let heard = Arc::new(Heard::default());
    broker.publishing().attach(heard.clone());

    let (reply, outcome) = PublishReply::one();
    let request = to("one", 0, "value");
    broker.publishing().publish_with_acks(Authorized::internal(request), reply, Some(inbox(AckPolicy::All))).await;
    outcome.await.unwrap().unwrap();
    assert_eq!(told(&heard).await, ["acks: one Some(0)", "acks: two Some(0)", "w.a: value"]);

    let message = PublishToSubject { subject: "w.a".to_owned(), message: message("value"), ack_policy: AckPolicy::All };
    let (reply, _outcome) = SubjectReply::one();
    let reply = reply.with_acks(broker.publishing().acks_to(inbox(AckPolicy::All)));
    broker.publishing().publish_to_subject(Authorized::internal(message), reply, None).await;
    assert_eq!(told(&heard).await, ["acks: one Some(1)", "acks: two Some(1)", "w.a: value"]);
    stop(broker).await;
}

#[tokio::test]
async fn a_pipelining_publisher_is_heard_like_any_other() {
    let broker = start(&MemoryVolume::new()).await;
    for name in ["alone", "unheard", "shared"] {
        create_on(&broker, name, name, None).await;
    }
    create_on(&broker, "beside", "shared", None).await;
    let heard = Arc::new(Heard::default());
    broker.publishing().attach(heard.clone());
    let mut publisher = Publisher::new(broker.clone());
    let mut outcomes = Vec::new();
    for (stream, value) in [("alone", "1"), ("alone", "2"), ("unheard", "3"), ("shared", "4"), ("shared", "5")] {
        let (reply, outcome) = PublishReply::one();
        outcomes.push(outcome);
        if let Some(waiting) = publisher.publish(Authorized::internal(to(stream, 0, value)), reply) {
            waiting.await;
        }
    }
    assert!(publisher.hand_over().is_none());
    for outcome in outcomes {
        outcome.await.unwrap().unwrap();
    }
    assert_eq!(heard.take(), ["alone: 1", "alone: 2", "shared: 4", "shared: 5"]);
    let mut looks = tokio::time::interval(Duration::from_millis(2));
    while values(&broker, "beside", 0).await != ["4", "5"] {
        looks.tick().await;
    }
    assert_eq!(values(&broker, "shared", 0).await, ["4", "5"]);
    stop(broker).await;
}
