//! The answers to messages with a stamp, and what the table of producers outlasts on one server.

use std::path::Path;

use liftbridge_tests::api::assert_refused;
use liftbridge_tests::damage;
use liftbridge_tests::server::{next_check, within};
use tonic::Code;

use super::Outcome::{Duplicate, Refused, Stored};
use super::*;

#[tokio::test]
async fn each_case_of_a_stamp_has_its_own_answer() {
    let (server, _directory) = serving(&Options::default(), "").await;
    let (producer, other) = (open(&server, "").await, open(&server, "").await);
    assert_ne!(producer, other);
    let mut after_a_gap = stamped(producer, 3);
    after_a_gap.producer.as_mut().unwrap().after = Some(1);
    let unreplicated = wire::PublishRequest { ack_policy: wire::AckPolicy::Leader.into(), ..stamped(producer, 4) };
    let cases = [
        (stamped(producer, 0), Stored(0)),
        (stamped(producer, 0), Duplicate(0, true)),
        (stamped(other, 5), Refused(ErrorCode::UnknownProducer, None)),
        (stamped(other, 0), Stored(1)),
        (stamped(producer, 1), Stored(2)),
        (stamped(producer, 3), Refused(ErrorCode::OutOfSequence, Some(1))),
        (after_a_gap, Stored(3)),
        (stamped(producer, 2), Refused(ErrorCode::OutOfSequence, Some(3))),
        (stamped(producer, 1), Duplicate(2, true)),
        (unreplicated, Refused(ErrorCode::BadRequest, None)),
        (stamped(producer, u32::MAX), Refused(ErrorCode::BadRequest, None)),
    ];
    let (requests, expected): (Vec<_>, Vec<_>) = cases.into_iter().unzip();
    assert_eq!(send_all(&server, requests).await, expected);
    assert_eq!(stored(&server).await, ["0", "0", "1", "3"]);

    let answer = connect(&server).await.publish(stamped(producer, 3)).await.unwrap().into_inner();
    assert_eq!(Outcome::of(answer.ack, answer.async_error), Duplicate(3, true), "`Publish` answers the same");
    assert!(server.metric(r#"liftbridge_duplicates_total{by="stamp"}"#).await >= 3.0);
    let listed = run(&server, "partitions producers orders 0").await;
    assert!(listed.contains("producers    2") && listed.contains(&producer.0.to_string()), "{listed}");
}

#[tokio::test]
async fn a_producer_is_known_after_a_crash_a_pause_and_a_truncation_but_not_in_a_new_stream() {
    let options = Options::default();
    let (server, directory) = serving(&options, "--segment-max-bytes 200").await;
    let producer = open(&server, "").await;
    for sequence in 0..10 {
        assert_eq!(send(&server, stamped(producer, sequence)).await, Stored(sequence.into()));
    }
    let server = killed_and_started(server, &directory, &options).await;
    assert_eq!(send(&server, stamped(producer, 9)).await, Duplicate(9, true));
    run(&server, "streams pause orders").await;
    assert_eq!(send(&server, stamped(producer, 2)).await, Duplicate(2, true));
    run(&server, "streams truncate orders --before 10 --yes").await;
    let server = killed_and_started(server, &directory, &options).await;
    assert_eq!(
        send_all(&server, [stamped(producer, 0), stamped(producer, 10)]).await,
        [Duplicate(0, true), Stored(10)]
    );
    run(&server, "streams delete orders --yes").await;
    run(&server, "streams create --name orders").await;
    assert_eq!(send(&server, stamped(producer, 11)).await, Refused(ErrorCode::UnknownProducer, None));
}

#[tokio::test]
async fn a_message_is_a_duplicate_after_compaction_or_retention_has_removed_it() {
    for removal in ["--compact-enabled true", "--retention-max-messages 2"] {
        let options = Options::default().with_config("streams.compact.max.lag: 1s");
        let (server, directory) =
            serving(&options, &format!("--segment-max-bytes 200 --cleaner-interval 1s {removal}")).await;
        let producer = open(&server, "").await;
        let keyed = |sequence| wire::PublishRequest { key: "same".into(), ..stamped(producer, sequence) };
        assert_eq!(send(&server, keyed(0)).await, Stored(0));
        for _ in 0..10 {
            send(&server, wire::PublishRequest { key: "same".into(), ..publish(STREAM, 0, "later") }).await;
        }
        let removed = async {
            while stored(&server).await.contains(&"0".to_owned()) {
                next_check().await;
            }
        };
        within("the removal of the first message", removed).await;
        assert_eq!(send(&server, keyed(0)).await, Duplicate(0, true), "{removal}");
        let server = killed_and_started(server, &directory, &options).await;
        assert_eq!(send_all(&server, [keyed(0), keyed(1)]).await, [Duplicate(0, true), Stored(11)], "{removal}");
    }
}

#[tokio::test]
async fn opening_a_name_fences_the_former_process_on_every_partition() {
    let options = Options::default();
    let (server, directory) = serving(&options, "--partitions 2").await;
    let former = open(&server, "billing").await;
    assert_eq!(send(&server, stamped(former, 0)).await, Stored(0));
    let later = open(&server, "billing").await;
    assert_eq!(later, (former.0, 1));
    let server = killed_and_started(server, &directory, &options).await;
    let elsewhere = wire::PublishRequest { partition: 1, ..stamped(former, 0) };
    let fenced = || Refused(ErrorCode::Fenced, None);
    let outcomes = send_all(&server, [stamped(former, 1), elsewhere, stamped(later, 1)]).await;
    assert_eq!(outcomes, [fenced(), fenced(), Stored(1)]);
    assert!(run(&server, "partitions producers orders 0").await.contains("billing"));
    run(&server, "streams pause orders").await;
    let own = v1::DescribeProducersRequest { stream: STREAM.into(), partition: 0, producer_id: Some(later.0) };
    let described = producers(&server).await.describe_producers(own).await.expect("the question resumes it");
    assert_eq!(described.get_ref().producers[0].last_sequence, 1);
    let too_long = v1::OpenProducerRequest { name: "n".repeat(300) };
    let refusal = producers(&server).await.open_producer(too_long).await.unwrap_err();
    assert_eq!(refusal.code(), Code::InvalidArgument, "{refusal}");
    let missing = v1::DescribeProducersRequest { stream: "none".into(), ..Default::default() };
    assert_refused(producers(&server).await.describe_producers(missing).await, Code::NotFound, "partition not found");
}

#[tokio::test]
async fn producers_names_and_ids_of_level_6_can_be_read() {
    const BILLING: u64 = 433_867_802_706_415_500;
    let directory = TempDir::new().unwrap();
    damage::copy_tree(&Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/producers-v6"), directory.path());
    let server = Server::start(directory.path()).await;
    let outcomes = send_all(&server, [0, 2].map(|sequence| stamped((BILLING, 1), sequence))).await;
    assert_eq!(outcomes, [Duplicate(0, true), Duplicate(2, true)]);
    assert!(run(&server, "partitions producers orders 0").await.contains("message ids  2,"));
    assert_eq!(open(&server, "billing").await, (BILLING, 2));
}

#[tokio::test]
async fn another_stream_on_the_subject_gets_only_what_is_stored_and_gets_it_once() {
    let options = Options::default().with_config("nats: {embedded: true, listen: \"127.0.0.1:0\"}");
    let (server, _directory) = serving(&options, "").await;
    run(&server, "streams create --name copy --subject orders").await;
    let producer = open(&server, "").await;
    send_all(&server, [0, 0, 2, 7, 1, 0, 2].map(|sequence| stamped(producer, sequence))).await;
    let copied = async {
        loop {
            match values(&read_committed(&mut connect(&server).await, "copy", 0).await) {
                copies if copies.contains(&"2".to_owned()) => return copies,
                _ => next_check().await,
            }
        }
    };
    assert_eq!(within("the copies", copied).await, ["0", "1", "2"]);
}

#[tokio::test]
async fn a_cluster_that_is_held_at_an_older_level_refuses_what_its_old_servers_would_not_know() {
    let (server, _directory) =
        serving(&Options::default().with_config("clustering.upgrade.finalize: manual"), "").await;
    let refusal = producers(&server).await.open_producer(v1::OpenProducerRequest::default()).await.unwrap_err();
    assert!(refusal.code() == Code::Unimplemented && refusal.message().contains("level 6"), "{refusal}");
    let altered = admin(&server, &["streams", "alter", STREAM, "--duplicate-window", "1h"]).await;
    assert!(altered.stderr.contains("feature level 6"), "{altered:?}");
    run(&server, "publish orders works --ack all").await;
    assert_eq!(send_all(&server, [with_id("a"), with_id("a")]).await, [Stored(1), Stored(2)]);
}
