//! A consumer on its own, and `liftbridge-admin groups` and `cursors` as people run them.

use std::time::Duration;

use liftbridge_client::{Client, ConsumerError, ConsumerEvent, ConsumerOptions, Partitions, Start, SubscribeError};
use liftbridge_tests::admin::admin;
use liftbridge_tests::api::{connect, create, publish_values};
use liftbridge_tests::server::{Options, Server, within};
use serde_json::json;
use tempfile::TempDir;

use crate::http::client::get;

/// The output of a command, its columns one space apart.
async fn run(server: &Server, line: &str) -> String {
    let arguments: Vec<&str> = line.split(' ').collect();
    let output = admin(server, &arguments).await.succeeded();
    let lines = output.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "));
    lines.collect::<Vec<_>>().join("\n")
}

#[tokio::test]
async fn a_group_is_looked_at_while_it_works_and_moved_when_it_does_not() {
    let data = TempDir::new().unwrap();
    let server = Server::start(data.path()).await;
    let mut api = connect(&server).await;
    create(&mut api, "orders", 2).await;
    for partition in 0..2 {
        publish_values(&mut api, "orders", partition, &["a", "b", "c"]).await;
    }
    let client = Client::builder([server.grpc.to_string()]).connect().await.unwrap();
    let options = ConsumerOptions::new(["orders"]).id("worker").commit_on_request();
    let mut consumer = client.join_group("billing", options).await.unwrap();
    for _ in 0..6 {
        within("a message", consumer.next()).await.unwrap();
    }
    consumer.commit().await.unwrap();
    publish_values(&mut api, "orders", 1, &["d"]).await;

    let listed = run(&server, "groups list").await;
    assert!(listed.contains("\nbilling 1 "), "{listed}");
    assert_eq!(run(&server, "groups describe billing").await, "CONSUMER READS\nworker orders/0 orders/1");
    let lag = "STREAM PARTITION POSITION END LAG CONSUMER\norders 0 3 3 0 worker\norders 1 3 4 1 worker";
    assert_eq!(run(&server, "groups lag billing").await, lag);
    let refused = admin(&server, &["groups", "seek", "billing", "--stream", "orders", "--to", "earliest"]).await;
    assert_eq!((refused.code, refused.stderr.contains("stop them first")), (1, true), "{}", refused.stderr);
    consumer.close().await.unwrap();
    let left = run(&server, "groups describe billing").await;
    assert_eq!(left, "group `billing` has no members; `groups lag billing` shows its positions");
    assert_eq!(admin(&server, &["groups", "describe", "other"]).await.code, 1);

    let seek = "groups seek billing --stream orders --to";
    let moved = "STREAM PARTITION FROM TO\norders 0 3 0\norders 1 3 0";
    assert_eq!(run(&server, &format!("{seek} earliest --dry-run")).await, moved);
    assert_eq!(run(&server, &format!("{seek} earliest")).await, moved);
    assert_eq!(run(&server, &format!("{seek} new --partition 1")).await, "STREAM PARTITION FROM TO\norders 1 0 4");
    assert_eq!(run(&server, &format!("{seek} time:0")).await, "STREAM PARTITION FROM TO\norders 0 0 0\norders 1 4 0");
    let deleted = "STREAM PARTITION FROM TO\norders 0 0 -\norders 1 0 -";
    assert_eq!(run(&server, "groups delete billing --stream orders").await, deleted);
}

/// As after a crash, or when the answer to its first attempt to join was lost.
#[tokio::test]
async fn a_consumer_takes_the_place_of_one_that_is_called_the_same() {
    let data = TempDir::new().unwrap();
    let server = Server::start(data.path()).await;
    let mut api = connect(&server).await;
    create(&mut api, "orders", 1).await;
    publish_values(&mut api, "orders", 0, &["a"]).await;
    let client = Client::builder([server.grpc.to_string()]).connect().await.unwrap();
    let join = async || client.join_group("billing", ConsumerOptions::new(["orders"]).id("worker")).await.unwrap();
    let mut before = join().await;
    within("a message", before.next()).await.unwrap();
    let mut after = join().await;
    within("the same message", after.next()).await.unwrap();
    publish_values(&mut api, "orders", 0, &["b"]).await;
    assert_eq!(within("the next one", after.next()).await.unwrap().value, "b");
    after.close().await.unwrap();
}

#[tokio::test]
async fn a_group_without_members_is_moved_as_a_whole_or_not_at_all_and_resumes_no_partition() {
    let data = TempDir::new().unwrap();
    let server = Server::start(data.path()).await;
    let mut api = connect(&server).await;
    create(&mut api, "orders", 2).await;
    publish_values(&mut api, "orders", 0, &["a", "b", "c"]).await;
    publish_values(&mut api, "orders", 1, &["a", "b", "c", "d", "e"]).await;
    let client = Client::builder([server.grpc.to_string()]).connect().await.unwrap();
    let refused = async |line: &str, reason: &str| {
        let ran = admin(&server, &line.split(' ').collect::<Vec<_>>()).await;
        assert_eq!((ran.code, ran.stderr.contains(reason)), (1, true), "{line}: {}", ran.stderr);
    };
    let seek = "groups seek billing --stream orders --to";
    run(&server, &format!("{seek} offset:2")).await;
    assert_eq!(run(&server, "groups list").await, "GROUP MEMBERS COORDINATOR EPOCH PROTOCOL\nbilling 0 - - liftbridge");
    client.pause_stream("orders", &Partitions::All, false).await.unwrap();

    let lag = "STREAM PARTITION POSITION END LAG CONSUMER\norders 0 2 3 1 -\norders 1 2 5 3 -";
    assert_eq!(run(&server, "groups lag billing --stream orders").await, lag);
    assert_eq!(run(&server, "groups lag billing").await, lag, "also of partitions that no consumer reads now");
    let nameless = admin(&server, &["groups", "seek", "billing", "--to", "new"]).await;
    assert_eq!((nameless.code, nameless.stderr.contains("positions in orders")), (2, true), "{}", nameless.stderr);
    refused(&format!("{seek} offset:4"), "partition 0 of stream `orders` ends at offset 3").await;
    refused(&format!("{seek} time:0 --dry-run"), "is paused").await;
    refused(&format!("{seek} earliest --partition 99"), "there is no").await;
    refused("groups delete nosuch --stream orders", "has no position there").await;
    assert_eq!(run(&server, "groups lag billing --stream orders").await, lag, "nothing was moved");
    let moved = "STREAM PARTITION FROM TO\norders 0 2 3\norders 1 2 5";
    assert_eq!(run(&server, &format!("{seek} new")).await, moved);
    let metadata = client.fetch_metadata(&["orders"]).await.unwrap();
    assert!(metadata.streams[0].partitions.iter().all(|partition| partition.paused), "{metadata:?}");
    run(&server, &format!("{seek} time:0")).await;
    assert_eq!(
        run(&server, "groups delete billing --stream orders").await,
        "STREAM PARTITION FROM TO\norders 0 0 -\norders 1 0 -"
    );
    assert_eq!(run(&server, "groups list").await, "GROUP MEMBERS COORDINATOR EPOCH PROTOCOL");
}

#[tokio::test]
async fn a_position_in_a_stream_that_is_gone_can_be_forgotten() {
    let data = TempDir::new().unwrap();
    let server = Server::start(data.path()).await;
    let mut api = connect(&server).await;
    create(&mut api, "orders", 2).await;
    publish_values(&mut api, "orders", 1, &["a", "b"]).await;
    run(&server, "groups seek billing --stream orders --partition 1 --to new").await;
    let client = Client::builder([server.grpc.to_string()]).connect().await.unwrap();
    client.delete_stream("orders").await.unwrap();
    assert_eq!(run(&server, "groups list").await, "GROUP MEMBERS COORDINATOR EPOCH PROTOCOL\nbilling 0 - - liftbridge");
    let deleted = "STREAM PARTITION FROM TO\norders 1 2 -";
    assert_eq!(run(&server, "groups delete billing --stream orders").await, deleted);
    assert_eq!(run(&server, "groups list").await, "GROUP MEMBERS COORDINATOR EPOCH PROTOCOL");
}

#[tokio::test]
async fn a_group_whose_messages_were_lost_goes_on_with_those_that_came_since() {
    let data = TempDir::new().unwrap();
    let server = Server::start(data.path()).await;
    let mut api = connect(&server).await;
    create(&mut api, "orders", 1).await;
    publish_values(&mut api, "orders", 0, &["a", "b", "c"]).await;
    let consume = async |server: &Server, count: usize| {
        let client = Client::builder([server.grpc.to_string()]).connect().await.unwrap();
        let mut consumer = client.join_group("billing", ConsumerOptions::new(["orders"])).await.unwrap();
        let mut values = Vec::new();
        for _ in 0..count {
            values.push(within("a message", consumer.next()).await.unwrap().value);
        }
        consumer.close().await.unwrap();
        values
    };
    assert_eq!(consume(&server, 3).await, ["a", "b", "c"]);
    drop(api);
    server.stop().await;
    let mut streams = std::fs::read_dir(data.path().join("streams")).unwrap().map(|entry| entry.unwrap().path());
    let lost = streams.find(|path| path.to_string_lossy().ends_with("-orders")).unwrap();
    std::fs::remove_dir_all(lost.join("0")).unwrap();

    let server = Server::start(data.path()).await;
    let mut api = connect(&server).await;
    publish_values(&mut api, "orders", 0, &["d", "e"]).await;
    let lag = "groups lag billing --stream orders";
    let lag_is = |row: &str| format!("STREAM PARTITION POSITION END LAG CONSUMER\norders 0 {row} -");
    assert_eq!(run(&server, lag).await, lag_is("3 2 beyond-end"));
    assert_lag_is_unknown_over_http(&server).await;
    assert_eq!(consume(&server, 1).await, ["d"]);
    assert_eq!(run(&server, lag).await, lag_is("1 2 1"));
    assert_eq!(consume(&server, 1).await, ["e"]);
}

async fn assert_lag_is_unknown_over_http(server: &Server) {
    let fetch = async |path| get(server, path).send().await.json(200);
    let group = fetch("/v1/groups/billing").await;
    for row in [&group, &group["partitions"][0], &fetch("/v1/groups").await["groups"][0]] {
        assert_eq!(json!([row["lag"], row["beyond_end"], row["lag_time_unknown"]]), json!([null, true, true]), "{row}");
    }
    for (path, rows) in [("/v1/streams/orders", "groups"), ("/v1/streams?find=orders", "streams")] {
        let answer = fetch(path).await;
        assert_eq!(answer[rows][0].get("lag"), Some(&json!(null)), "{answer}");
        assert!(answer["missing"].to_string().contains("beyond the end"), "{answer}");
    }
    assert!(!server.http_get("/metrics").await.1.contains("liftbridge_consumer_group_lag{"));
    assert!(server.metric("liftbridge_consumer_group_lag_partial").await > 0.0);
}

/// Nothing that happens to a partition keeps a consumer from reading on.
#[tokio::test]
async fn a_consumer_reads_on_behind_a_read_only_time_a_pause_and_a_stream_that_was_made_anew() {
    let data = TempDir::new().unwrap();
    let options = Options::default().with_config("groups.consumer.timeout: 900ms");
    let server = Server::start_with(&data.path().join("data"), &options).await;
    let mut api = connect(&server).await;
    create(&mut api, "orders", 1).await;
    publish_values(&mut api, "orders", 0, &["a", "b"]).await;
    let client = Client::builder([server.grpc.to_string()]).connect().await.unwrap();
    let mut consumer = client.join_group("billing", ConsumerOptions::new(["orders"])).await.unwrap();
    for expected in ["a", "b"] {
        assert_eq!(within("a message", consumer.next()).await.unwrap().value, expected);
    }
    let all = Partitions::All;
    client.set_stream_readonly("orders", &all, true).await.unwrap();
    // It looks several times whether there is more.
    let nothing = tokio::time::timeout(Duration::from_secs(1), consumer.next()).await;
    assert!(nothing.is_err(), "{nothing:?}");
    client.set_stream_readonly("orders", &all, false).await.unwrap();
    publish_values(&mut api, "orders", 0, &["c"]).await;
    assert_eq!(within("a message", consumer.next()).await.unwrap().value, "c");

    client.pause_stream("orders", &all, false).await.unwrap();
    publish_values(&mut api, "orders", 0, &["d"]).await;
    assert_eq!(within("a message", consumer.next()).await.unwrap().value, "d", "without an error in between");

    client.delete_stream("orders").await.unwrap();
    create(&mut api, "orders", 1).await;
    publish_values(&mut api, "orders", 0, &["new"]).await;
    let next = async {
        loop {
            match consumer.next().await {
                Ok(message) => return message,
                Err(ConsumerError::Read { error: SubscribeError::StreamDeleted { .. }, .. }) => {}
                Err(error) => panic!("{error}"),
            }
        }
    };
    let next = within("a message of the new stream", next).await;
    assert_eq!((next.value, next.offset.get()), ("new".into(), 0));
    consumer.close().await.unwrap();
}

#[tokio::test]
async fn a_group_that_begins_with_new_messages_misses_none_if_a_member_ends_before_a_commit() {
    let data = TempDir::new().unwrap();
    let server = Server::start(data.path()).await;
    let mut api = connect(&server).await;
    create(&mut api, "orders", 1).await;
    publish_values(&mut api, "orders", 0, &["old"]).await;
    let client = Client::builder([server.grpc.to_string()]).connect().await.unwrap();
    let options = ConsumerOptions::new(["orders"]).start(Start::NewOnly).commit_on_request();
    let mut first = client.join_group("billing", options.clone()).await.unwrap();
    let begun = within("a partition", first.next_event()).await.unwrap();
    assert!(matches!(begun, ConsumerEvent::Assigned(_)), "{begun:?}");
    publish_values(&mut api, "orders", 0, &["a"]).await;
    assert_eq!(within("a message", first.next()).await.unwrap().value, "a");
    first.close().await.unwrap();
    publish_values(&mut api, "orders", 0, &["b"]).await;
    let mut second = client.join_group("billing", options).await.unwrap();
    for expected in ["a", "b"] {
        assert_eq!(within("a message", second.next()).await.unwrap().value, expected);
    }
    second.close().await.unwrap();
}

#[tokio::test]
async fn a_cursor_is_set_found_and_deleted() {
    let data = TempDir::new().unwrap();
    let server = Server::start(data.path()).await;
    let missing = admin(&server, &["cursors", "get", "place", "orders"]).await;
    assert_eq!((missing.code, missing.stderr.contains("no such cursor")), (1, true), "{}", missing.stderr);
    assert_eq!(run(&server, "cursors set place orders 7 --partition 3").await, "7");
    assert_eq!(run(&server, "cursors get place orders --partition 3").await, "7");
    run(&server, "cursors set a b,s 5").await;
    run(&server, "cursors set a,b s 9").await;
    assert_eq!(run(&server, "cursors get a b,s").await, "5", "it is not the other one");
    let absent = admin(&server, &["cursors", "get", "__group:", "orders"]).await;
    assert_eq!((absent.code, absent.stderr.contains("No groupId provided")), (1, true), "{}", absent.stderr);
    let refused = admin(&server, &["cursors", "set", "__group:billing", "orders", "7"]).await;
    assert_eq!((refused.code, refused.stderr.contains("`groups seek`")), (2, true), "{}", refused.stderr);
    run(&server, "cursors delete place orders --partition 3").await;
    let deleted = admin(&server, &["cursors", "get", "place", "orders", "--partition", "3"]).await;
    assert_eq!((deleted.code, deleted.stdout.as_str()), (1, ""), "{}", deleted.stderr);
}
