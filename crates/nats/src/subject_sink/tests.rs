use std::time::Duration;

use bytes::Bytes;
use liftbridge_auth::{AccessChange, AccessMode, Authorized, Holder, Limit, Quota, Rule};
use liftbridge_broker::{Record, Shutdown, StartPosition, StopPosition, Subscribe};
use liftbridge_gate::Gate;
use liftbridge_proto::api;
use liftbridge_types::Subject;
use prost::Message as _;

use super::*;
use crate::envelope::{self, EnvelopeKind};
use crate::external_subscribers::NatsSubscribers;
use crate::testing::{Sent, allowing, broker_with_orders, change, open_gate, sender};
use crate::{Permissions, SubjectRules};

/// A broker with a stream `orders` on `orders.*`, and the network that gets its acknowledgements.
async fn orders() -> (Broker, Arc<Sent>, SubjectSink) {
    let broker = broker_with_orders(1024 * 1024).await;
    let network = Arc::new(Sent::default());
    let attached_servers = AttachedServers::new(&broker, network.clone(), "ns", Some("here:1".to_owned()));
    let sink = SubjectSink::new(broker.clone(), network.clone(), Arc::new(attached_servers), Arc::default());
    (broker, network, sink)
}

async fn stop(broker: Broker) {
    broker.shutdown(Shutdown::Graceful(Duration::from_secs(60))).await;
}

async fn take(sink: &mut SubjectSink, reply: Option<&str>, headers: Option<&'static str>, payload: Bytes) {
    let headers = headers.map(|block| Bytes::from_static(block.as_bytes()));
    let published = Published { subject: "orders.eu", reply, headers, payload };
    let waiting = sink
        .take(&mut sender(&open_gate(), Permissions::default()), published)
        .expect("a sender without rules may do everything");
    for waiting in [waiting, sink.hand_over()].into_iter().flatten() {
        waiting.await;
    }
}

/// Waits for the next acknowledgement, which a thread of the broker sends.
async fn answered(network: &Sent) -> (String, Bytes) {
    let mut looks = tokio::time::interval(Duration::from_millis(2));
    loop {
        if let Some(answer) = network.take().pop() {
            return answer;
        }
        looks.tick().await;
    }
}

/// All stored records.
async fn stored(broker: &Broker) -> Vec<Record> {
    let request = Subscribe {
        stream: "orders".to_owned(),
        partition: 0,
        start: StartPosition::Earliest,
        stop: StopPosition::Latest,
        reverse: false,
        resume: false,
        read_isr_replica: false,
        group: None,
        isolation: liftbridge_broker::Isolation::default(),
    };
    let mut subscription = broker.reading().subscribe(Authorized::internal(request)).await.unwrap();
    let mut records = Vec::new();
    while let Ok(delivery) = subscription.next().await {
        records.extend(delivery);
    }
    records
}

#[tokio::test]
async fn a_plain_message_is_stored_with_its_headers_and_answered_when_it_asks_for_that() {
    let (broker, network, mut sink) = orders().await;
    take(&mut sink, Some("inbox"), Some("NATS/1.0\r\nB: 2\r\nLiftbridge-Ack: all\r\n\r\n"), "value".into()).await;
    let (inbox, ack) = answered(&network).await;
    let ack: serde_json::Value = serde_json::from_slice(&ack).unwrap();
    assert_eq!((&*inbox, &ack["stream"], &ack["offset"]), ("inbox", &"orders".into(), &0.into()));
    let record = stored(&broker).await.remove(0);
    let headers: Vec<(&[u8], &[u8])> = record.headers.iter().map(|header| (&*header.name, &*header.value)).collect();
    assert_eq!(headers, [(&b"B"[..], &b"2"[..]), (b"subject", b"orders.eu"), (b"reply", b"inbox")]);
    assert_eq!(record.value, "value");

    take(&mut sink, Some("inbox"), None, "unasked".into()).await;
    take(&mut sink, Some("inbox"), Some("NATS/1.0\r\nLiftbridge-Ack: maybe\r\n\r\n"), "lost".into()).await;
    let (_, refusal) = answered(&network).await;
    assert!(String::from_utf8_lossy(&refusal).contains("`all` or `leader`"), "{refusal:?}");
    let mut looks = tokio::time::interval(Duration::from_millis(2));
    while stored(&broker).await.len() < 2 {
        looks.tick().await;
    }
    assert!(network.take().is_empty());
    stop(broker).await;
}

#[tokio::test]
async fn an_enveloped_message_is_acked_to_its_inbox() {
    let (broker, network, mut sink) = orders().await;
    let enveloped = api::Message {
        key: "k".into(),
        value: "v".into(),
        ack_inbox: "acks".into(),
        correlation_id: "c".into(),
        ack_policy: api::AckPolicy::All.into(),
        ..api::Message::default()
    };
    take(&mut sink, None, None, envelope::encode(EnvelopeKind::Publish, &enveloped)).await;
    let (inbox, ack) = answered(&network).await;
    let ack = api::Ack::decode(envelope::open(EnvelopeKind::Ack, &ack).unwrap()).unwrap();
    assert_eq!((&*inbox, &*ack.correlation_id, &*ack.msg_subject), ("acks", "c", "orders.eu"));
    assert_eq!((&*ack.partition_subject, ack.ack_error()), ("orders.*", api::ack::Error::Ok));
    let record = stored(&broker).await.remove(0);
    assert_eq!((record.key, record.value), (Some("k".into()), "v".into()));
    stop(broker).await;
}

#[tokio::test]
async fn no_ack_is_sent_to_a_subject_that_the_publisher_may_not_subscribe_to() {
    let (broker, network, mut sink) = orders().await;
    let allow = Some(vec![Subject::new("inbox.*").unwrap()]);
    let only_inboxes = SubjectRules { allow, deny: Vec::new() };
    let publish = SubjectRules { allow: Some(vec![Subject::new("orders.*").unwrap()]), deny: Vec::new() };
    let mut sender = sender(&open_gate(), Permissions { publish, subscribe: only_inboxes });
    let ack_policy = api::AckPolicy::All.into();
    let enveloped = |inbox: &str| {
        let ack_inbox = inbox.to_owned();
        envelope::encode(EnvelopeKind::Publish, &api::Message { ack_inbox, ack_policy, ..api::Message::default() })
    };
    let asking = Some(Bytes::from_static(b"NATS/1.0\r\nLiftbridge-Ack: all\r\n\r\n"));
    for (reply, headers, payload, forbidden) in [
        (None, None, enveloped("secret"), true),
        (Some("secret"), asking.clone(), Bytes::new(), true),
        (Some("secret"), None, Bytes::new(), false),
        (Some("inbox.1"), asking, Bytes::new(), false),
        (None, None, enveloped("inbox.2"), false),
    ] {
        let taken = sink.take(&mut sender, Published { subject: "orders.eu", reply, headers, payload });
        let expected = forbidden.then(|| Forbidden::Answer("secret".to_owned()));
        assert_eq!(taken.err(), expected, "{reply:?}");
    }
    if let Some(waiting) = sink.hand_over() {
        waiting.await;
    }
    let mut answers = Vec::new();
    let mut looks = tokio::time::interval(Duration::from_millis(2));
    while answers.len() < 2 {
        answers.extend(network.take().into_iter().map(|(inbox, _)| inbox));
        looks.tick().await;
    }
    assert_eq!(answers, ["inbox.1", "inbox.2"]);
    assert_eq!(stored(&broker).await.len(), 3);
    stop(broker).await;
}

#[tokio::test]
async fn subscribers_hear_what_is_published_through_the_api_as_an_envelope() {
    let (broker, network, _sink) = orders().await;
    broker.publishing().attach(Arc::new(NatsSubscribers::new(network.clone())));
    let message = liftbridge_types::Message { value: "v".into(), ..Default::default() };
    for (subject, heard) in [("orders.eu", true), ("unheard.eu", false)] {
        let request = liftbridge_broker::PublishToSubject {
            subject: subject.to_owned(),
            message: message.clone(),
            ack_policy: liftbridge_types::AckPolicy::All,
        };
        let (reply, _outcome) = liftbridge_broker::SubjectReply::one();
        broker.publishing().publish_to_subject(Authorized::internal(request), reply, None).await;
        let announced = network.take();
        assert_eq!(announced.len(), usize::from(heard));
        for (on, payload) in announced {
            let message = api::Message::decode(envelope::open(EnvelopeKind::Publish, &payload).unwrap()).unwrap();
            assert_eq!((&*on, &*message.subject, &message.value[..]), (subject, subject, &b"v"[..]));
        }
    }
    stop(broker).await;
}

#[tokio::test]
async fn the_rules_decide_on_each_kind_of_message_and_on_where_its_answer_goes() {
    let (broker, network, mut sink) = orders().await;
    let mut sender = sender(&Gate::in_front_of(&broker), Permissions::default());
    let denied = Rule { denies: true, ..allowing("anonymous", "write", "inbox.quiet") };
    let rules = vec![allowing("anonymous", "write", "orders.eu"), allowing("anonymous", "read", "inbox.*"), denied];
    change(&broker, AccessChange::AddRules { rules, if_version: None }).await;
    change(&broker, AccessChange::SetMode(AccessMode::Enforce)).await;
    let answer = |inbox: &str| Some(Forbidden::Answer(inbox.to_owned()));
    for (subject, reply, ack, expected) in [
        ("orders.us", None, None, Some(Forbidden::Publish)),
        ("orders.us", Some("inbox.1"), Some("all"), Some(Forbidden::Publish)),
        ("orders.us", Some("inbox.1"), Some("maybe"), Some(Forbidden::Publish)),
        ("orders.us", Some("secret"), Some("all"), Some(Forbidden::Publish)),
        ("ns.nats.members", Some("inbox.1"), None, Some(Forbidden::Publish)),
        ("orders.eu", Some("secret"), Some("all"), answer("secret")),
        ("orders.eu", Some("inbox.quiet"), Some("all"), answer("inbox.quiet")),
        ("orders.eu", Some("inbox.2"), Some("all"), None),
    ] {
        let headers = ack.map(|ack| format!("NATS/1.0\r\nLiftbridge-Ack: {ack}\r\n\r\n").into());
        let taken = sink.take(&mut sender, Published { subject, reply, headers, payload: "v".into() });
        assert_eq!(taken.err(), expected, "{subject} {reply:?} {ack:?}");
        assert!(expected.is_none() || network.take().is_empty(), "a refused message gets no answer");
    }
    if let Some(waiting) = sink.hand_over() {
        waiting.await;
    }
    assert_eq!(answered(&network).await.0, "inbox.2");
    assert_eq!(stored(&broker).await.len(), 1);
    stop(broker).await;
}

#[tokio::test]
async fn only_messages_for_streams_count_for_a_quota() {
    let (broker, _network, mut sink) = orders().await;
    let gate = Gate::in_front_of(&broker);
    let mut quota = Quota::default();
    quota.set(Limit::Produce, Some(10));
    change(&broker, AccessChange::PutQuota(Holder::Default, quota)).await;
    let mut first = sender(&gate, Permissions::default());
    for (subject, is_delayed) in [("ns.nats.known", false), ("orders.eu", true)] {
        let published = Published { subject, reply: None, headers: None, payload: vec![0; 10_000].into() };
        assert!(sink.take(&mut first, published).is_ok());
        assert_eq!(first.delay.is_some(), is_delayed, "{subject}");
    }
    assert!(sender(&gate, Permissions::default()).delay.is_some(), "a new connection has the debt, too");
    drop(sink);
    stop(broker).await;
}
