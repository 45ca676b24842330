//! What a client of NATS can do with streams.

use std::collections::BTreeSet;

use async_nats::{HeaderMap, Message};
use bytes::Bytes;
use futures_util::StreamExt as _;
use liftbridge_tests::api::{Pipeline, publish, read_committed, values, wire};
use liftbridge_tests::nats::subscribed;
use liftbridge_tests::server::within;
use prost::Message as _;
use serde_json::Value;

use super::{Attached, header, until_gauge};

// The headers of the Go server's envelopes: a magic number, the version, their length, flags and the type. With the
// server's own encoder, these tests would be compiled again after each change of the broker.
const PUBLISH_HEADER: &[u8] = b"\xB9\x0E\x43\xB4\0\x08\0\0";
const ACK_HEADER: &[u8] = b"\xB9\x0E\x43\xB4\0\x08\0\x01";

/// Runs each case with a NATS server and with the embedded endpoint.
macro_rules! cases {
    ($($name:ident)*) => {
        mod with_a_nats_server {$(
            #[tokio::test]
            async fn $name() {
                if let Some(attached) = super::Attached::to_a_nats_server().await {
                    super::$name(attached).await;
                }
            }
        )*}

        mod with_the_embedded_endpoint {$(
            #[tokio::test]
            async fn $name() {
                if let Some(attached) = super::Attached::to_its_own_endpoint().await {
                    super::$name(attached).await;
                }
            }
        )*}
    };
}

cases! {
    a_plain_message_is_stored_whole_with_its_subject_reply_and_headers
    an_enveloped_message_is_acked_to_its_inbox_by_every_partition_that_stored_it
    an_inbox_that_an_api_call_names_gets_an_ack_from_each_stream
    an_invalid_ack_inbox_does_not_affect_other_clients
    a_request_gets_a_durable_ack_when_it_asks_for_one
    a_message_with_a_known_id_is_not_stored_again
    a_batch_is_stored_with_its_commit_and_not_at_all_after_a_gap
    who_responds_to_requests_is_not_disturbed
    a_message_reaches_wildcards_and_partitions_on_its_subject_once_each
    of_a_load_balance_group_one_stream_gets_a_message
    what_the_api_publishes_is_heard_by_nats_subscribers_and_other_streams_once
    what_the_api_publishes_to_a_wildcard_stream_is_heard_by_who_listens_to_all_of_it
    what_a_partition_refuses_is_counted
    who_creates_a_stream_and_then_publishes_loses_nothing
}

async fn a_plain_message_is_stored_whole_with_its_subject_reply_and_headers(mut attached: Attached) {
    attached.stream("plain", "plain.*", "").await;
    let mut headers = header("Color", "red");
    headers.append("Color", "blue");
    let nats = &attached.nats;
    nats.publish_with_reply_and_headers("plain.a", "somewhere", headers, "value".into()).await.unwrap();
    nats.publish("plain.b", Bytes::new()).await.unwrap();
    let stored = attached.stored("plain", 0, 2).await;
    let text = |name: &str| String::from_utf8_lossy(&stored[0].headers[name]).into_owned();
    assert_eq!(
        (&stored[0].value[..], &*stored[0].subject, &*stored[0].reply_subject),
        (&b"value"[..], "plain.a", "somewhere")
    );
    assert_eq!(
        (text("Color"), text("subject"), text("reply")),
        ("red, blue".into(), "plain.a".into(), "somewhere".into())
    );
    assert_eq!((&*stored[1].subject, &*stored[1].reply_subject, stored[1].value.len()), ("plain.b", "", 0));
}

fn in_envelope(message: &wire::Message) -> Bytes {
    [PUBLISH_HEADER, &message.encode_to_vec()].concat().into()
}

fn ack_of(message: &Message) -> wire::Ack {
    wire::Ack::decode(message.payload.strip_prefix(ACK_HEADER).unwrap()).unwrap()
}

async fn an_enveloped_message_is_acked_to_its_inbox_by_every_partition_that_stored_it(mut attached: Attached) {
    attached.stream("one", "both", "").await;
    attached.stream("two", "both", "").await;
    let mut inbox = attached.nats.subscribe("acks").await.unwrap();
    let message = wire::Message {
        key: "key".into(),
        value: "value".into(),
        headers: [("name".to_owned(), Bytes::from_static(b"header"))].into(),
        ack_inbox: "acks".into(),
        correlation_id: "mine".into(),
        ack_policy: wire::AckPolicy::All.into(),
        ..wire::Message::default()
    };
    attached.nats.publish("both", in_envelope(&message)).await.unwrap();
    let mut streams = BTreeSet::new();
    for _ in 0..2 {
        let ack = ack_of(&within("an ack", inbox.next()).await.unwrap());
        assert_eq!((&*ack.correlation_id, &*ack.msg_subject, ack.ack_error()), ("mine", "both", wire::ack::Error::Ok));
        streams.insert(ack.stream);
    }
    assert_eq!(streams, ["one", "two"].map(str::to_owned).into());
    let stored = attached.stored("one", 0, 1).await.remove(0);
    assert_eq!(
        (&stored.key[..], &stored.value[..], &stored.headers["name"][..]),
        (&b"key"[..], &b"value"[..], &b"header"[..])
    );

    let large = wire::Message { value: vec![0; 1024 * 1024 - 100].into(), key: vec![0; 101].into(), ..message };
    let large = in_envelope(&large);
    if large.len() <= attached.nats.max_payload() {
        attached.nats.publish("both", large).await.unwrap();
        let nack = ack_of(&within("a nack", inbox.next()).await.unwrap());
        assert_eq!((nack.ack_error(), &*nack.correlation_id), (wire::ack::Error::TooLarge, "mine"));
    }
}

async fn an_inbox_that_an_api_call_names_gets_an_ack_from_each_stream(mut attached: Attached) {
    for name in ["one", "two"] {
        attached.stream(name, "acked", "").await;
    }
    let mut inbox = subscribed(&attached.nats, "my.acks").await;
    let (ack_inbox, ack_policy) = ("my.acks".to_owned(), wire::AckPolicy::All.into());
    let correlation_id = "by name".to_owned();
    let by_name =
        wire::PublishRequest { ack_inbox: ack_inbox.clone(), correlation_id, ack_policy, ..publish("one", 0, "value") };
    assert_eq!(attached.api.publish(by_name).await.unwrap().into_inner().ack.unwrap().offset, 0);
    let (subject, correlation_id) = ("acked".to_owned(), "by subject".to_owned());
    let by_subject = wire::PublishToSubjectRequest {
        subject,
        value: "value".into(),
        ack_inbox,
        correlation_id,
        ack_policy,
        ..wire::PublishToSubjectRequest::default()
    };
    assert_eq!(attached.api.publish_to_subject(by_subject).await.unwrap().into_inner().ack.unwrap().offset, 1);

    let mut acks = BTreeSet::new();
    for _ in 0..4 {
        let ack = ack_of(&within("an ack", inbox.next()).await.unwrap());
        assert_eq!((&*ack.msg_subject, ack.ack_error()), ("acked", wire::ack::Error::Ok));
        acks.insert((ack.correlation_id, ack.stream, ack.offset));
    }
    let expected = [("by name", "one", 0), ("by name", "two", 0), ("by subject", "one", 1), ("by subject", "two", 1)];
    assert_eq!(acks, expected.map(|(id, stream, offset)| (id.to_owned(), stream.to_owned(), offset)).into());
}

async fn an_invalid_ack_inbox_does_not_affect_other_clients(mut attached: Attached) {
    attached.stream("calm", "calm", "").await;
    let mut inbox = attached.nats.subscribe("acks").await.unwrap();
    let long = "a".repeat(5000);
    let inboxes = ["a\nb", "a\r\nPUB calm 0\r\n\r\n", "a b", "a..b", &long, "acks"];
    for ack_inbox in inboxes {
        let ack_policy = wire::AckPolicy::Leader.into();
        let value = Bytes::from_static(b"value");
        let message = wire::Message { ack_inbox: ack_inbox.to_owned(), value, ack_policy, ..wire::Message::default() };
        attached.nats.publish("calm", in_envelope(&message)).await.unwrap();
    }
    let ack = ack_of(&within("an ack", inbox.next()).await.unwrap());
    assert_eq!((ack.offset, ack.ack_error()), (5, wire::ack::Error::Ok));
    assert_eq!(values(&attached.stored("calm", 0, inboxes.len()).await), ["value"; 6]);
}

async fn a_request_gets_a_durable_ack_when_it_asks_for_one(mut attached: Attached) {
    attached.stream("durable", "durable", "").await;
    let ask = async |headers: HeaderMap, value: &'static str| {
        let asked = attached.nats.request_with_headers("durable", headers, value.into());
        within("an answer", asked).await.unwrap().payload
    };
    for (offset, policy) in ["all", "leader"].into_iter().enumerate() {
        let answer: Value = serde_json::from_slice(&ask(header("Liftbridge-Ack", policy), "json").await).unwrap();
        assert_eq!(
            (&answer["stream"], &answer["partition"], &answer["offset"]),
            (&"durable".into(), &0.into(), &offset.into())
        );
        assert!(answer["timestamp"].is_i64(), "{answer}");
    }
    let answer = ask(header("Liftbridge-Ack", "all text"), "text").await;
    assert!(answer.starts_with(b"+OK durable 0 2 "), "{answer:?}");
    let answer: Value = serde_json::from_slice(&ask(header("Liftbridge-Ack", "some"), "refused").await).unwrap();
    assert!(answer["error"].as_str().unwrap().contains("must be `all` or `leader`"), "{answer}");
    assert_eq!(values(&read_committed(&mut attached.api, "durable", 0).await), ["json", "json", "text"]);
}

/// Asks for an ack, with these further headers. An empty answer is `null`.
async fn ask_with(attached: &Attached, subject: &'static str, more: &[(&str, &str)], value: &'static str) -> Value {
    let mut headers = header("Liftbridge-Ack", "all");
    more.iter().for_each(|(name, value)| headers.insert(*name, *value));
    let answer = within("an answer", attached.nats.request_with_headers(subject, headers, value.into())).await.unwrap();
    if answer.payload.is_empty() { Value::Null } else { serde_json::from_slice(&answer.payload).unwrap() }
}

async fn a_message_with_a_known_id_is_not_stored_again(mut attached: Attached) {
    attached.stream("ids", "ids", "").await;
    let first = ask_with(&attached, "ids", &[("Nats-Msg-Id", "7")], "first").await;
    assert_eq!((&first["offset"], &first["duplicate"]), (&0.into(), &Value::Null));
    let again = ask_with(&attached, "ids", &[("Liftbridge-Message-Id", "7")], "again").await;
    assert_eq!((&again["offset"], &again["duplicate"], &again["error"]), (&0.into(), &true.into(), &Value::Null));
    let refused = ask_with(&attached, "ids", &[("Nats-Msg-Id", "7"), ("Liftbridge-Duplicate", "refuse")], "no").await;
    assert!(refused["error"].is_string() && refused["offset"] == 0, "{refused}");
    assert_eq!(values(&read_committed(&mut attached.api, "ids", 0).await), ["first"]);
}

async fn a_batch_is_stored_with_its_commit_and_not_at_all_after_a_gap(mut attached: Attached) {
    attached.stream("batch", "batch", "").await;
    let part = |id, sequence| [("Nats-Batch-Id", id), ("Nats-Batch-Sequence", sequence)];
    let commit = |id, sequence| [&part(id, sequence)[..], &[("Nats-Batch-Commit", "1")]].concat();
    assert_eq!(ask_with(&attached, "batch", &part("whole", "1"), "a").await, Value::Null);
    assert_eq!(ask_with(&attached, "batch", &part("torn", "1"), "x").await, Value::Null);
    assert_eq!(ask_with(&attached, "batch", &[], "single").await["offset"], 0);
    let torn = ask_with(&attached, "batch", &commit("torn", "3"), "z").await;
    assert!(torn["error"].as_str().unwrap().contains("is missing"), "{torn}");
    let whole = ask_with(&attached, "batch", &commit("whole", "2"), "b").await;
    assert_eq!((&whole["offset"], &whole["batch"], &whole["count"]), (&1.into(), &"whole".into(), &2.into()));
    assert_eq!(values(&read_committed(&mut attached.api, "batch", 0).await), ["single", "a", "b"]);
}

async fn who_responds_to_requests_is_not_disturbed(mut attached: Attached) {
    attached.stream("questions", "questions", "").await;
    let mut questions = attached.nats.subscribe("questions").await.unwrap();
    let responder = attached.nats.clone();
    let responding = tokio::spawn(async move {
        let question = questions.next().await.unwrap();
        responder.publish(question.reply.unwrap(), "answer".into()).await.unwrap();
    });
    let answer = within("an answer", attached.nats.request("questions", "question".into())).await.unwrap();
    assert_eq!(answer.payload, "answer");
    responding.await.unwrap();
    assert_eq!(values(&attached.stored("questions", 0, 1).await), ["question"]);
}

async fn a_message_reaches_wildcards_and_partitions_on_its_subject_once_each(mut attached: Attached) {
    let partitions = wire::CreateStreamRequest { partitions: 2, ..liftbridge_tests::api::stream("w.a") };
    attached.api.create_stream(partitions).await.unwrap();
    attached.stream("token", "w.*", "").await;
    attached.stream("rest", "w.>", "").await;
    for (subject, value) in [("w.a", "first"), ("w.a.1", "second"), ("w.b", "third")] {
        attached.nats.publish(subject, value.into()).await.unwrap();
    }
    assert_eq!(values(&attached.stored("rest", 0, 3).await), ["first", "second", "third"]);
    assert_eq!(values(&attached.stored("token", 0, 2).await), ["first", "third"]);
    assert_eq!(values(&attached.stored("w.a", 0, 1).await), ["first"]);
    assert_eq!(values(&attached.stored("w.a", 1, 1).await), ["second"]);
}

async fn of_a_load_balance_group_one_stream_gets_a_message(mut attached: Attached) {
    for name in ["a", "b"] {
        attached.stream(name, "shared", "workers").await;
    }
    attached.stream("all", "shared", "").await;
    const COUNT: usize = 40;
    for number in 0..COUNT {
        let asking =
            attached.nats.request_with_headers("shared", header("Liftbridge-Ack", "all"), number.to_string().into());
        within("an ack", asking).await.unwrap();
    }
    attached.stored("all", 0, COUNT).await;
    let mut found = BTreeSet::new();
    let shared = async {
        while found.len() < COUNT {
            let mut both = values(&read_committed(&mut attached.api, "a", 0).await);
            both.extend(values(&read_committed(&mut attached.api, "b", 0).await));
            let count = both.len();
            found = both.into_iter().collect();
            assert_eq!(found.len(), count, "each once");
        }
    };
    within("every message in one of the group", shared).await;
}

async fn what_the_api_publishes_is_heard_by_nats_subscribers_and_other_streams_once(mut attached: Attached) {
    attached.stream("one", "news.eu", "").await;
    attached.stream("other", "news.*", "").await;
    let mut subscriber = attached.nats.subscribe("news.>").await.unwrap();
    // The server handles a request after the subscriptions that were sent before it.
    attached.nats.flush().await.unwrap();
    within("an answer", attached.nats.request_with_headers("news.eu", header("Liftbridge-Ack", "all"), "nats".into()))
        .await
        .unwrap();
    let mut pipeline = Pipeline::open(&mut attached.api).await;
    pipeline.publish(publish("one", 0, "api")).await.unwrap();
    let expected = ["nats", "api"];
    assert_eq!(within("a message", subscriber.next()).await.unwrap().payload, expected[0]);
    let heard = within("a message", subscriber.next()).await.unwrap();
    let enveloped = wire::Message::decode(heard.payload.strip_prefix(PUBLISH_HEADER).unwrap()).unwrap();
    assert_eq!((&enveloped.value[..], &*enveloped.stream, &*enveloped.subject), (&b"api"[..], "one", "news.eu"));

    // A client that passes a message on with its headers publishes a new one.
    attached.stream("copies", "copies.eu", "").await;
    let headers = heard.headers.unwrap_or_else(|| header("passed", "on"));
    for subject in ["copies.eu", "news.eu"] {
        attached.nats.publish_with_headers(subject, headers.clone(), heard.payload.clone()).await.unwrap();
    }
    assert_eq!(values(&attached.stored("copies", 0, 1).await), ["api"]);

    // A message that comes after all of these over every way: duplicates would be before it.
    attached.nats.publish("news.eu", "last".into()).await.unwrap();
    for name in ["one", "other"] {
        assert_eq!(values(&attached.stored(name, 0, 4).await), ["nats", "api", "api", "last"], "{name}");
    }
}

async fn what_the_api_publishes_to_a_wildcard_stream_is_heard_by_who_listens_to_all_of_it(mut attached: Attached) {
    attached.stream("wild", "wild.>", "").await;
    let mut subscriber = subscribed(&attached.nats, "wild.>").await;
    Pipeline::open(&mut attached.api).await.publish(publish("wild", 0, "api")).await.unwrap();
    let heard = within("a message", subscriber.next()).await.unwrap();
    let enveloped = wire::Message::decode(heard.payload.strip_prefix(PUBLISH_HEADER).unwrap()).unwrap();
    assert_eq!((&enveloped.value[..], &*enveloped.subject), (&b"api"[..], "wild.>"));
    assert_eq!(values(&attached.stored("wild", 0, 1).await), ["api"]);
}

/// A plain message expects the first offset, and any other is refused where publishers have to know it.
async fn what_a_partition_refuses_is_counted(mut attached: Attached) {
    let optimistic_concurrency_control = Some(wire::NullableBool { value: true });
    let strict =
        wire::CreateStreamRequest { optimistic_concurrency_control, ..liftbridge_tests::api::stream("strict") };
    attached.api.create_stream(strict).await.unwrap();
    for value in ["first", "second", "third"] {
        attached.nats.publish("strict", value.into()).await.unwrap();
    }
    until_gauge(&attached.server, "liftbridge_nats_messages_dropped_total{reason=\"refused\"}", "2").await;
    assert_eq!(values(&attached.stored("strict", 0, 1).await), ["first"]);
}

async fn who_creates_a_stream_and_then_publishes_loses_nothing(mut attached: Attached) {
    for number in 0..30 {
        let name = format!("new-{number}");
        attached.stream(&name, &name, "").await;
        attached.nats.publish(name.clone(), name.clone().into()).await.unwrap();
        assert_eq!(values(&attached.stored(&name, 0, 1).await), [name]);
    }
    assert!(attached.server.http_get("/metrics").await.1.contains("liftbridge_nats_"));
}
