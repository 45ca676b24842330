//! Tests publishing without a pause while the leadership of a partition moves.

use std::collections::VecDeque;

use liftbridge_proto::api::publish_async_error::Code as AsyncCode;
use tokio::sync::{mpsc, oneshot};

use super::*;
use crate::publish::pending::{Pending, UnackedMessage};
use crate::publish::route::Route;
use crate::publish::window::Window;

const NOT_LEADER_TEXT: &str = "Server not partition leader";
const NOT_LEADER: ScriptedAck = ScriptedAck::Refuse(AsyncCode::Internal, NOT_LEADER_TEXT);

#[tokio::test]
async fn messages_that_were_refused_because_another_broker_leads_are_sent_again_in_their_order() {
    let former = broker_with_foo(1).await;
    let next = former.start_another().await;
    let producer = former.client_without_batches().await.producer();
    former.script().acks.extend([NOT_LEADER, NOT_LEADER]);
    let first = producer.publish("foo", Outgoing::new("first")).await.unwrap();
    let second = producer.publish("foo", Outgoing::new("second")).await.unwrap();
    former.has_stream_led_by("foo", 1, &next);
    first.await.unwrap();
    second.await.unwrap();
    let all: Vec<_> = published(&former).into_iter().chain(published(&next)).collect();
    assert_eq!(all, ["first", "second", "first", "second"]);
}

#[tokio::test]
async fn a_refused_message_is_not_sent_again_after_a_later_one_of_its_partition_was_stored() {
    let broker = broker_with_foo(2).await;
    let producer = broker.client_without_batches().await.producer();
    broker.script().acks.extend([NOT_LEADER, NOT_LEADER, ScriptedAck::Ack]);
    let first = producer.publish("foo", Outgoing::new("first")).await.unwrap();
    let elsewhere = producer.publish("foo", Outgoing::new("elsewhere").partition(partition(1))).await.unwrap();
    let second = producer.publish("foo", Outgoing::new("second")).await.unwrap();
    let error = first.await.unwrap_err();
    assert!(error.retryable() && !error.outcome_unknown(), "{error}");
    assert_eq!(error.to_string(), NOT_LEADER_TEXT);
    second.await.unwrap();
    elsewhere.await.unwrap();
    assert_eq!(published(&broker), ["first", "elsewhere", "second", "elsewhere"]);
}

#[tokio::test]
async fn a_refused_message_is_not_sent_again_after_one_that_asks_for_no_ack() {
    let broker = broker_with_foo(1).await;
    let producer = broker.client_without_batches().await.producer();
    broker.script().acks.push_back(NOT_LEADER);
    let first = producer.publish("foo", Outgoing::new("first")).await.unwrap();
    let _no_ack = producer.publish("foo", Outgoing::new("second").ack(AckPolicy::None)).await.unwrap();
    assert_eq!(first.await.unwrap_err().to_string(), NOT_LEADER_TEXT);
    assert_eq!(published(&broker), ["first", "second"]);
}

/// A broker that forwards messages answers the overtaken ones last.
#[tokio::test]
async fn a_refusal_that_comes_after_the_ack_of_a_later_message_is_final() {
    let pending = Pending::new(Duration::from_secs(5));
    let (sender, _queue) = mpsc::channel(2);
    let (window, route) = (Window::new(ProducerWindow::default()), Route::default());
    let mut answers = Vec::new();
    for _ in 0..2 {
        let (reply, answer) = oneshot::channel();
        let place = window.enter(0).await.unwrap();
        let mut waiting = Some(UnackedMessage {
            reply,
            place,
            route: Route::clone(&route),
            repeats: false,
            sequencer: None,
            sequence: None,
        });
        let slot = sender.reserve().await.unwrap();
        assert!(pending.enqueue(slot, &mut wire::PublishRequest::default(), &route, &mut waiting));
        answers.push(answer);
    }
    let ack = Some(wire::Ack::default());
    pending.resolve(wire::PublishResponse { correlation_id: "2".to_owned(), ack, ..Default::default() });
    let refusal = wire::PublishAsyncError {
        code: AsyncCode::Internal.into(),
        message: NOT_LEADER_TEXT.to_owned(),
        ..Default::default()
    };
    let refusal = wire::PublishResponse { correlation_id: "1".to_owned(), async_error: Some(refusal), ack: None };
    assert!(pending.resolve(refusal).leads_elsewhere);
    assert!(answers.remove(0).await.unwrap().is_err());
    assert!(answers.remove(0).await.unwrap().is_ok());
}

#[tokio::test]
async fn a_message_that_was_refused_and_could_not_be_sent_again_in_time_is_certainly_not_stored() {
    let broker = broker_with_foo(1).await;
    let client = broker.builder().without_batches().ack_timeout(Duration::from_millis(300)).connect().await.unwrap();
    client.publish("foo", Outgoing::new("first")).await.unwrap();
    {
        let mut script = broker.script();
        script.is_frozen = true;
        let text = "Server not partition leader: 2 of 3 servers are missing";
        script.acks.push_back(ScriptedAck::Refuse(AsyncCode::Internal, text));
    }
    let error = client.producer().publish("foo", Outgoing::new("second")).await.unwrap().await.unwrap_err();
    assert!(!error.outcome_unknown() && error.to_string().contains("are missing"), "{error}");
}

/// A broker that does not lead the partition forwards the messages, which takes several times as long.
#[tokio::test]
async fn messages_that_never_pause_go_to_the_next_leader_once_there_is_one_and_keep_their_order() {
    let former = broker_with_foo(1).await;
    let others = [former.start_another().await, former.start_another().await];
    let producer = former.client_without_batches().await.producer();
    producer.publish("foo", Outgoing::new("0")).await.unwrap().await.unwrap();
    former.edit_partition("foo", 0, |partition| partition.leader.clear());
    former.script().acks.push_back(stopping_after(1));

    let (mut acks, mut sent, mut roles) = (VecDeque::new(), 0, None);
    while roles.is_none_or(|(_, leader): (&MockBroker, &MockBroker)| published(leader).is_empty()) {
        sent += 1;
        assert!(sent < 20_000, "the leader gets nothing");
        acks.push_back(producer.publish("foo", Outgoing::new(sent.to_string())).await.unwrap());
        if acks.len() > 3 {
            acks.pop_front().unwrap().await.unwrap();
        }
        if roles.is_none() && sent > 3 {
            let [a, b] = &others;
            let (passing, leader) = if published(a).is_empty() { (b, a) } else { (a, b) };
            former.has_stream_led_by("foo", 1, leader);
            roles = Some((passing, leader));
        }
    }
    for ack in acks {
        ack.await.unwrap();
    }
    let (passing, leader) = roles.unwrap();
    let all: Vec<_> = published(passing).into_iter().chain(published(leader)).collect();
    assert_eq!(all, (1..=sent).map(|number| number.to_string()).collect::<Vec<_>>());
}
