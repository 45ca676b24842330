//! Tests calls between servers, and forwarded messages.

use std::collections::BTreeSet;
use std::time::Duration;

use liftbridge_broker::calls::{AskCommitted, AskExtent, ForCoordinator, Propose, WriteMarkers};
use liftbridge_broker::{
    BrokerLife, Command, CursorError, CursorName, FetchCursor, FoundCursor, Heartbeat, HeartbeatAnswer, Join,
    JoinAnswer, LogIndex, PartitionExtent, PeerError, Peers, PositionCorrection, ProposeAnswer, Publish, PublishError,
    PublishReply, Rejection, SetCursor, StoredPosition, UnreadPartitions,
};
use liftbridge_transactions::{JoinTransaction, Marker, Outcome, Producer};
use liftbridge_types::{AckPolicy, BrokerIncarnation, GroupId, Message, Offset, PartitionId, StreamId};

use crate::pairs::LinkEvent;
use crate::testing::{Means, Node, id, pair, within};

const SECRET: &str = "correct horse battery staple";

fn join(name: &str) -> Join {
    Join {
        broker_id: id(name),
        directory_id: "d".to_owned(),
        peer_address: "h:1".to_owned(),
        namespace: "namespace".to_owned(),
        cluster_id: None,
        raft_id: None,
        feature_levels: 1..=2,
    }
}

fn publish(text: &'static str) -> Publish {
    Publish::new("s".into(), 0, Message { value: text.into(), ..Message::default() }, AckPolicy::All)
}

#[tokio::test]
async fn calls_are_answered() {
    let (a, b) = pair(Means::secret(SECRET)).await;
    let refused = JoinAnswer::Refused { reason: "no, a".to_owned() };
    assert_eq!(a.peers.join(&b.address(), join("a")).await, Ok(refused));
    let posing = JoinAnswer::Refused { reason: "`broker_id` is missing or makes no sense".to_owned() };
    assert_eq!(a.peers.join(&b.address(), join("c")).await, Ok(posing));
    let life = BrokerLife { id: id("a"), incarnation: BrokerIncarnation::new(1) };
    let beat = Heartbeat { life, applied: LogIndex::new(1), disk: None };
    assert_eq!(a.ask(beat).await, Ok(HeartbeatAnswer::Alive));
    let remove = Command::RemoveBroker(liftbridge_broker::RemoveBroker { id: id("c"), forced: false });
    let proposed = a.ask(Propose { command: remove, timeout: Duration::from_secs(20) }).await;
    assert_eq!(proposed, Ok(ProposeAnswer::Rejected(Rejection::StreamExists)));
    let correction = PositionCorrection {
        group: GroupId::new("g").unwrap(),
        stream: StreamId::new(7),
        partition: PartitionId::default(),
        log_end: Some(Offset::new(9)),
        goes_on_at: Offset::new(4),
        owner: None,
    };
    assert_eq!(a.ask(correction).await, Ok(StoredPosition::Next(Offset::new(4))));
    let unread = UnreadPartitions { group: GroupId::new("g").unwrap(), partitions: Vec::new() };
    assert_eq!(a.ask(unread).await, Ok(()));
    let asked = (StreamId::new(7), PartitionId::default());
    let committed = a.ask(AskCommitted { partitions: vec![asked], positions: Vec::new() }).await.unwrap();
    assert_eq!(committed.ranges, [(asked, crate::testing::offsets_up_to(7))]);
    let group = GroupId::new("g").unwrap();
    for (stream, log_end) in [(7, Some(Offset::new(7))), (8, None)] {
        for (group, given) in [(Some(group.clone()), Some(Offset::ZERO..Offset::new(1))), (None, None)] {
            let extent = log_end.map(|log_end| PartitionExtent { log_end, given });
            let asked = AskExtent { stream: StreamId::new(stream), partition: PartitionId::default(), group };
            assert_eq!(a.ask(asked).await, Ok(extent));
        }
    }
}

#[tokio::test]
async fn a_cursor_is_asked_for_at_another_server() {
    let (a, b) = pair(Means::default()).await;
    let timeout = Duration::from_secs(20);
    let known = Some(StreamId::new(7));
    let name = CursorName { cursor: "c".to_owned(), stream: "s".to_owned(), partition: 3 };
    let fetch = FetchCursor { name: name.clone(), reader: None, connection_id: None };
    let found = Ok(FoundCursor { position: 3, stream: known });
    // These are more calls than may run at the same time.
    let asked = (0..600).map(|_| a.ask(ForCoordinator { request: fetch.clone(), known, timeout }));
    assert!(futures_util::future::join_all(asked).await.iter().all(|answer| *answer == Ok(found.clone())));
    let set = SetCursor {
        name,
        position: 1,
        stream: None,
        reset: false,
        member: None,
        connection_id: None,
        owner: None,
        transaction: None,
        copy: None,
    };
    let refused = a.ask(ForCoordinator { request: set, known, timeout }).await;
    assert_eq!(refused, Ok(Err(CursorError::NoStream)), "it answers what the other one says");
    drop(b);
}

#[tokio::test]
async fn markers_pass_the_joins_that_wait_for_them() {
    let (a, _b) = pair(Means::default()).await;
    let producer = Producer::default();
    let join = JoinTransaction {
        producer,
        client: None,
        grants: Default::default(),
        participants: Vec::new(),
        only_checks: false,
    };
    let joins = futures_util::future::select_all((0..300).map(|_| Box::pin(a.ask(join.clone()))));
    let marker = Marker { producer, serial: 1, outcome: Outcome::Commit };
    let markers = WriteMarkers { marker, participants: Vec::new(), streams: [].into() };
    tokio::select! {
        biased;
        _ = joins => panic!("the marker has waited for the end of a join"),
        missing = a.ask(markers) => assert_eq!(missing, Ok(Vec::new())),
    }
}

#[tokio::test]
async fn a_call_without_a_connection_was_not_sent_and_one_without_an_answer_may_have_happened() {
    let (a, b) = pair(Means::default()).await;
    let timeout = Duration::from_millis(50);
    let unknown = a.ask(Propose { command: Command::SetFeatureLevel(2), timeout }).await;
    assert!(matches!(unknown, Err(PeerError::Unknown { .. })), "{unknown:?}");
    let timeout = Duration::from_secs(600);
    let cut = tokio::spawn(a.ask(Propose { command: Command::SetFeatureLevel(2), timeout }));
    let address = b.address();
    b.stop().await;
    let cut = within("the end of a cut call", cut).await.unwrap();
    a.until("b", LinkEvent::Down).await;
    assert!(matches!(cut, Err(PeerError::Unknown { .. } | PeerError::NotSent { .. })), "{cut:?}");
    let not_sent = a.ask(Propose { command: Command::SetFeatureLevel(2), timeout }).await;
    assert!(matches!(not_sent, Err(PeerError::NotSent { .. })), "{not_sent:?}");
    let not_sent = a.peers.join(&address, join("a")).await;
    assert!(matches!(not_sent, Err(PeerError::NotSent { .. })), "{not_sent:?}");
}

#[tokio::test]
async fn forwarded_messages_are_answered_each_by_its_own() {
    let (a, _b) = pair(Means::default()).await;
    let (reply, slow) = PublishReply::one();
    a.peers.publish(&id("b"), publish(""), reply);
    let mut answers = Vec::new();
    for text in ["one", "two", "three"] {
        let (reply, answer) = PublishReply::one();
        a.peers.publish(&id("b"), publish(text), reply);
        answers.push((text, answer));
    }
    for (text, answer) in answers {
        let outcome = within("an answer", answer).await.unwrap();
        assert_eq!(outcome.unwrap_err(), PublishError::Offline { reason: text.to_owned() });
    }
    drop(slow);
}

#[tokio::test]
async fn a_partition_that_is_not_ready_for_forwarded_messages_keeps_no_others_waiting() {
    let (a, _b) = pair(Means::default()).await;
    let mut waiting = Vec::new();
    for _ in 0..3 {
        let (reply, answer) = PublishReply::one();
        a.peers.publish(&id("b"), Publish { partition: 1, ..publish("waits") }, reply);
        waiting.push(answer);
    }
    let (reply, answer) = PublishReply::one();
    a.peers.publish(&id("b"), publish("one"), reply);
    let outcome = within("an answer", answer).await.unwrap();
    assert_eq!(outcome.unwrap_err(), PublishError::Offline { reason: "one".to_owned() });
    assert!(waiting.iter_mut().all(|answer| answer.try_recv().is_err()));
}

#[tokio::test]
async fn a_forwarded_message_whose_connection_breaks_may_have_been_stored_and_one_without_any_was_not() {
    let (a, b) = pair(Means::default()).await;
    let (reply, answer) = PublishReply::one();
    a.peers.publish(&id("b"), publish(""), reply);
    b.stop().await;
    assert_eq!(within("an answer", answer).await.unwrap().unwrap_err(), PublishError::LeaderLost);
    a.until("b", LinkEvent::Down).await;
    for peer in ["b", "absent"] {
        let (reply, answer) = PublishReply::one();
        a.peers.publish(&id(peer), publish("one"), reply);
        assert_eq!(within("an answer", answer).await.unwrap().unwrap_err(), PublishError::NotLeader);
    }
}

#[tokio::test]
async fn a_server_that_starts_is_asked_again_later() {
    let a = Node::start("a", Means::default()).await;
    let starting = Node::unready().await;
    let refused = a.peers.join(&starting.address().to_string(), join("a")).await;
    assert!(matches!(refused, Err(PeerError::NotSent { .. })), "it does not know who it is: {refused:?}");
    starting.peers().introduce(&id("b"), None);
    let member = Join { cluster_id: Some("other".to_owned()), ..join("a") };
    assert_eq!(a.peers.join(&starting.address().to_string(), member).await, Ok(JoinAnswer::Starting));
    assert_eq!(starting.peers().newcomers(), BTreeSet::new());
    assert_eq!(a.peers.join(&starting.address().to_string(), join("a")).await, Ok(JoinAnswer::Starting));
    assert_eq!(starting.peers().newcomers(), BTreeSet::from([id("a")]), "it knows of no cluster");
}
