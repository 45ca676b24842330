//! A schema's id is only read with the registry that gave it.

use liftbridge_tests::admin::admin_offline;
use liftbridge_tests::server::Options;
use serde_json::{Value, json};

use super::check::until_kinds;
use super::restores::Store;
use super::{Site, mirrored, until};
use crate::fixtures::directory_with;
use crate::http::client::get;

/// Each registry gives its schema the id 1, and each schema can decode the other's messages.
async fn site_with_schema(stream: &str, field: &str) -> Site {
    let site = Site::start().await;
    add_stream_with_schema(&site, stream, field).await;
    site
}

async fn add_stream_with_schema(site: &Site, stream: &str, field: &str) {
    let schema = format!(r#"{{"type": "record", "name": "Row", "fields": [{{"name": "{field}", "type": "int"}}]}}"#);
    site.put_schema(&format!("{stream}-value"), "row.avsc", &schema, "").await;
    site.run(&format!("streams create {stream} --schema-check full")).await;
    site.run(&format!(r#"publish {stream} {{"{field}":7}} --encode --ack all"#)).await;
}

/// Waits for the first message of a stream, decoded by the server.
async fn decoded(site: &Site, stream: &str) -> Value {
    let path = format!("/v1/streams/{stream}/messages?from=earliest&values=decoded");
    let first = async || {
        let answer: Value = serde_json::from_str(&get(&site.server, &path).send().await.body).ok()?;
        answer["messages"].get(0).cloned()
    };
    until(first, Option::is_some).await.unwrap()
}

async fn assert_is_not_decoded(site: &Site, stream: &str) {
    let reason = "belongs to the registry of the cluster that the message was copied from";
    let message = decoded(site, stream).await;
    assert!(message["decode_error"].as_str().is_some_and(|error| error.contains(reason)), "{message}");
    let read = site.try_run(&format!("subscribe {stream} --decode --format json")).await;
    assert!(read.stdout.contains(reason), "{read:?}");
    let folder = site.directory.path().join(stream);
    site.assert_refuses(&format!("export {stream} --to {}", folder.display()), reason).await;
    site.run(&format!("export {stream} --to {}-errors --allow-other-registry", folder.display())).await;
}

#[tokio::test]
async fn the_mirror_of_a_registry_begins_when_the_source_gets_its_first_schema() {
    let (eu, us) = tokio::join!(Site::start(), Site::start());
    us.link("eu", &eu).await;
    us.run("links mirror eu __schemas").await;
    us.run("links mirror eu orders*").await;
    add_stream_with_schema(&eu, "orders", "cents").await;
    us.until_output("subscribe orders --decode --values", r#"{"cents":7}"#).await;
}

#[tokio::test]
async fn the_messages_of_a_third_cluster_are_not_decoded_with_the_linked_registry() {
    let (eu, asia, us) =
        tokio::join!(site_with_schema("orders", "cents"), site_with_schema("parcels", "grams"), Site::start());
    us.link("eu", &eu).await;
    us.link("asia", &asia).await;
    us.run("links mirror eu __schemas").await;
    us.run("links mirror eu orders").await;
    us.until_output("subscribe orders --decode --values", r#"{"cents":7}"#).await;

    us.assert_refuses("links mirror asia parcels", "two registries").await;
    us.run("links mirror asia parcels --ignore-schemas").await;
    assert_is_not_decoded(&us, "parcels").await;
}

#[tokio::test]
async fn an_operator_can_declare_the_ids_of_two_registries_equal() {
    let (eu, us) = tokio::join!(site_with_schema("orders", "cents"), site_with_schema("local", "cents"));
    us.link("eu", &eu).await;
    us.run("links mirror eu orders --ignore-schemas").await;
    assert_is_not_decoded(&us, "orders").await;
    us.run("links mirror eu orders --same-schema-ids").await;
    us.until_output("subscribe orders --decode --values", r#"{"cents":7}"#).await;
}

#[tokio::test]
async fn the_ids_of_another_registry_stay_unread_in_dead_letters_in_a_further_mirror_and_after_a_takeover() {
    let (eu, us, asia) =
        tokio::join!(site_with_schema("orders", "cents"), site_with_schema("parcels", "grams"), Site::start());
    us.link("eu", &eu).await;
    us.run("links mirror eu orders --ignore-schemas").await;
    assert_is_not_decoded(&us, "orders").await;

    us.run("queues create billing --streams orders").await;
    let job = until(async || us.take("billing", 1).await.pop(), Option::is_some).await.unwrap();
    us.settle("billing", &job, json!({ "outcome": "reject" })).await;
    assert_is_not_decoded(&us, "billing.dead").await;

    asia.link("us", &us).await;
    asia.run("links mirror us __schemas").await;
    asia.run("links mirror us orders").await;
    assert_is_not_decoded(&asia, "orders").await;

    us.run("links remove eu").await;
    us.run("links takeover orders --only --yes").await;
    us.run("streams alter orders --schema-check off").await;
    let local = super::messages(&us.client, "parcels").await.remove(0).value;
    us.client.publish_acked("orders", liftbridge_client::Outgoing::new(local)).await.unwrap();
    assert_is_not_decoded(&us, "orders").await;
    us.until_output("subscribe orders --decode --values", r#"{"grams":7}"#).await;
    us.run("streams alter orders --same-schema-ids").await;
    assert_eq!(decoded(&us, "orders").await["json"]["grams"], 7);
}

/// `eu` stores a message with its id 1 while it is cut off. It is a stray once `us` has taken over.
async fn leave_encoded_stray(eu: &Site, us: &Site) {
    eu.run("streams create plain").await;
    us.link("eu", eu).await;
    us.run("links mirror eu plain").await;
    us.until_state("plain", "copying").await;
    eu.proxy.cut(true);
    let encoded = super::messages(&eu.client, "orders").await.remove(0).value;
    eu.client.publish_acked("plain", liftbridge_client::Outgoing::new(encoded)).await.unwrap();
    super::strays::take_over_and_rejoin(eu, us).await;
}

#[tokio::test]
async fn a_published_stray_is_not_decoded_with_the_registry_of_the_new_source() {
    let (eu, us) = tokio::join!(site_with_schema("orders", "cents"), site_with_schema("parcels", "grams"));
    leave_encoded_stray(&eu, &us).await;
    eu.run("links strays plain --publish").await;
    assert_is_not_decoded(&us, "plain").await;
}

#[tokio::test]
async fn a_published_stray_is_not_decoded_with_a_registry_that_the_new_source_begins_later() {
    let (eu, us) = tokio::join!(site_with_schema("orders", "cents"), Site::start());
    leave_encoded_stray(&eu, &us).await;
    eu.run("links strays plain --publish").await;
    add_stream_with_schema(&us, "parcels", "grams").await;
    assert_is_not_decoded(&us, "plain").await;
}

#[tokio::test]
async fn the_saved_strays_of_a_former_source_are_decoded_with_its_own_registry() {
    let (eu, us) = tokio::join!(site_with_schema("orders", "cents"), site_with_schema("parcels", "grams"));
    leave_encoded_stray(&eu, &us).await;
    eu.run("links reset plain --yes").await;
    assert_eq!(decoded(&eu, "plain.strays").await["json"]["cents"], 7);
}

#[tokio::test]
async fn streams_that_merge_each_other_are_decoded_once_the_registry_is_mirrored() {
    let (eu, us) = tokio::join!(site_with_schema("orders", "cents"), Site::start());
    eu.run("streams create plain").await;
    let encoded = super::messages(&eu.client, "orders").await.remove(0).value;
    eu.client.publish_acked("plain", liftbridge_client::Outgoing::new(encoded)).await.unwrap();
    us.link("eu", &eu).await;
    eu.link("us", &us).await;
    us.run("links merge eu plain").await;
    assert_is_not_decoded(&us, "plain").await;
    eu.run("links merge us plain").await;
    eu.until_state("plain", "copying").await;
    us.run("links mirror eu __schemas").await;
    us.until_output("subscribe plain --decode --values", r#"{"cents":7}"#).await;
}

#[tokio::test]
async fn the_loser_of_a_conflict_is_not_decoded_with_this_registry() {
    let (eu, us) = tokio::join!(site_with_schema("orders", "cents"), site_with_schema("parcels", "grams"));
    let encoded = super::messages(&eu.client, "orders").await.remove(0).value;
    for site in [&eu, &us] {
        site.run("streams create plain --compact-enabled true").await;
        let message = liftbridge_client::Outgoing::new(encoded.clone()).key("ada");
        site.client.publish_acked("plain", message).await.unwrap();
    }
    us.link("eu", &eu).await;
    us.run("links merge eu plain --conflicts report").await;
    assert_is_not_decoded(&us, "plain.conflicts").await;
}

#[tokio::test]
async fn a_check_names_a_separate_registry_until_its_ids_are_declared_equal() {
    let (eu, us) = tokio::join!(site_with_schema("orders", "cents"), site_with_schema("local", "cents"));
    eu.run("streams create plain").await;
    us.link("eu", &eu).await;
    eu.link("us", &us).await;
    us.run("links mirror eu plain").await;
    until_kinds(&us, &["other-registry"]).await;
    us.run("links mirror eu plain --same-schema-ids").await;
    until_kinds(&us, &[]).await;

    us.run("links mirror eu orders --same-schema-ids").await;
    us.until_state("orders", "copying").await;
    until_kinds(&us, &["registry-not-mirrored"]).await;
    us.run("links check").await;
    us.run("links switch *").await;
}

#[tokio::test]
async fn an_export_stops_at_a_missing_id_while_the_mirror_of_the_registry_is_not_copying() {
    let (eu, us) = tokio::join!(site_with_schema("orders", "cents"), Site::start());
    us.link("eu", &eu).await;
    us.run("links mirror eu __schemas").await;
    us.run("streams create local").await;
    us.client.publish_acked("local", liftbridge_client::Outgoing::new(&b"\0\0\0\0\x09\x02"[..])).await.unwrap();
    us.until_state("__schemas", "copying").await;
    eu.proxy.cut(true);
    us.until_state("__schemas", "waiting").await;
    let export = format!("export local --to {}", us.directory.path().join("table").display());
    let stopped = us.try_run(&export).await;
    assert!(stopped.code != 0 && stopped.stderr.contains("may lack schemas"), "{stopped:?}");
    eu.proxy.cut(false);
    us.until_state("__schemas", "copying").await;
    us.run(&export).await;
}

#[tokio::test]
async fn a_restored_registry_is_no_mirror_of_its_original() {
    let stores = [Store::new(), Store::new()];
    let (eu, us) = tokio::join!(stores[0].start_site(), stores[1].start_site());
    add_stream_with_schema(&eu, "orders", "cents").await;
    eu.run("backup create monday").await;
    stores[0].restore(&us, "--copy").await;
    add_stream_with_schema(&eu, "parcels", "grams").await;
    us.link("eu", &eu).await;
    us.assert_refuses("links mirror eu parcels", "two registries").await;
}

#[tokio::test]
async fn the_restored_copy_of_a_mirror_decodes_only_its_new_messages() {
    let store = Store::new();
    let (eu, us) = tokio::join!(site_with_schema("orders", "cents"), store.start_site());
    add_stream_with_schema(&us, "parcels", "grams").await;
    us.link("eu", &eu).await;
    us.run("links mirror eu orders --ignore-schemas").await;
    assert_is_not_decoded(&us, "orders").await;
    us.run("backup create monday").await;
    us.server.kill().await;

    let restored = store.start_site().await;
    store.restore(&restored, "").await;
    assert_is_not_decoded(&restored, "orders").await;
    restored.run("streams alter orders --schema-check off").await;
    let local = super::messages(&restored.client, "parcels").await.remove(0).value;
    restored.client.publish_acked("orders", liftbridge_client::Outgoing::new(local)).await.unwrap();
    restored.until_output("subscribe orders --decode --values", r#"{"grams":7}"#).await;
}

#[tokio::test]
async fn a_mount_and_a_restore_without_their_schemas_are_not_decoded_with_this_registry() {
    let store = Store::new();
    let (eu, us) = tokio::join!(store.start_site(), site_with_schema("parcels", "grams"));
    add_stream_with_schema(&eu, "orders", "cents").await;
    eu.run("streams alter orders --tiered true").await;
    eu.run("archive upload").await;
    eu.run("backup create monday").await;
    us.run(&format!("streams mount orders --from {} --as mounted", store.url())).await;
    assert_is_not_decoded(&us, "mounted").await;
    us.run("streams alter mounted --same-schema-ids").await;
    assert_eq!(decoded(&us, "mounted").await["json"]["grams"], 7);
    store.restore(&us, "--copy --ignore-schemas").await;
    assert_is_not_decoded(&us, "orders").await;
}

#[tokio::test]
async fn a_check_that_is_off_does_not_keep_a_stream_from_being_mirrored() {
    let (eu, us) = tokio::join!(site_with_schema("orders", "cents"), site_with_schema("parcels", "grams"));
    eu.run("streams alter orders --schema-check off").await;
    us.link("eu", &eu).await;
    us.run("links mirror eu orders").await;
    assert_is_not_decoded(&us, "orders").await;
}

#[tokio::test]
async fn the_ids_of_an_outside_registry_are_not_decoded_with_the_own_one() {
    let (registry, us) = tokio::join!(site_with_schema("orders", "cents"), site_with_schema("parcels", "grams"));
    let config = format!("schemas.registry: http://{}", registry.server.http);
    let eu = Site::start_with(Options::default().with_config(&config)).await;
    eu.run("streams create plain").await;
    let encoded = super::messages(&registry.client, "orders").await.remove(0).value;
    eu.client.publish_acked("plain", liftbridge_client::Outgoing::new(encoded)).await.unwrap();
    us.link("eu", &eu).await;
    us.run("links mirror eu plain").await;
    assert_is_not_decoded(&us, "plain").await;
}

/// The command line of a worker that decodes this many jobs of `billing`, and prints them.
fn decoding_worker<'a>(address: &'a str, count: &'a str) -> [&'a str; 10] {
    ["--address", address, "queues", "work", "billing", "--decode", "--count", count, "--exec", "cat"]
}

#[tokio::test]
async fn a_worker_whose_address_leads_to_another_cluster_decodes_with_the_registry_there() {
    let (eu, us) = tokio::join!(site_with_schema("orders", "cents"), site_with_schema("orders", "grams"));
    for site in [&eu, &us] {
        site.run("queues create billing --streams orders").await;
    }
    let front = super::Proxy::to(eu.server.grpc).await;
    let address = front.address.to_string();
    let worker = decoding_worker(&address, "2");
    let moving = async {
        let acked = async || eu.client.describe_queue("billing").await.unwrap().partitions[0].oldest.get();
        until(acked, |count| *count == 1).await;
        eu.server.kill().await;
        front.set_target(us.server.grpc);
    };
    let (worked, ()) = tokio::join!(admin_offline(&worker), moving);
    assert_eq!(worked.stdout, r#"{"cents":7}{"grams":7}"#, "{worked:?}");
}

#[tokio::test]
async fn a_job_with_an_id_of_another_registry_waits_for_the_operator_without_losing_attempts() {
    let (eu, us) = tokio::join!(site_with_schema("orders", "cents"), site_with_schema("local", "cents"));
    us.link("eu", &eu).await;
    us.run("links mirror eu orders --ignore-schemas").await;
    assert_is_not_decoded(&us, "orders").await;
    us.run("queues create billing --streams orders --tries 1").await;
    let address = us.server.grpc.to_string();
    let worker = decoding_worker(&address, "1");
    let mending = async {
        let next = async || us.client.describe_queue("billing").await.unwrap().partitions[0].backlog;
        until(next, |backlog| *backlog == Some(0)).await;
        us.run("links mirror eu orders --same-schema-ids").await;
    };
    let (worked, ()) = tokio::join!(admin_offline(&worker), mending);
    assert_eq!(worked.stdout, r#"{"cents":7}"#, "{worked:?}");
}

#[tokio::test]
async fn an_export_stops_at_a_key_of_another_registry() {
    let (eu, us) = tokio::join!(site_with_schema("orders", "cents"), site_with_schema("parcels", "grams"));
    eu.run("streams create plain").await;
    let encoded = super::messages(&eu.client, "orders").await.remove(0).value;
    eu.client.publish_acked("plain", liftbridge_client::Outgoing::new("text").key(encoded)).await.unwrap();
    us.link("eu", &eu).await;
    us.run("links mirror eu plain").await;
    us.until_values("plain", "text").await;
    let export = format!("export plain --to {}", us.directory.path().join("table").display());
    us.assert_refuses(&export, "belongs to the registry").await;
}

#[tokio::test]
async fn merged_messages_of_another_registry_are_not_decoded_and_local_ones_are() {
    let (eu, us) = tokio::join!(site_with_schema("parcels", "grams"), site_with_schema("orders", "cents"));
    us.link("eu", &eu).await;
    us.run("links merge eu parcels --ignore-schemas").await;
    assert_is_not_decoded(&us, "parcels").await;

    us.run("links merge eu parcels --as orders --ignore-schemas").await;
    us.until_output("subscribe orders --decode --format json", "belongs to the registry").await;
    assert_eq!(decoded(&us, "orders").await["json"]["cents"], 7);
}

#[tokio::test]
async fn a_mirror_without_a_check_is_decoded_once_its_registry_is_mirrored_too() {
    let (eu, us) = tokio::join!(site_with_schema("orders", "cents"), Site::start());
    eu.run("streams create plain").await;
    let encoded = super::messages(&eu.client, "orders").await.remove(0).value;
    eu.client.publish_acked("plain", liftbridge_client::Outgoing::new(encoded)).await.unwrap();
    us.link("eu", &eu).await;
    us.run("links mirror eu plain").await;
    assert_is_not_decoded(&us, "plain").await;
    us.run("links mirror eu __schemas").await;
    us.until_output("subscribe plain --decode --values", r#"{"cents":7}"#).await;
}

#[tokio::test]
async fn the_rules_for_imported_files_and_referenced_subjects_are_checked_and_copied() {
    let (eu, us) = mirrored("").await;
    eu.link("us", &us).await;
    eu.put_schema("shop/money.proto", "money.proto", r#"syntax = "proto3"; message Money {}"#, "").await;
    eu.put_schema("address-value", "address.proto", r#"syntax = "proto3"; message Address {}"#, "").await;
    let order = r#"syntax = "proto3"; import "money.proto"; import "address.proto"; message Order {}"#;
    let references = "--reference money.proto=shop/money.proto --reference address.proto=address-value";
    eu.put_schema("orders-value", "order.proto", order, references).await;
    eu.run("acl add ada --allow read --stream shop/* --stream address").await;
    us.run("links mirror eu __schemas").await;
    until_kinds(&us, &["rule-missing"]).await;

    us.run("links rules eu --apply").await;
    until_kinds(&us, &[]).await;
    let rules = us.run("acl list").await;
    assert!(rules.contains("shop/money.proto") && rules.contains("address"), "{rules}");
}

#[tokio::test]
async fn the_commands_and_settings_of_level_26_can_be_read() {
    let site = Site::start_in(directory_with("links-v26"), Options::default()).await;
    assert!(site.run("acl list").await.contains("shop/money.proto"));
    for (stream, partition_count) in [("orders", 2), ("parcels", 3)] {
        let described = get(&site.server, &format!("/v1/streams/{stream}")).send().await.json(200);
        assert_eq!(described["partition_count"], partition_count, "{stream}");
        assert_is_not_decoded(&site, stream).await;
    }
}
