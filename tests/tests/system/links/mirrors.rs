//! Mirrors: what they copy, and each state of a source.

use liftbridge_client::{AckPolicy, NewSchema, Outgoing, PartitionId, SchemaDefinition, SchemaType};
use liftbridge_tests::damage;
use liftbridge_tests::server::{Options, Server, within};
use tempfile::TempDir;

use super::{Site, messages, mirrored, run, until};

#[tokio::test]
async fn a_mirror_has_the_offsets_and_times_of_its_source_also_after_kills_and_takes_no_publisher() {
    let (eu, us) = mirrored("").await;
    eu.publish("orders", "a k=b").await;
    us.until_values("orders", "a k=b").await;
    let us = us.killed_and_started().await;
    eu.publish("orders", "c").await;
    let eu = eu.killed_and_started().await;
    eu.run("publish orders d --transaction").await;
    eu.run("publish orders e --compression zstd").await;
    us.until_values("orders", "a k=b c d e").await;
    assert_eq!(messages(&us.client, "orders").await, messages(&eu.client, "orders").await);
    us.assert_refuses("publish orders x", "readonly").await;
    assert!(us.server.http_get("/metrics").await.1.contains("liftbridge_link_up{link=\"eu\",stream=\"orders\"} 1"));
}

#[tokio::test]
async fn a_pattern_takes_later_streams_and_follows_their_partitions_and_settings() {
    let (eu, us) = tokio::join!(Site::start(), Site::start());
    us.assert_refuses(&format!("links add self --servers {}", us.server.grpc), "that is this cluster").await;
    us.assert_refuses("links mirror eu orders", "there is no link `eu`").await;
    us.link("eu", &eu).await;
    us.assert_refuses(&format!("links add twin --servers {}", eu.server.grpc), "leads to that cluster already").await;
    us.run("links mirror eu orders* --as eu-% --own retention-max-messages").await;
    eu.run("streams create orders-1").await;
    eu.publish("orders-1", "a").await;
    us.until_values("eu-orders-1", "a").await;
    eu.run("streams alter orders-1 --partitions 2 --retention-max-age 77h --retention-max-messages 12345").await;
    eu.run("publish orders-1 second --partition 1").await;
    us.until_output("subscribe eu-orders-1 --partition 1 --values", "second").await;
    us.until_output("streams describe eu-orders-1", "77h").await;
    assert!(!us.run("streams describe eu-orders-1").await.contains("12345"));
    us.run("links remove eu").await;
    assert!(us.until_state("eu-orders-1", "refused").await.detail.contains("there is no link"));
    us.run("links takeover eu-* --yes").await;
    us.publish("eu-orders-1", "own").await;
}

#[tokio::test]
async fn the_positions_of_cursors_groups_and_queues_follow() {
    let (eu, us) = mirrored("").await;
    eu.publish("orders", "a b c d").await;
    eu.run("cursors set reader orders 1").await;
    eu.run("groups seek ours --stream orders --to offset:2").await;
    eu.run("groups seek theirs --kafka --stream orders --to offset:3").await;

    us.until_output("cursors get reader orders", "1").await;
    us.until_output("groups lag ours", "orders 0 2 4 2").await;
    us.until_output("groups lag theirs --kafka", "orders 0 3 4 1").await;
    let metadata_bytes = || std::fs::metadata(us.server.data.join("raft/00000000000000000000.log")).unwrap().len();
    let before = metadata_bytes();
    eu.run("groups seek ours --stream orders --to offset:1").await;
    us.until_output("groups lag ours", "orders 0 1 4 3").await;
    assert_eq!(metadata_bytes(), before, "a link in which nothing changes commits nothing");
    eu.run("queues create billing --streams orders --start earliest --tries 77").await;
    us.until_output("queues describe billing", "77").await;
    us.run("groups seek ours --stream orders --to offset:4").await;
    eu.run("groups seek ours --stream orders --to offset:3").await;
    us.until_output("links status", "has committed here").await;
    us.until_output("groups lag ours", "orders 0 4 4 0").await;
}

#[tokio::test]
async fn lost_messages_are_never_skipped_in_silence() {
    let (eu, us) = mirrored("").await;
    let careful = Site::start().await;
    careful.link("eu", &eu).await;
    careful.run("links mirror eu orders --on-gap stop").await;
    eu.publish("orders", "a").await;
    tokio::join!(us.until_values("orders", "a"), careful.until_values("orders", "a"));
    eu.proxy.cut(true);
    eu.publish("orders", "b c d").await;
    eu.run("streams truncate orders --before 3 --yes").await;
    eu.proxy.cut(false);
    us.until_values("orders", "a d").await;
    let row = us.until_state("orders", "missed").await;
    assert!(row.is_degraded && row.missed_offsets == 2 && row.detail.contains("offsets 1 to 2"), "{row:?}");
    us.until_output("cluster health", "links need attention").await;
    careful.until_state("orders", "missed").await;
    careful.until_values("orders", "a").await;
    for site in [&us, &careful] {
        site.run("links accept orders").await;
        site.until_values("orders", "a d").await;
        site.until_state("orders", "copying").await;
    }
    let late = Site::start().await;
    late.link("eu", &eu).await;
    late.run("links mirror eu orders").await;
    late.until_values("orders", "d").await;
    late.until_state("orders", "copying").await;
}

#[tokio::test]
async fn a_mirror_keeps_its_data_when_its_source_is_created_again() {
    let (eu, us) = mirrored("").await;
    eu.publish("orders", "old").await;
    us.until_values("orders", "old").await;
    eu.run("streams delete orders --yes").await;
    us.until_state("orders", "source-gone").await;
    us.assert_refuses("links reset orders --yes", "last copy").await;
    eu.run("streams create orders").await;
    eu.publish("orders", "new newer").await;
    assert!(us.until_state("orders", "recreated").await.detail.contains("links reset"));
    us.until_values("orders", "old").await;
    us.run("links reset orders --yes").await;
    us.until_values("orders", "new newer").await;
}

#[tokio::test]
async fn a_source_that_has_lost_its_end_and_has_written_again_has_parted() {
    let (eu, us) = mirrored("").await;
    eu.publish("orders", "a").await;
    us.assert_refuses("streams alter orders --partitions 2", "gets the partitions of its source").await;
    let earlier = TempDir::new().unwrap();
    eu.server.signal(rustix::process::Signal::STOP);
    damage::copy_tree(&eu.server.data.join("streams"), &earlier.path().join("streams"));
    eu.server.signal(rustix::process::Signal::CONT);
    eu.publish("orders", "b").await;
    us.until_values("orders", "a b").await;
    let Site { server, proxy, directory, .. } = eu;
    let data = directory.path().join("data");
    proxy.cut(true);
    server.stop().await;
    std::fs::remove_dir_all(data.join("streams")).unwrap();
    damage::copy_tree(&earlier.path().join("streams"), &data.join("streams"));
    let server = Server::start(&data).await;
    for value in ["other", "more"] {
        run(&server, &format!("publish orders {value}")).await;
    }
    run(&server, "cursors set reader orders 2").await;
    proxy.set_target(server.grpc);
    proxy.cut(false);
    us.until_state("orders", "parted").await;
    us.until_state("", "connected").await;
    us.until_values("orders", "a b").await;
    assert_eq!(
        us.client.fetch_cursor("reader", "orders", PartitionId::default()).await.unwrap(),
        None,
        "it has not read `b`"
    );
}

#[tokio::test]
async fn a_server_of_the_source_that_does_not_know_a_new_partition_yet_makes_no_strays() {
    let (eu, us) = mirrored("").await;
    let earlier = TempDir::new().unwrap();
    eu.server.signal(rustix::process::Signal::STOP);
    damage::copy_tree(&eu.server.data, &earlier.path().join("data"));
    eu.server.signal(rustix::process::Signal::CONT);
    eu.client.add_partitions("orders", 2).await.unwrap();
    eu.run("publish orders a --partition 1").await;
    us.until_output("subscribe orders --partition 1 --values", "a").await;
    let lagging = Server::start(&earlier.path().join("data")).await;
    eu.proxy.set_target(lagging.grpc);
    us.until_output("links status", "the source has no such partition").await;
    assert_eq!(us.run("links strays orders").await, "There are no strays.\n");
    eu.proxy.set_target(eu.server.grpc);
    eu.run("publish orders b --partition 1").await;
    us.until_output("subscribe orders --partition 1 --values", "a b").await;
    us.until_state("orders", "copying").await;
}

#[tokio::test]
async fn a_message_above_the_limit_here_stops_the_copy() {
    let (eu, us) = tokio::join!(
        Site::start(),
        Site::start_with(Options::default().with_config("clustering.replication.max.bytes: 4KiB"))
    );
    eu.run("streams create orders").await;
    eu.publish("orders", &"x".repeat(5000)).await;
    us.link("eu", &eu).await;
    us.run("links mirror eu orders").await;
    assert!(us.until_state("orders", "refused").await.detail.contains("message 0 is above this cluster's limit"));
}

#[tokio::test]
async fn a_batch_that_is_larger_than_the_credit_passes_a_slow_link_in_one_call() {
    let (eu, us) = tokio::join!(Site::start(), Site::start());
    eu.proxy.slow_down(128 * 1024);
    eu.run("streams create orders").await;
    let message = Outgoing::new(vec![b'x'; 400 * 1024]).ack(AckPolicy::All);
    eu.client.publish_acked("orders", message).await.unwrap();
    us.link("eu", &eu).await;
    us.run("links mirror eu orders").await;
    until(async || messages(&us.client, "orders").await.len(), |count| *count == 1).await;
    assert_eq!(us.until_state("orders", "copying").await.restarts, 0);
}

#[tokio::test]
async fn a_checked_stream_needs_the_registry_of_its_source() {
    let (eu, us) = tokio::join!(Site::start(), Site::start());
    let file = eu.directory.path().join("order.avsc");
    std::fs::write(&file, r#"{"type":"record","name":"Order","fields":[{"name":"id","type":"long"}]}"#).unwrap();
    eu.run(&format!("schemas put orders-value {}", file.display())).await;
    eu.run("streams create orders --schema-check full").await;
    eu.run(r#"publish orders {"id":7} --encode"#).await;
    us.link("eu", &eu).await;
    us.assert_refuses("links mirror eu orders", "two registries").await;
    us.run("links mirror eu __schemas").await;
    us.run("links mirror eu orders").await;
    us.until_output("subscribe orders --decode --values", r#"{"id":7}"#).await;
    std::fs::write(&file, r#""long""#).unwrap();
    let put = format!("schemas put other {}", file.display());
    us.assert_refuses(&put, "mirrors that of another cluster").await;
    us.run("links takeover * --yes").await;
    assert!(us.run(&put).await.contains("id 1002,"));
}

#[tokio::test]
async fn a_serializer_that_keeps_trying_during_a_takeover_gets_no_id_that_the_source_may_have_given_out() {
    let (eu, us) = tokio::join!(Site::start(), Site::start());
    let schema = |text: &str| NewSchema::new(text, SchemaDefinition::new(SchemaType::Avro, format!("\"{text}\"")));
    eu.client.register_schema(schema("int")).await.unwrap();
    us.link("eu", &eu).await;
    us.run("links mirror eu __schemas").await;
    us.until_output("schemas list", "int").await;
    let registering = within("a new schema", async {
        loop {
            if let Ok(registered) = us.client.register_schema(schema("long")).await {
                return registered.id;
            }
        }
    });
    let (id, _) = tokio::join!(registering, us.run("links takeover * --yes"));
    assert_eq!(id, 1002);
}

#[tokio::test]
async fn a_partition_that_was_empty_at_the_first_contact_can_miss_messages_too() {
    let (eu, us) = mirrored("").await;
    eu.run("streams create events").await;
    us.run("links merge eu events").await;
    us.run("links mirror eu later*").await;
    us.until_state("events", "copying").await;
    eu.proxy.cut(true);
    eu.run("streams create later").await;
    for stream in ["orders", "events", "later"] {
        eu.publish(stream, "a b").await;
        eu.run(&format!("streams truncate {stream} --before 1 --yes")).await;
    }
    eu.proxy.cut(false);
    for stream in ["orders", "events", "later"] {
        us.until_values(stream, "b").await;
        us.until_state(stream, "missed").await;
    }
}

#[tokio::test]
async fn a_commit_in_the_mirror_outlives_a_restart_and_a_position_passes_a_marker() {
    let (eu, us) = mirrored("").await;
    eu.run("publish orders a --transaction").await;
    eu.run("groups seek theirs --kafka --stream orders --to offset:2").await;
    us.until_output("groups lag theirs --kafka", "orders 0 2 1 0").await;
    // No controller sees these commits before the restart.
    eu.proxy.cut(true);
    us.run("groups seek theirs --kafka --stream orders --to offset:0").await;
    us.run("cursors set reader orders 0").await;
    let us = us.killed_and_started().await;
    eu.publish("orders", "b c").await;
    eu.run("cursors set reader orders 3").await;
    eu.run("groups seek last --kafka --stream orders --to offset:4").await;
    eu.proxy.cut(false);

    us.until_output("groups lag last --kafka", "orders 0 4 4 0").await;
    us.until_output("groups lag theirs --kafka", "orders 0 0 4 4").await;
    assert_eq!(us.run("cursors get reader orders").await.trim(), "0");
    us.until_output("links status", "`cursor/reader` has committed here").await;
    us.run("cursors delete reader orders").await;
    us.until_output("cursors get reader orders", "3").await;
    us.assert_refuses("publish orders d", "the stream mirrors eu/orders").await;
}

#[tokio::test]
async fn a_taken_name_is_only_a_warning_and_a_deletion_hides_no_missed_messages() {
    let (eu, us) = mirrored("").await;
    us.run("links mirror eu taken*").await;
    for site in [&us, &eu] {
        site.run("streams create taken").await;
    }
    us.until_state("taken", "refused").await;
    let health = us.run("cluster health").await;
    assert!(health.contains("links need attention") && !health.contains("degraded"), "{health}");

    eu.proxy.cut(true);
    eu.publish("orders", "a b").await;
    eu.run("streams truncate orders --before 1 --yes").await;
    eu.proxy.cut(false);
    us.until_state("orders", "missed").await;
    eu.run("streams delete orders --yes").await;
    us.until_state("orders", "source-gone").await;
    us.until_output("cluster health", "degraded").await;
    us.until_output("cluster health", "see `links status`: `eu` is missed").await;
}
