//! The way back of a registry that had schemas which were never copied.

use liftbridge_tests::admin::admin;
use liftbridge_tests::cluster::Cluster;
use liftbridge_tests::server::{Options, Server};
use serde_json::json;
use tempfile::TempDir;

use super::restores::Store;
use super::{Site, client_of, messages, mirrored, run, until, until_state, values};

/// Adds a version with one field to the subject of `orders`.
async fn put(server: &Server, field: &str) {
    let directory = TempDir::new().unwrap();
    let file = directory.path().join("order.avsc");
    let fields = [json!({ "name": field, "type": "string", "default": "" })];
    std::fs::write(&file, json!({ "type": "record", "name": "Order", "fields": fields }).to_string()).unwrap();
    run(server, &format!("schemas put orders-value {}", file.display())).await;
}

async fn until_output(server: &Server, line: &str, text: &str) {
    let words = Vec::from_iter(line.split_whitespace());
    until(async || admin(server, &words).await.stdout, |found| found.contains(text)).await;
}

#[tokio::test]
async fn stray_schemas_go_before_their_messages_and_all_servers_follow_after_a_reset() {
    let options = Options::default();
    let (mut cluster, us) = tokio::join!(Cluster::start(3, &options), Site::start());
    let client = client_of(cluster.members.iter().map(|it| it.running().grpc)).await;
    let eu = cluster.members[0].running();
    put(eu, "first").await;
    run(eu, "streams create orders --replication-factor 3").await;
    run(eu, "streams alter orders --schema-check full").await;
    us.run(&format!("links add eu --servers {}", eu.grpc)).await;
    for stream in ["__schemas", "orders"] {
        us.run(&format!("links mirror eu {stream}")).await;
        us.until_state(stream, "copying").await;
    }
    us.until_output("schemas get orders-value", "first").await;

    // Without its link, the takeover leaves `eu` writable.
    us.run("links remove eu").await;
    us.run("links takeover __schemas --only --yes").await;
    us.run("links takeover orders --only --yes").await;
    put(eu, "stray").await;
    run(eu, r#"publish orders {"stray":"old"} --encode --ack all"#).await;
    put(&us.server, "later").await;
    us.run(r#"publish orders {"later":"new"} --encode --ack all"#).await;
    run(eu, &format!("links add us --servers {}", us.server.grpc)).await;
    for stream in ["__schemas", "orders"] {
        run(eu, &format!("links rejoin {stream}")).await;
        until_output(eu, &format!("links strays {stream}"), " to ").await;
    }

    let said = run(eu, "links strays orders* --publish").await;
    assert!(said.contains("schema 2 in `orders-value`") && said.contains("`links reset __schemas`"), "{said}");
    assert!(us.run("schemas get orders-value").await.contains("later"), "the latest version stays");
    let decoded = us.run("subscribe orders --decode --values").await;
    assert_eq!(decoded, "{\"later\":\"new\"}\n{\"stray\":\"old\"}\n");

    run(eu, "links reset __schemas --yes").await;
    until_state(&client, "__schemas", "copying").await;
    put(&us.server, "last").await;
    for member in &cluster.members {
        until_output(member.running(), "schemas get orders-value", "last").await;
        until_output(member.running(), "subscribe orders --decode --values", &decoded).await;
    }

    let metadata = client.fetch_metadata(&["orders"]).await.unwrap();
    cluster.member(metadata.streams[0].partitions[0].leader.as_ref().unwrap()).stop().await;
    let wanted = values(&messages(&us.client, "orders").await);
    until(async || values(&messages(&client, "orders").await), |found| *found == wanted).await;
}

#[tokio::test]
async fn a_reset_of_the_registry_waits_until_the_source_takes_its_strays() {
    let (eu, us) = tokio::join!(Site::start(), Site::start());
    us.link("eu", &eu).await;
    eu.link("us", &us).await;
    put(&eu.server, "first").await;
    us.run("links mirror eu __schemas").await;
    us.until_output("schemas get orders-value", "first").await;
    eu.proxy.cut(true);
    put(&eu.server, "stray").await;
    us.run("links takeover __schemas --yes").await;
    us.run("schemas mode --set READONLY").await;
    eu.proxy.cut(false);
    eu.until_state("__schemas", "parted").await;
    eu.assert_refuses("links reset __schemas --yes", "schema 2 of `orders-value`").await;

    us.run("schemas mode --set READWRITE").await;
    eu.run("links reset __schemas --yes").await;
    assert!(us.run("schemas get orders-value").await.contains("stray"));
    eu.until_state("__schemas", "copying").await;
    eu.run("links switch __schemas").await;
    let eu = eu.killed_and_started().await;
    put(&eu.server, "last").await;
    us.until_output("schemas get orders-value", "last").await;
}

#[tokio::test]
async fn a_restored_registry_gives_its_schemas_to_the_survivor_and_follows_it() {
    let store = Store::new();
    let (eu, us, new) = tokio::join!(store.start_site(), Site::start(), Site::start());
    put(&eu.server, "first").await;
    eu.run("streams create orders --schema-check full").await;
    us.link("eu", &eu).await;
    us.run("links mirror eu __schemas").await;
    us.run("links mirror eu orders").await;
    us.until_output("schemas get orders-value", "first").await;
    us.until_state("orders", "copying").await;
    eu.proxy.cut(true);
    put(&eu.server, "stray").await;
    eu.run(r#"publish orders {"stray":"old"} --encode --ack all"#).await;
    eu.run("backup create monday").await;
    us.run("links takeover * --yes").await;
    put(&us.server, "later").await;
    us.run(r#"publish orders {"later":"new"} --encode --ack all"#).await;

    store.restore(&new, "--copy").await;
    us.run("links remove eu").await;
    us.link("eu", &new).await;
    new.link("us", &us).await;
    new.assert_refuses("links mirror us __schemas", "`links rejoin __schemas`").await;
    assert!(new.run("links rejoin *").await.contains("`links rejoin __schemas`"));
    new.assert_refuses("links switch *", "the source's registry, which has no mirror here").await;
    assert!(new.run("links rejoin __schemas").await.contains("`links reset __schemas`"));
    new.assert_refuses("links switch *", "nothing was switched. `__schemas`").await;
    new.run("links reset __schemas --yes").await;
    new.until_state("orders", "copying").await;
    new.run("links strays * --publish").await;
    new.until_output("links check", "run `links mirror us PATTERN`").await;
    new.run("links switch *").await;

    put(&new.server, "last").await;
    new.run(r#"publish orders {"last":"back"} --encode --ack all"#).await;
    for site in [&us, &new] {
        let all = r#"{"later":"new"} {"stray":"old"} {"last":"back"}"#;
        site.until_output("subscribe orders --decode --values", all).await;
    }
}

#[tokio::test]
async fn a_switch_waits_for_the_registry_and_a_registry_gives_up_no_id_unasked() {
    let (eu, us) = mirrored("").await;
    eu.link("us", &us).await;
    put(&eu.server, "theirs").await;
    put(&us.server, "ours").await;
    us.assert_refuses("links switch orders", "the source's registry, which has no mirror here").await;

    us.run("links rejoin __schemas").await;
    us.assert_refuses("links reset __schemas --yes", "schema 1 of `orders-value`").await;
    us.run("links strays __schemas --discard --yes").await;
    us.run("links reset __schemas --yes").await;
    us.until_output("schemas get orders-value", "theirs").await;
    us.run("links switch orders").await;
}

#[tokio::test]
async fn a_subject_that_is_named_after_a_record_may_belong_to_any_stream() {
    let (eu, us) = mirrored("").await;
    eu.link("us", &us).await;
    let file = eu.directory.path().join("order.avsc");
    std::fs::write(&file, r#"{"type": "record", "name": "shop.Order", "fields": []}"#).unwrap();
    eu.run(&format!("schemas put shop.Order {}", file.display())).await;
    us.assert_refuses("links switch orders", "the source's registry, which has no mirror here").await;
    us.run("links mirror eu orders --ignore-schemas").await;
    us.run("links switch orders").await;
}
