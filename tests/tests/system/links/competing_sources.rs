//! Two clusters that are writable at once, and how an operator ends that.

use super::{Site, mirrored, until};

struct CompetingSources {
    eu: Site,
    us: Site,
    asia: Site,
}

/// `us` has missed a message, and is cut off. Meanwhile `orders` is switched to `asia` and back, and `us` takes over.
async fn competing_sources() -> CompetingSources {
    let ((eu, us), asia) = tokio::join!(mirrored(""), Site::start());
    asia.run(&format!("links add eu --servers {}", eu.server.grpc)).await;
    asia.run("links mirror eu orders").await;
    eu.link("asia", &asia).await;
    eu.link("us", &us).await;
    eu.proxy.cut(true);
    eu.publish("orders", "a b").await;
    asia.until_values("orders", "a b").await;
    eu.run("streams truncate orders --before 1 --yes").await;
    eu.proxy.cut(false);
    us.until_state("orders", "missed").await;
    eu.proxy.cut(true);
    asia.run("links switch orders").await;
    eu.run("links switch orders").await;
    us.run("links takeover orders --yes").await;
    eu.proxy.cut(false);
    us.until_state("orders", "two-writers").await;
    CompetingSources { eu, us, asia }
}

#[tokio::test]
async fn the_warning_about_two_writers_ends_only_by_name_and_when_the_competing_source_is_a_mirror() {
    let CompetingSources { eu: _eu, us, asia } = competing_sources().await;
    asia.run("links switch orders").await;
    assert_eq!(us.run("links accept orders").await, "orders/0  goes on after `missed`\n");
    us.assert_refuses("links accept *", "waits for `links accept`").await;
    us.until_state("orders", "two-writers").await;
    assert_eq!(us.run("links accept orders").await, "orders  leaves `eu` alone\n");
    until(async || us.run("links status").await, |status| !status.contains("two-writers")).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
async fn a_mirror_does_not_rejoin_a_takeover_that_is_older_than_its_source() {
    let CompetingSources { eu, us: _us, asia } = competing_sources().await;
    asia.run("links switch orders").await;
    asia.proxy.cut(true);
    eu.assert_refuses("links rejoin orders", "does not answer").await;
    asia.proxy.cut(false);
    asia.publish("orders", "c").await;
    eu.until_values("orders", "b c").await;
}

#[tokio::test]
async fn a_writer_that_has_refused_a_takeover_can_give_way_to_it() {
    let CompetingSources { eu, us, asia: _asia } = competing_sources().await;
    us.run("links accept orders").await;
    us.assert_refuses("links accept orders", "waits for `links accept`").await;
    assert_eq!(eu.run("links rejoin orders").await, "orders  mirrors us/orders\n");
    us.publish("orders", "c").await;
    eu.until_values("orders", "b c").await;
}

#[tokio::test]
async fn a_writer_does_not_rejoin_a_detached_copy_of_an_earlier_generation() {
    let ((eu, us), trial) = tokio::join!(mirrored(""), Site::start());
    trial.link("eu", &eu).await;
    trial.run("links mirror eu orders").await;
    trial.until_state("orders", "copying").await;
    trial.run("links remove eu").await;
    trial.run("links takeover orders --yes").await;
    eu.link("us", &us).await;
    us.run("links switch orders").await;
    eu.run("links switch orders").await;
    eu.link("trial", &trial).await;
    eu.assert_refuses("links rejoin *", "was taken over").await;
    eu.publish("orders", "still writable").await;
}

#[tokio::test]
async fn a_former_source_stays_with_the_first_of_two_writers_of_one_generation() {
    let ((eu, us), asia) = tokio::join!(mirrored(""), Site::start());
    asia.run(&format!("links add eu --servers {}", eu.server.grpc)).await;
    asia.run("links mirror eu orders").await;
    eu.link("asia", &asia).await;
    eu.link("us", &us).await;
    eu.proxy.cut(true);
    us.run("links takeover orders --yes").await;
    asia.run("links switch orders").await;
    eu.proxy.cut(false);
    us.until_state("orders", "two-writers").await;
    assert_eq!(eu.run("links rejoin orders").await, "orders  mirrors asia/orders\n");
    asia.proxy.cut(true);
    eu.assert_refuses("links rejoin orders", "does not answer").await;
}

#[tokio::test]
async fn a_writer_of_a_later_generation_can_give_way_to_a_takeover_that_a_third_cluster_has_refused() {
    let CompetingSources { eu: _eu, us, asia } = competing_sources().await;
    asia.run("links switch orders").await;
    asia.link("us", &us).await;
    assert_eq!(asia.run("links rejoin orders").await, "orders  mirrors us/orders\n");
}

#[tokio::test]
async fn accepting_the_new_source_of_a_merge_leaves_the_warning_about_two_writers() {
    let (CompetingSources { eu: _eu, us, asia }, edge) = tokio::join!(competing_sources(), Site::start());
    asia.run("links switch orders").await;
    us.run("links accept orders").await;
    edge.run("streams create orders").await;
    us.link("edge", &edge).await;
    us.run("links merge edge orders").await;
    edge.run("streams delete orders --yes").await;
    edge.run("streams create orders").await;
    assert_eq!(us.run("links accept orders").await, "orders  goes on with the new edge/orders\n");
    us.until_output("links status", "two-writers").await;
}
