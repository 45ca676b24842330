//! When a message comes again, and when it does not.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use liftbridge_client::{QueueError, QueueSeek};
use liftbridge_tests::damage;
use liftbridge_types::Offset;

use super::*;

#[tokio::test]
async fn a_retry_keeps_its_delay_and_its_tries_across_a_restart() {
    let shop = Shop::start("--retry 300ms,4s").await;
    shop.publish(["fails", "works"]).await;
    let mut member = shop.member(2).await;
    let (job, other) = (next(&mut member).await, next(&mut member).await);
    other.ack().await.unwrap();
    let failed_at = Instant::now();
    job.retry("first").await.unwrap();
    let job = next(&mut member).await;
    assert!(job.tries() == 2 && failed_at.elapsed() >= Duration::from_millis(299));

    let failed_at = Instant::now();
    job.retry("second").await.unwrap();
    let shop = shop.killed_and_started().await;
    let mut member = shop.member(2).await;
    let job = next(&mut member).await;
    assert_eq!((text(&job).as_str(), job.tries()), ("fails", 3));
    assert!(failed_at.elapsed() >= Duration::from_millis(3999));
    job.ack().await.unwrap();
    assert_eq!(until(&shop.client, "billing", is_done).await[0].acked, 2);
}

#[tokio::test]
async fn a_message_that_kills_its_reader_dies_alone() {
    let shop = Shop::start("--tries 5 --retry 1ms").await;
    shop.publish(0..20).await;
    let (mut done, mut death_count) = (BTreeSet::new(), 0);
    while done.len() < 19 || death_count < 5 {
        // A process of its own, because only a kill ends a connection without a word.
        let script = r#"v=$(cat); [ "$v" != 7 ] || { kill -9 $PPID; exit 1; }; echo "$v""#;
        let arguments = ["queues", "work", "billing", "--at-once", "8", "--idle", "1s", "--exec", script];
        let ran = admin(&shop.server, &arguments).await;
        death_count += u32::from(ran.code == -1);
        done.extend(ran.stdout.lines().map(str::to_owned));
    }
    shop.run("queues work billing --idle 1s --exec true").await;
    let [letter] = letters(&shop.client).await.try_into().unwrap();
    assert_eq!((&letter.value[..], header(&letter, "Liftbridge-Dead-Tries")), (&b"7"[..], Some("5")));
    assert_eq!(death_count, 5);
}

#[tokio::test]
async fn the_client_extends_a_lock_and_releases_what_it_has_not_begun() {
    let shop = Shop::start("--lock 2s").await;
    shop.publish(["slow", "untouched"]).await;
    let mut member = shop.member(2).await;
    let slow = next(&mut member).await;
    until(&shop.client, "billing", |it| it.given == 2 && it.open_for > Duration::from_secs(5)).await;
    slow.ack().await.unwrap();
    member.close().await;
    let mut member = shop.member(2).await;
    let job = next(&mut member).await;
    assert_eq!((text(&job).as_str(), job.tries()), ("untouched", 1));
    drop(job);
    assert_eq!(next(&mut member).await.tries(), 2, "a dropped job is a retry");
}

#[tokio::test]
async fn one_slow_message_stops_no_other_and_open_max_stops_all() {
    let shop = Shop::start("--open-max 2 --retry 1h").await;
    shop.publish(0..10).await;
    let mut member = shop.member(1).await;
    next(&mut member).await.retry("slow").await.unwrap();
    for _ in 0..5 {
        next(&mut member).await.ack().await.unwrap();
    }
    next(&mut member).await.retry("slow").await.unwrap();
    until(&shop.client, "billing", |it| (it.waiting, it.backlog) == (2, Some(3))).await;
    shop.run("queues alter billing --open-max 3").await;
    assert_eq!(text(&next(&mut member).await), "7");
}

#[tokio::test]
async fn removed_messages_are_counted_as_missed() {
    let shop = Shop::start("--retry 200ms").await;
    shop.publish(0..6).await;
    let mut member = shop.member(1).await;
    next(&mut member).await.ack().await.unwrap();
    let job = next(&mut member).await;
    shop.run("streams truncate orders --partition 0 --before 4 --yes").await;
    job.retry("too late").await.unwrap();
    for expected in ["4", "5"] {
        let job = next(&mut member).await;
        assert_eq!(text(&job), expected);
        job.ack().await.unwrap();
    }
    let partition = until(&shop.client, "billing", is_done).await.remove(0);
    assert_eq!((partition.acked, partition.missed), (3, 3));
}

#[tokio::test]
async fn a_seek_keeps_the_count_of_missed_messages_that_no_worker_has_asked_for() {
    let shop = Shop::start("").await;
    shop.publish(0..6).await;
    shop.run("streams truncate orders --partition 0 --before 4 --yes").await;
    for position in ["earliest", "5", "earliest"] {
        shop.run(&format!("queues seek billing --to {position} --yes")).await;
        assert_eq!(shop.client.describe_queue("billing").await.unwrap().partitions[0].missed, 4, "{position}");
    }
}

#[tokio::test]
async fn messages_that_get_the_offsets_of_those_lost_in_a_power_cut_are_given() {
    let shop = Shop::start("").await;
    shop.run("streams alter orders --sync never").await;
    shop.publish(["kept"]).await;
    let data = shop.directory.path().join("data");
    let is_orders = |path: &std::path::PathBuf| path.to_string_lossy().contains("orders");
    let partition = damage::partition_directories(&data).into_iter().find(is_orders).unwrap();
    let log = damage::files(&partition, "log").remove(0);
    let on_disk = std::fs::read(&log).unwrap();
    shop.publish(["lost", "lost"]).await;
    shop.run("queues work billing --count 3 --exec true").await;
    shop.run("queues create unused --streams orders --start new").await;
    shop.run("queues create mail --streams orders --reports --retry 1ms").await;
    let report = r#"publish mail.failed {"stream":"orders","partition":0,"offset":1}"#;
    shop.run(report).await;
    until(&shop.client, "mail", is_done).await;
    shop.server.kill().await;
    damage::replace(&log, &on_disk);
    damage::replace(&data.join("running"), b"another boot, unsynced\n");

    let shop = Shop::start_in(shop.directory).await;
    shop.publish(["a", "b", "c"]).await;
    for queue in ["billing", "unused"] {
        assert_eq!(shop.run(&format!("queues work {queue} --idle 2s --exec cat")).await, "abc");
    }
    shop.run(report).await;
    until(&shop.client, "mail", is_done).await;
    assert_eq!(shop.run("subscribe mail.retry --values").await, "lost\na\n");
}

#[tokio::test]
async fn a_stream_that_is_added_while_a_member_is_busy_is_read_at_once() {
    let shop = Shop::start("").await;
    shop.publish(["first"]).await;
    let mut member = shop.member(1).await;
    let job = next(&mut member).await;
    for line in
        ["streams create --name refunds", "publish refunds second", "queues alter billing --streams orders,refunds"]
    {
        shop.run(line).await;
    }
    job.ack().await.unwrap();
    // An ask waits for a minute.
    let job = tokio::time::timeout(Duration::from_secs(50), member.next()).await.unwrap().unwrap();
    assert_eq!(text(&job), "second");
}

#[tokio::test]
async fn a_worker_without_a_server_does_not_take_the_queue_for_empty() {
    let shop = Shop::start("").await;
    shop.publish(0..2).await;
    let script = format!("kill -9 {}", shop.server.process_id());
    let ran = admin(&shop.server, &["queues", "work", "billing", "--idle", "2s", "--exec", &script]).await;
    assert_ne!(ran.code, 0, "{ran:?}");
}

#[tokio::test]
async fn a_seek_needs_a_queue_without_members_and_a_new_queue_inherits_nothing() {
    let shop = Shop::start("").await;
    shop.publish(0..3).await;
    let mut member = shop.member(1).await;
    next(&mut member).await.ack().await.unwrap();
    let to_last = || QueueSeek::to_offset(Offset::new(2));
    assert!(shop.client.seek_queue("billing", to_last()).await.unwrap_err().to_string().contains("has workers"));
    member.close().await;
    shop.client.seek_queue("billing", to_last()).await.unwrap();
    let mut member = shop.member(1).await;
    let job = next(&mut member).await;
    assert_eq!(text(&job), "2");
    job.ack().await.unwrap();

    shop.run("queues delete billing --yes").await;
    let ended = within("the end", member.next()).await.map(drop).unwrap_err();
    assert!(matches!(ended, QueueError::Call(error) if error.code == tonic::Code::NotFound));
    shop.run("queues create billing --streams orders").await;
    assert_eq!(text(&next(&mut shop.member(1).await).await), "0");
}

#[tokio::test]
async fn added_partitions_and_a_stream_that_is_made_again_begin_at_their_first_message() {
    let shop = Shop::start("--start new").await;
    let mut member = shop.member(1).await;
    shop.run("streams alter orders --partitions 2").await;
    shop.run("publish orders added --partition 1").await;
    let job = next(&mut member).await;
    assert_eq!(text(&job), "added");
    job.ack().await.unwrap();
    for line in ["streams delete orders --yes", "streams create --name orders", "publish orders again"] {
        shop.run(line).await;
    }
    assert_eq!(text(&next(&mut member).await), "again");
}
