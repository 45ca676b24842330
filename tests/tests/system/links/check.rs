//! `links check` says whether a failover would work, and its advice mends what is missing.

use std::collections::BTreeSet;

use liftbridge_client::LinkReadiness;
use liftbridge_tests::admin::admin;
use serde_json::{Value, json};

use super::{Site, mirrored, until};

/// Waits until the facts of the only link are of these kinds, and returns that link.
pub(super) async fn until_kinds(site: &Site, kinds: &[&str]) -> Value {
    let check = async || {
        let ran = admin(&site.server, &["links", "check", "--format", "json"]).await;
        let answer: Value = serde_json::from_str(&ran.stdout).unwrap();
        assert_eq!(ran.code, i32::from(answer["ready"] != true), "{ran:?}");
        answer["links"][0].clone()
    };
    let has_kinds = |link: &Value| {
        let found = link["facts"].as_array().unwrap().iter().map(|fact| fact["kind"].as_str().unwrap());
        BTreeSet::from_iter(found) == kinds.iter().copied().collect()
    };
    until(check, has_kinds).await
}

/// Runs the command with which the text of each fact of this kind ends.
async fn follow_advice(site: &Site, link: &Value, kind: &str) {
    for fact in link["facts"].as_array().unwrap().iter().filter(|fact| fact["kind"] == kind) {
        site.run(fact["text"].as_str().unwrap().rsplit('`').nth(1).unwrap()).await;
    }
}

#[tokio::test]
async fn without_a_link_back_only_a_takeover_is_ready() {
    let (eu, us) = mirrored("").await;
    let link = until_kinds(&us, &["no-link"]).await;
    assert_eq!(link["switch"], "not-ready");
    assert_eq!(link["takeover"], "ready");
    let shown = |page: &String| {
        page.contains("liftbridge_link_failover_ready{link=\"eu\",kind=\"switch\"} 0")
            && page.contains("liftbridge_link_failover_ready{link=\"eu\",kind=\"takeover\"} 1")
    };
    until(async || us.server.http_get("/metrics").await.1, shown).await;

    eu.link("us", &us).await;
    assert_eq!(us.run("links check eu").await.trim(), "eu  switch: ready  takeover: ready");
    us.assert_refuses("links check asia", "there is no link").await;
    eu.assert_refuses("links check", "nothing to fail over").await;
    eu.publish("orders", "still-the-source").await;

    eu.proxy.cut(true);
    let check = us.client.links().check(None, None).await.unwrap();
    assert!(!check.is_ready);
    assert_eq!(check.links[0].switch, LinkReadiness::NotReady);
    assert_ne!(check.links[0].takeover, LinkReadiness::Ready);
}

#[tokio::test]
async fn the_advice_mends_rules_roles_users_quotas_and_schemas() {
    let (eu, us) = mirrored("").await;
    eu.link("us", &us).await;
    let password = eu.directory.path().join("password");
    std::fs::write(&password, "a-long-password").unwrap();
    let schema = eu.directory.path().join("order.avsc");
    std::fs::write(&schema, r#""string""#).unwrap();
    let add_user = format!("users add ada --new-password-file {}", password.display());
    for line in [
        add_user.as_str(),
        "acl add role:shop --allow write --stream ord*",
        "roles add shop ada",
        "quotas set user ada --client till --produce 1MB",
        "quotas set default --connections 500",
        &format!("schemas put orders-value {}", schema.display()),
    ] {
        eu.run(line).await;
    }

    let kinds = ["user-missing", "registry-not-mirrored", "quota-missing", "role-member-missing", "rule-missing"];
    let link = until_kinds(&us, &kinds).await;
    assert_eq!(link["takeover"], "not-ready");
    assert!(us.run("links rules eu").await.contains("users export --verifiers"));
    us.run(&add_user).await;
    for kind in &kinds[1..] {
        follow_advice(&us, &link, kind).await;
    }
    assert_eq!(until_kinds(&us, &[]).await["switch"], "ready");

    us.run("acl add ada --deny Publish --stream *").await;
    until_kinds(&us, &["rule-denies"]).await;
}

#[tokio::test]
async fn rules_cover_transactional_ids_dead_letters_subjects_and_the_quotas_of_users() {
    let (eu, us) = mirrored("").await;
    let schema = eu.directory.path().join("order.avsc");
    std::fs::write(&schema, r#""string""#).unwrap();
    for line in [
        "queues create billing --streams orders",
        "acl add ada --allow read --stream *",
        "acl add ada --allow all --group __kafka-acl/5/4/copier",
        "quotas set user ada --fetch 1MB",
        "quotas set default --connections 500",
        &format!("schemas put shop.Order {}", schema.display()),
        &format!("schemas put payroll-value {}", schema.display()),
    ] {
        eu.run(line).await;
    }
    us.run("links mirror eu __schemas").await;
    us.until_output("schemas list", "payroll-value").await;
    assert!(us.run("links rules eu --apply").await.contains("quotas set default --connections 500"));

    let rules = us.run("acl list").await;
    for name in ["orders", "billing.dead", "shop.Order", "__kafka-acl/5/4/copier"] {
        assert!(rules.contains(name), "{name}: {rules}");
    }
    assert!(!rules.contains("payroll"), "{rules}");
    let quotas = us.run("quotas list").await;
    assert!(quotas.contains("ada") && !quotas.contains("default"), "{quotas}");
}

#[tokio::test]
async fn a_dead_letter_stream_whose_name_is_taken_is_missing_and_brings_no_rights() {
    let (eu, us) = mirrored("").await;
    us.run("streams create billing.dead").await;
    eu.run("queues create billing --streams orders").await;
    eu.run("acl add ada --allow read --stream *").await;
    assert!(!us.run("links rules eu").await.contains("billing.dead"));
    let link = us.client.links().check(Some("eu"), None).await.unwrap().links.remove(0);
    let finding = link.findings.iter().find(|finding| finding.fact.kind == "dead-letters-not-mirrored").unwrap();
    assert_eq!(finding.takeover, LinkReadiness::NotReady);
}

#[tokio::test]
async fn a_mirror_that_is_further_behind_than_allowed_is_not_ready() {
    let (eu, us) = mirrored("").await;
    eu.link("us", &us).await;
    us.run(&format!("links add eu --servers {} --rate 10KB", eu.proxy.address)).await;
    for _ in 0..40 {
        eu.publish("orders", &"x".repeat(20_000)).await;
    }
    us.until_output("links check --max-lag 100ms", "behind, and 100ms is allowed").await;
    us.run("links check --max-lag 1h").await;
}

#[tokio::test]
async fn a_link_back_that_is_refused_is_as_good_as_none() {
    let (eu, us) = mirrored("").await;
    eu.link("us", &us).await;
    until_kinds(&us, &[]).await;
    // The link back now reaches the wrong cluster.
    let other = Site::start().await;
    us.proxy.set_target(other.server.grpc);
    let eu = eu.killed_and_started().await;
    eu.until_state("", "refused").await;
    assert_eq!(until_kinds(&us, &["no-link"]).await["switch"], "not-ready");
}

#[tokio::test]
async fn a_takeover_is_not_ready_before_a_new_queue_is_copied() {
    let (eu, us) = mirrored("").await;
    eu.link("us", &us).await;
    // Queues are copied every 10 seconds, so the second one has to wait.
    for queue in ["billing", "shipping"] {
        eu.run(&format!("queues create {queue} --streams orders --dead-letter drop")).await;
        until(async || us.client.links().check(None, None).await.unwrap(), |check| check.is_ready).await;
        assert!(us.run("queues list").await.contains(queue));
    }
}

#[tokio::test]
async fn a_queue_that_has_worked_in_the_standby_fails_the_check_with_its_distance() {
    let (eu, us) = mirrored("").await;
    eu.link("us", &us).await;
    eu.run("queues create billing --streams orders").await;
    eu.publish("orders", "a b c d").await;
    us.until_output("queues list", "billing").await;
    let job = until(async || us.take("billing", 1).await.pop(), Option::is_some).await.unwrap();
    us.settle("billing", &job, json!({ "outcome": "ack" })).await;
    eu.drain("billing").await;

    let link = until_kinds(&us, &["group-has-committed", "position-behind"]).await;
    assert_eq!([&link["switch"], &link["takeover"]], ["not-ready"; 2]);
    let behind = link["facts"].as_array().unwrap().iter().find(|fact| fact["kind"] == "position-behind").unwrap();
    assert_eq!(behind["count"], 3);
    us.assert_refuses("links switch orders", "would repeat 3 messages").await;

    us.run("queues delete billing --yes").await;
    until_kinds(&us, &[]).await;
    us.run("links switch orders").await;
    assert_eq!(us.drain("billing").await, [""; 0]);
}

#[tokio::test]
async fn a_queue_that_the_source_has_deleted_does_not_return_with_a_switch() {
    let (eu, us) = mirrored("").await;
    eu.link("us", &us).await;
    // The registry switches too, and has no positions.
    eu.put_schema("orders-value", "order.avsc", r#""string""#, "").await;
    us.run("links mirror eu __schemas").await;
    for queue in ["billing", "mail"] {
        eu.run(&format!("queues create {queue} --streams orders")).await;
        us.until_output("queues list", queue).await;
    }
    us.run("queues create local --streams orders --dead-letter drop").await;
    let names =
        async |site: &Site| Vec::from_iter(site.client.list_queues().await.unwrap().into_iter().map(|it| it.name));

    eu.run("queues delete mail --yes").await;
    assert_eq!(until_kinds(&us, &["queue-deleted"]).await["switch"], "ready");
    us.run("links switch orders").await;
    assert_eq!(names(&us).await, ["billing", "local"]);

    us.run("queues delete billing --yes").await;
    eu.run("links switch orders").await;
    assert_eq!(names(&eu).await, ["local"]);
}

#[tokio::test]
async fn a_paused_source_is_not_ready_for_a_switch_and_a_read_only_one_is_named() {
    let (eu, us) = mirrored("").await;
    eu.link("us", &us).await;
    until_kinds(&us, &[]).await;
    eu.run("streams set-readonly orders").await;
    assert_eq!(until_kinds(&us, &["read-only-source"]).await["switch"], "ready");
    eu.run("streams pause orders").await;
    us.assert_refuses("links switch orders", "paused in the source").await;
    assert_eq!(us.try_run("links check").await.code, 1);
}

#[tokio::test]
async fn a_queue_with_a_stream_that_has_no_mirror_is_not_ready() {
    let (eu, us) = mirrored("").await;
    eu.link("us", &us).await;
    eu.run("streams create refunds").await;
    eu.run("queues create billing --streams orders,refunds").await;
    assert_eq!(until_kinds(&us, &["queue-split"]).await["takeover"], "not-ready");
    us.assert_refuses("links switch orders", "`refunds`: `queue/billing` reads it too").await;
    us.run("links mirror eu refunds").await;
    until_kinds(&us, &[]).await;
}

#[tokio::test]
async fn a_mirror_that_would_remove_a_delayed_job_before_it_is_due_is_not_ready() {
    let (eu, us) = mirrored("").await;
    eu.link("us", &us).await;
    us.run("links mirror eu orders --own retention-max-age").await;
    us.run("streams alter orders --retention-max-age 2h").await;
    eu.run("queues create billing --streams orders").await;
    for (delay, count) in [("1h", 1), ("3h", 2)] {
        eu.run(&format!("publish orders job --delay {delay} --ack all")).await;
        assert!(eu.take("billing", 1).await.is_empty());
        let delayed = async || Some(us.client.describe_queue("billing").await.ok()?.partitions.pop()?.delayed);
        until(delayed, |delayed| *delayed == Some(count)).await;
        until_kinds(&us, if count == 1 { &[] } else { &["retention-too-short"] }).await;
    }
    us.run("streams alter orders --retention-max-age 4h").await;
    until_kinds(&us, &[]).await;
}

#[tokio::test]
async fn a_job_that_a_mirror_removes_before_it_is_due_fails_the_check_at_any_age() {
    let (eu, us) = mirrored("").await;
    eu.link("us", &us).await;
    us.run("links mirror eu orders --own retention-max-age").await;
    eu.run("queues create billing --streams orders").await;
    eu.run("publish orders job --delay 3h --ack all").await;
    assert!(eu.take("billing", 1).await.is_empty());
    let delayed = async || Some(us.client.describe_queue("billing").await.ok()?.partitions.pop()?.delayed);
    until(delayed, |delayed| *delayed == Some(1)).await;

    // The job is older than the 10 ms that are missing, so a message that is stored now would last until it is due.
    us.run("streams alter orders --retention-max-age 10799990ms").await;
    assert_eq!(until_kinds(&us, &["retention-too-short"]).await["takeover"], "not-ready");
}

#[tokio::test]
async fn a_longer_retention_does_not_hide_a_delayed_job_that_the_mirror_has_removed() {
    let (eu, us) = mirrored("--segment-max-age 1s --cleaner-interval 1s").await;
    eu.link("us", &us).await;
    us.run("links mirror eu orders --own retention-max-age").await;
    eu.run("queues create billing --streams orders").await;
    eu.run("publish orders job --delay 3h --ack all").await;
    assert!(eu.take("billing", 1).await.is_empty());
    let delayed = async || Some(us.client.describe_queue("billing").await.ok()?.partitions.pop()?.delayed);
    until(delayed, |delayed| *delayed == Some(1)).await;

    us.run("streams alter orders --retention-max-age 1s").await;
    us.until_values("orders", "").await;
    us.run("streams alter orders --retention-max-age 0").await;
    assert_eq!(until_kinds(&us, &["queue-lacks-jobs"]).await["takeover"], "not-ready");
}
