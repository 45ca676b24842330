//! Tests what a consumer is told when the group decides faster than the consumer asks.

use std::time::Duration;

use futures_util::FutureExt;
use liftbridge_types::PartitionId;
use tonic::Code;

use super::*;
use crate::error::CallError;
use crate::testing::MockBroker;

fn assigned(number: u64, partitions: &[u32]) -> Arc<Assigned> {
    let key = |number: &u32| PartitionKey("foo".to_owned(), PartitionId::new(*number).unwrap());
    Arc::new(Assigned {
        number,
        epoch: number,
        joined: 0,
        partitions: partitions.iter().map(key).collect(),
        denial: None,
    })
}

/// The next event, written as `+0 1` or `-0 1`.
async fn told(consumer: &mut Consumer) -> String {
    let (sign, partitions) = match consumer.next_event().await.unwrap() {
        ConsumerEvent::Assigned(gained) => ('+', gained),
        ConsumerEvent::Revoked(lost) => ('-', lost),
        ConsumerEvent::Message(message) => panic!("{message:?}"),
    };
    let numbers: Vec<String> = partitions.iter().map(|name| name.partition.to_string()).collect();
    format!("{sign}{}", numbers.join(" "))
}

/// A consumer with partitions 0 and 1, and the sender for its next assignments.
async fn consumer() -> (watch::Sender<Arc<Assigned>>, Consumer) {
    let client = MockBroker::start().await.client().await;
    let membership = Membership::unheard_of(&client);
    let (decisions, heard) = watch::channel(assigned(1, &[0, 1]));
    let consumer = Consumer {
        readers: Readers::new(client, membership.clone(), crate::subscribe::Start::Earliest),
        assigned: heard,
        seen: 0,
        revoked: Vec::new(),
        giving_up: None,
        current: None,
        commits_at: None,
        committing: None,
        commits_fail_since: None,
        options: ConsumerOptions::new(["foo"]),
        membership,
        heartbeats: tokio::spawn(std::future::ready(())),
    };
    (decisions, consumer)
}

/// Each call of the consumer has less time than a server needs for an answer.
#[tokio::test]
async fn a_caller_with_a_short_timeout_is_assigned_partitions_all_the_same() {
    let (_decisions, mut consumer) = consumer().await;
    let told = async {
        loop {
            if let Some(told) = told(&mut consumer).now_or_never() {
                return told;
            }
            tokio::task::yield_now().await;
        }
    };
    assert_eq!(tokio::time::timeout(Duration::from_secs(30), told).await.expect("it goes on where it was"), "+0 1");
}

#[tokio::test]
async fn exactly_what_was_named_is_given_up_whatever_is_decided_meanwhile() {
    let (decisions, mut consumer) = consumer().await;
    assert_eq!(told(&mut consumer).await, "+0 1");
    decisions.send_replace(assigned(2, &[0]));
    assert_eq!(told(&mut consumer).await, "-1");
    decisions.send_replace(assigned(3, &[1]));
    assert_eq!(told(&mut consumer).await, "-0", "no event had said so before");
    decisions.send_replace(assigned(4, &[0, 1]));
    assert_eq!(told(&mut consumer).await, "+0 1", "it was given up, and comes anew");
}

#[tokio::test(start_paused = true)]
async fn automatic_commits_may_fail_for_a_while() {
    let (_decisions, mut consumer) = consumer().await;
    let failure = |code| {
        let address = "a:1".to_owned();
        let error = CallError { address, code, message: String::new(), never_sent: false, not_in_group: false };
        let partition = PartitionName::new("foo", PartitionId::default());
        Err(ConsumerError::Commit { partition, error: error.into() })
    };
    let moved = || failure(Code::FailedPrecondition);
    consumer.judge_commit(moved()).unwrap();
    tokio::time::advance(COMMIT_TIMEOUT).await;
    assert!(consumer.judge_commit(moved()).is_err(), "the application has to look into it");
    consumer.judge_commit(moved()).unwrap();
    consumer.judge_commit(Ok(())).unwrap();
    tokio::time::advance(COMMIT_TIMEOUT).await;
    consumer.judge_commit(moved()).expect("it has worked in between");
    assert!(consumer.judge_commit(failure(Code::PermissionDenied)).is_err());
}
