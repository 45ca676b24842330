//! Dead letters, and their replay.

use liftbridge_client::{DeadLetterFilter, NewSchema, QueueChanges, QueueOrder, SchemaDefinition, SchemaType};
use liftbridge_tests::cluster::Cluster;
use liftbridge_tests::damage;

use super::*;

impl Shop {
    /// Rejects all messages of the queue, which must be so many, and waits for their letters.
    async fn reject_all(&self, count: usize, error: &str) {
        let mut member = self.member(1).await;
        for _ in 0..count {
            next(&mut member).await.reject(error).await.unwrap();
        }
        member.close().await;
        until(&self.client, "billing", is_done).await;
    }

    /// The offsets of the letters that wait.
    async fn waiting_letters(&self) -> Vec<u64> {
        let mut parts = self.client.dead_letters("billing", DeadLetterFilter::default());
        let mut offsets = Vec::new();
        while let Some(part) = parts.list_next().await.unwrap() {
            offsets.extend(part.iter().map(|letter| letter.message.offset.get()));
        }
        offsets
    }

    async fn assert_refuses(&self, line: &str, reason: &str) {
        let ran = admin(&self.server, &Vec::from_iter(line.split_whitespace())).await;
        assert!(ran.code == 1 && ran.stderr.contains(reason), "{ran:?}");
    }
}

#[tokio::test]
async fn the_largest_letter_arrives_once_although_its_stream_refuses_and_the_server_is_killed() {
    let shop = Shop::start("").await;
    let bytes = publish_largest(&shop.client).await;
    shop.run("streams set-readonly billing.dead").await;
    let mut member = shop.member(1).await;
    next(&mut member).await.reject("x".repeat(5000)).await.unwrap();
    until(&shop.client, "billing", |it| it.leaving == 1).await;

    // The copy needs no member.
    let shop = shop.killed_and_started().await;
    shop.run("streams set-readonly billing.dead --off").await;
    assert_is_largest_letter(letters(&shop.client).await, bytes);
}

#[tokio::test]
async fn a_replay_reaches_one_queue_and_a_second_death_gives_a_second_letter() {
    let shop = Shop::start("--tries 1").await;
    shop.run("queues create mail --streams orders --dead-letter billing.dead").await;
    shop.publish(["order"]).await;
    let (mut billing, mut mail) = (shop.member(1).await, shop.client.queue("mail").open().await.unwrap());
    next(&mut mail).await.ack().await.unwrap();
    next(&mut billing).await.retry("bank is down").await.unwrap();
    assert_eq!(letters(&shop.client).await.len(), 1);
    assert!(shop.run("queues dead billing").await.contains("bank is down"));
    assert!(shop.run("queues dead mail").await.contains("no dead letter"));

    assert!(shop.run("queues replay billing --yes --reason rejected").await.contains("returned to the queue: 0"));
    assert!(shop.run("queues replay billing --yes").await.contains("returned to the queue: 1"));
    assert!(shop.run("queues replay billing --yes").await.contains("returned to the queue: 0"));
    let job = next(&mut billing).await;
    assert_eq!((job.message().offset.get(), job.tries()), (0, 1));
    job.reject("no such account").await.unwrap();
    let letters = letters(&shop.client).await;
    let reasons = Vec::from_iter(letters.iter().map(|it| header(it, "Liftbridge-Dead-Reason").unwrap()));
    assert_eq!(reasons, ["tries", "rejected"]);
    assert_eq!(until(&shop.client, "mail", is_done).await[0].acked, 1);
    assert_eq!(shop.run("subscribe orders --values").await, "order\n");
}

#[tokio::test]
async fn a_letter_whose_original_is_gone_is_named_and_can_be_published() {
    let shop = Shop::start("").await;
    shop.publish(["order"]).await;
    let mut member = shop.member(1).await;
    next(&mut member).await.reject("wrong").await.unwrap();
    letters(&shop.client).await;
    // The new stream has another message at that offset.
    for line in ["streams delete orders --yes", "streams create --name orders", "publish orders other"] {
        shop.run(line).await;
    }
    next(&mut member).await.ack().await.unwrap();
    assert!(shop.run("queues replay billing --yes").await.contains("orders/0/0"));
    assert!(shop.run("queues replay billing --yes --publish").await.contains("published again: 1"));
    let job = next(&mut member).await;
    assert_eq!((text(&job).as_str(), header(job.message(), "Liftbridge-Dead-Reason")), ("order", None));
}

#[tokio::test]
async fn a_letter_that_no_longer_fits_the_schema_stays_and_the_others_are_published() {
    let shop = Shop::start("").await;
    shop.publish(["order", "7"]).await;
    let mut member = shop.member(1).await;
    for _ in 0..2 {
        next(&mut member).await.reject("wrong").await.unwrap();
    }
    letters(&shop.client).await;
    let numbers = SchemaDefinition::new(SchemaType::Json, r#"{"type":"number"}"#);
    shop.client.register_schema(NewSchema::new("orders-value", numbers)).await.unwrap();
    for line in ["streams delete orders --yes", "streams create --name orders --schema-check plain"] {
        shop.run(line).await;
    }
    let replayed = shop.run("queues replay billing --yes --publish").await;
    assert!(replayed.contains("published again: 1") && replayed.contains("orders/0/0"), "{replayed}");
    assert_eq!(shop.run("subscribe orders --values").await, "7\n");
}

#[tokio::test]
async fn a_stream_with_a_wide_subject_does_not_take_in_its_dead_letters() {
    let shop = Shop::start_in(TempDir::new().unwrap()).await;
    shop.run("streams create --name orders --subject >").await;
    shop.run("queues create billing --streams orders").await;
    shop.publish(["order"]).await;
    next(&mut shop.member(1).await).await.reject("wrong").await.unwrap();
    assert_eq!(letters(&shop.client).await.len(), 1);
    assert_eq!(shop.run("subscribe orders --values").await, "order\n");
}

#[tokio::test]
async fn a_target_that_could_lose_or_repeat_letters_is_refused() {
    let shop = Shop::start("").await;
    shop.run("streams create --name table --compact-enabled true").await;
    shop.run("streams create --name ledger --optimistic-concurrency-control true").await;
    for (target, reason) in [("table", "compact"), ("ledger", "concurrency"), ("__queues", "__"), ("orders", "queue")] {
        let ran = admin(&shop.server, &["queues", "alter", "billing", "--dead-letter", target]).await;
        assert!(ran.code == 1 && ran.stderr.contains(reason), "{ran:?}");
    }
}

#[tokio::test]
async fn a_wrong_report_is_a_dead_letter_and_two_reports_give_one_retry() {
    let shop = Shop::start("--reports --retry 1ms").await;
    shop.publish(["order"]).await;
    let report = |stream, offset| format!(r#"{{"stream":"{stream}","partition":0,"offset":{offset}}}"#);
    for value in [report("orders", 0), report("orders", 0), report("__cursors", 0), report("orders", 9), "?".into()] {
        shop.client.publish_acked("billing.failed", Outgoing::new(value)).await.unwrap();
    }
    let letters = letters(&shop.client).await;
    assert_eq!(Vec::from_iter(letters.iter().map(|it| header(it, "Liftbridge-Dead-Reason"))), [Some("report"); 3]);
    assert_eq!(shop.run("subscribe billing.retry --values").await, "order\n");
    let refusal = shop.client.queue("billing").open().await.map(drop).unwrap_err();
    assert!(refusal.to_string().contains("takes no workers"), "{refusal}");
}

#[tokio::test]
async fn a_new_queue_of_an_old_name_replays_the_old_letters_only_when_asked() {
    let shop = Shop::start("").await;
    shop.publish(["old"]).await;
    shop.reject_all(1, "wrong").await;
    shop.run("queues delete billing --yes").await;
    shop.run("queues create billing --streams orders --start new").await;
    shop.publish(["new"]).await;
    shop.reject_all(1, "wrong").await;
    shop.run("queues alter billing --tries 3").await;

    let shop = shop.killed_and_started().await;
    assert_eq!(shop.waiting_letters().await, [1]);
    assert!(shop.run("queues replay billing --yes").await.contains("returned to the queue: 1"));
    let mut member = shop.member(2).await;
    let job = next(&mut member).await;
    assert_eq!(text(&job), "new");
    shop.run("queues replay billing --yes --all --offset 0").await;
    assert_eq!(text(&next(&mut member).await), "old");
}

#[tokio::test]
async fn a_letter_stops_waiting_when_its_message_is_in_the_backlog_again() {
    let shop = Shop::start("").await;
    shop.publish(["first", "second"]).await;
    shop.reject_all(2, "wrong").await;
    shop.run("queues seek billing --to 1 --yes").await;
    assert_eq!(shop.waiting_letters().await, [0]);
    shop.reject_all(1, "still wrong").await;
    assert_eq!(shop.waiting_letters().await, [0, 2]);

    shop.run("streams create other").await;
    shop.run("queues alter billing --streams other --yes").await;
    assert_eq!(shop.waiting_letters().await, [0, 2]);
    shop.run("queues alter billing --streams orders --yes").await;
    assert!(shop.waiting_letters().await.is_empty());
}

#[tokio::test]
async fn a_seek_leaves_the_letters_whose_originals_are_gone() {
    let shop = Shop::start("").await;
    shop.publish(["first", "second"]).await;
    shop.reject_all(2, "wrong").await;
    for line in ["streams delete orders --yes", "streams create orders", "publish orders other"] {
        shop.run(line).await;
    }
    shop.run("queues seek billing --to earliest --yes").await;
    assert_eq!(shop.waiting_letters().await, [0, 1]);
}

#[tokio::test]
async fn two_letters_about_one_message_run_it_once() {
    let shop = Shop::start("").await;
    shop.publish(["order"]).await;
    shop.reject_all(1, "wrong").await;
    shop.run("queues replay billing --yes").await;
    shop.reject_all(1, "wrong").await;
    shop.run("queues replay billing --yes --all --offset 0").await;
    shop.reject_all(1, "wrong").await;
    assert_eq!(shop.waiting_letters().await, [2]);

    shop.run("streams delete orders --yes").await;
    shop.run("streams create orders").await;
    assert!(shop.run("queues replay billing --yes --all --publish").await.contains("published again: 1"));
    assert_eq!(shop.run("subscribe orders --values").await, "order\n");
    assert!(shop.waiting_letters().await.is_empty());
}

#[tokio::test]
async fn a_replay_replaces_a_newer_value_only_when_asked() {
    let shop = Shop::start("").await;
    shop.run("publish orders old --key ada").await;
    shop.publish(["keyless"]).await;
    shop.reject_all(2, "wrong").await;
    shop.run("streams delete orders --yes").await;
    shop.run("streams create orders --compact-enabled true").await;
    shop.run("publish orders new --key ada").await;

    assert!(shop.run("queues replay billing --yes --publish").await.contains("--overwrite"));
    assert_eq!(shop.run("subscribe orders --values").await, "new\nkeyless\n");
    shop.run("queues replay billing --yes --overwrite").await;
    assert!(shop.run("subscribe orders --values").await.ends_with("keyless\nold\n"));
}

#[tokio::test]
async fn single_letters_are_discarded_and_replayed() {
    let shop = Shop::start("").await;
    shop.publish(0..4).await;
    shop.reject_all(4, "wrong").await;
    assert!(shop.run("queues discard billing --yes --offset 2").await.contains("discarded: 1"));
    assert!(shop.run("queues discard billing --yes --offset 2").await.contains("discarded: 0"));
    assert!(shop.run("queues discard billing --yes --offset 99").await.contains("discarded: 0"));
    assert!(shop.run("queues replay billing --yes --offset 1").await.contains("returned to the queue: 1"));
    shop.reject_all(1, "wrong").await;

    let shop = shop.killed_and_started().await;
    assert_eq!(shop.waiting_letters().await, [0, 3, 4]);
    assert!(shop.run("queues discard billing --yes").await.contains("discarded: 3"));
    assert!(shop.run("queues replay billing --yes").await.contains("returned to the queue: 0"));
    assert_eq!(letters(&shop.client).await.len(), 5);
}

#[tokio::test]
async fn the_letter_of_a_wrong_report_can_only_be_discarded() {
    let shop = Shop::start("--reports").await;
    shop.run("publish billing.failed ?").await;
    letters(&shop.client).await;
    assert!(shop.run("queues replay billing --yes").await.contains("wrong report"));
    assert!(shop.run("queues discard billing --yes --reason report").await.contains("discarded: 1"));
    assert!(shop.waiting_letters().await.is_empty());
}

#[tokio::test]
async fn the_list_shows_the_end_of_a_traceback_and_the_decoded_value() {
    let shop = Shop::start("").await;
    let order = r#"{"type":"record","name":"Order","fields":[{"name":"customer","type":"string"}]}"#;
    let schema = NewSchema::new("orders-value", SchemaDefinition::new(SchemaType::Avro, order));
    shop.client.register_schema(schema).await.unwrap();
    shop.run("streams alter orders --schema-check full").await;
    let value = r#"{"customer":"Ada"}"#;
    shop.run(&format!("publish orders --encode {value}")).await;
    shop.reject_all(1, "Traceback (most recent call last):\n  File \"worker.py\", line 12, in main\nKeyError: amount")
        .await;

    let shown = shop.run("queues dead billing").await;
    assert!(shown.contains("KeyError: amount") && shown.contains(value), "{shown}");
    assert!(shop.run("queues dead billing --offset 0").await.contains("worker.py"));
    assert!(shop.run("--format json queues dead billing --decode").await.contains(value));
    assert!(!shop.run("--format json queues dead billing").await.contains("customer"));
}

#[tokio::test]
async fn queues_cannot_send_their_dead_letters_in_a_cycle() {
    let shop = Shop::start("").await;
    shop.run("queues create second --streams billing.dead").await;
    shop.assert_refuses("queues alter second --dead-letter orders", "cycle").await;
    shop.assert_refuses("queues create third --streams second.dead --dead-letter orders", "cycle").await;
    shop.assert_refuses("queues alter billing --streams orders,second.dead --yes", "cycle").await;
    shop.run("queues create third --streams orders --dead-letter second.dead").await;
}

#[tokio::test]
async fn order_and_pause_are_set_and_taken_back() {
    let shop = Shop::start("--order key").await;
    shop.run("queues pause billing").await;
    let settings = shop.client.describe_queue("billing").await.unwrap().definition.settings;
    assert!(settings.is_paused && settings.order == QueueOrder::Key, "{settings:?}");
    shop.run("queues resume billing").await;
    let changes = QueueChanges::new().order(QueueOrder::None);
    let settings = shop.client.alter_queue("billing", changes).await.unwrap().settings;
    assert!(!settings.is_paused && settings.order == QueueOrder::None, "{settings:?}");
    shop.assert_refuses("queues create mail --streams orders --reports --order key", "`order`").await;
}

#[tokio::test]
async fn the_error_about_an_encrypted_message_is_in_no_log_as_plain_text() {
    let directory = TempDir::new().unwrap();
    let data = directory.path().join("data");
    let keys = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/data-v1.keys");
    let options = Options::default().with_config(format!("encryption.key.file: {keys}"));
    let server = Server::start_with(&data, &options).await;
    let shop = Shop { client: client_of(&server).await, server, directory };
    shop.run("streams create orders --encryption true").await;
    shop.run("queues create billing --streams orders").await;
    shop.publish(["card-1234"]).await;
    shop.reject_all(1, "cannot parse card-1234").await;
    assert!(shop.run("queues dead billing").await.contains("cannot parse card-1234"));

    let partitions = damage::partition_directories(&data);
    let logs = Vec::from_iter(partitions.iter().flat_map(|partition| damage::files(partition, "log")));
    assert!(logs.iter().any(|log| log.to_string_lossy().contains("__queues")), "{logs:?}");
    for log in logs {
        assert_eq!(damage::find(&log, b"card-1234"), None, "{log:?}");
    }
}

#[tokio::test]
async fn dead_letters_get_as_many_replicas_as_any_stream_of_their_queue() {
    let cluster = Cluster::start(2, &Options::default()).await;
    let server = cluster.members[0].running();
    for line in [
        "streams create orders --replication-factor 2",
        "streams create audit --replication-factor 1",
        "streams create shared --replication-factor 1",
        "queues create both --streams orders,audit",
        "queues create later --streams audit --reports",
        "queues alter later --streams orders,audit --yes",
        "queues create named --streams orders --dead-letter shared",
    ] {
        run(server, line).await;
    }
    let listed = run(server, "streams list").await;
    for stream in ["both.dead", "later.dead", "later.retry", "later.failed"] {
        let row = listed.lines().find(|row| row.trim_start().starts_with(stream)).unwrap();
        assert_eq!(row.split_whitespace().nth(3), Some("2"), "{listed}");
    }
    let remedy = "streams alter shared --replication-factor 2";
    assert!(run(server, "queues describe named").await.contains(remedy));
    run(server, &format!("{remedy} --yes")).await;
    assert!(!run(server, "queues describe named").await.contains(remedy));
}

#[tokio::test]
async fn an_unfinished_upgrade_keeps_the_old_letters_and_refuses_order_and_pause() {
    let directory = TempDir::new().unwrap();
    let data = directory.path().join("data");
    damage::copy_tree(concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/queues-v13").as_ref(), &data);
    let server =
        Server::start_with(&data, &Options::default().with_config("clustering.upgrade.finalize: manual")).await;
    let shop = Shop { client: client_of(&server).await, server, directory };
    shop.assert_refuses("queues pause billing", "level 17").await;
    shop.assert_refuses("queues create other --streams orders --order key", "level 17").await;
    assert!(!shop.run("streams list").await.contains("other.dead"));
    shop.run("queues resume billing").await;
    shop.run("queues alter billing --order none --tries 9").await;
    assert_eq!(shop.waiting_letters().await, [1]);
}

#[tokio::test]
async fn replays_at_the_same_time_take_turns() {
    let shop = Shop::start("").await;
    shop.publish(["first", "second"]).await;
    shop.reject_all(2, "wrong").await;
    let replay = async || {
        let mut parts = shop.client.dead_letters("billing", DeadLetterFilter::default());
        parts.replay_next(false).await.unwrap().unwrap().replayed_count
    };
    let counts = <[u64; 4]>::from(tokio::join!(replay(), replay(), replay(), replay()));
    assert_eq!(counts.iter().sum::<u64>(), 2, "{counts:?}");
    assert!(shop.waiting_letters().await.is_empty());
}

#[tokio::test]
async fn a_replay_that_waits_for_one_partition_does_not_repeat_the_jobs_of_another() {
    for with_replayed in [false, true] {
        let shop = Shop::start("--open-max 1").await;
        shop.run("streams create refunds").await;
        shop.run("queues alter billing --streams orders,refunds --yes").await;
        for line in ["publish orders order", "publish refunds refund"] {
            shop.run(line).await;
            shop.reject_all(1, "wrong").await;
        }
        shop.run("publish refunds slow").await;
        let mut member = shop.member(2).await;
        let slow = next(&mut member).await;

        let mut filter = DeadLetterFilter::default();
        filter.with_replayed = with_replayed;
        let mut parts = shop.client.dead_letters("billing", filter);
        assert_eq!(parts.replay_next(false).await.unwrap().unwrap().replayed_count, 1);
        next(&mut member).await.ack().await.unwrap();
        assert!(parts.replay_next(false).await.unwrap_err().to_string().contains("open-max"));
        slow.ack().await.unwrap();
        assert_eq!(parts.replay_next(false).await.unwrap().unwrap().replayed_count, 1);
        next(&mut member).await.ack().await.unwrap();
        let partitions = until(&shop.client, "billing", is_done).await;
        assert_eq!(partitions.iter().map(|partition| partition.acked).sum::<u64>(), 3);
    }
}
