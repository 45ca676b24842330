//! The way back after a takeover leaves each message once for its readers.

use liftbridge_client::{AckPolicy, ConsumerOptions, Outgoing};
use liftbridge_tests::server::within;

use super::{Site, messages, mirrored, until};

/// `us` takes over what `eu` has written behind a cut, and `eu` comes back.
pub(super) async fn take_over_and_rejoin(eu: &Site, us: &Site) {
    us.run("links takeover * --yes").await;
    eu.link("us", us).await;
    eu.run("links rejoin *").await;
    eu.proxy.cut(false);
    eu.until_output("links strays *", " to ").await;
}

/// Afterwards `orders` has `copied stray new` in `eu`, and `copied new` in its source `us`.
async fn leave_a_stray(eu: &Site, us: &Site) {
    eu.publish("orders", "copied").await;
    us.until_values("orders", "copied").await;
    eu.proxy.cut(true);
    eu.client.publish_acked("orders", Outgoing::new("stray").id("own").ack(AckPolicy::All)).await.unwrap();
    take_over_and_rejoin(eu, us).await;
    us.publish("orders", "new").await;
    eu.until_values("orders", "copied stray new").await;
}

#[tokio::test]
async fn published_strays_are_hidden_from_all_readers_also_after_a_restart() {
    let (eu, us) = mirrored("--duplicate-window 10m").await;
    leave_a_stray(&eu, &us).await;
    assert_eq!(eu.run("links strays orders --publish").await, "orders/0  1 to 1 were published\n");
    eu.run("links switch orders").await;
    assert_eq!(messages(&eu.client, "orders").await, messages(&us.client, "orders").await);

    let eu = eu.killed_and_started().await;
    for flags in ["", "--isolation read_uncommitted"] {
        assert_eq!(eu.run(&format!("subscribe orders --values {flags}")).await, "copied\nnew\nstray\n");
    }
    eu.run("queues create billing --streams orders --start earliest").await;
    eu.finish("copied new stray").await;
}

#[tokio::test]
async fn a_cluster_that_is_the_source_again_publishes_a_stray_whose_id_it_remembers() {
    let (eu, us) = mirrored("--duplicate-window 10m").await;
    leave_a_stray(&eu, &us).await;
    eu.run("links switch orders").await;
    eu.run("links strays orders --publish").await;
    eu.until_values("orders", "copied new stray").await;
    us.until_values("orders", "copied new stray").await;
}

#[tokio::test]
async fn strays_do_not_travel_to_another_mirror_and_can_be_discarded() {
    let ((eu, us), asia) = tokio::join!(mirrored(""), Site::start());
    leave_a_stray(&eu, &us).await;
    asia.link("eu", &eu).await;
    asia.run("links mirror eu orders").await;
    asia.until_values("orders", "copied new").await;

    assert!(eu.run("links strays orders --discard --yes").await.ends_with("orders/0  1 to 1 were discarded\n"));
    assert_eq!(eu.run("links strays orders").await, "There are no strays.\n");
    for site in [&eu, &us] {
        assert_eq!(site.run("subscribe orders --values").await, "copied\nnew\n");
    }
}

#[tokio::test]
async fn a_pattern_leaves_the_results_of_jobs_and_the_dead_letters() {
    let (eu, us) = mirrored("").await;
    eu.run("streams create results").await;
    eu.run("queues create billing --streams orders --tries 1").await;
    us.run("links mirror eu *").await;
    for stream in ["results", "billing.dead"] {
        us.until_state(stream, "copying").await;
    }
    eu.proxy.cut(true);
    eu.publish("orders", "stray").await;
    eu.run("queues work billing --count 1 --exec false").await;
    eu.until_values("billing.dead", "stray").await;
    let mut input = eu.client.join_group("copier", ConsumerOptions::new(["orders"]).commit_on_request()).await.unwrap();

    let mut producer = eu.client.transactional("copier").open().await.unwrap();
    let order = within("an order", input.next()).await.unwrap();
    let mut transaction = producer.begin();
    transaction.publish("results", Outgoing::new(order.value)).await.unwrap();
    transaction.commit_with(&mut input).await.unwrap();
    input.close().await.unwrap();
    take_over_and_rejoin(&eu, &us).await;

    let said = eu.run("links strays * --publish").await;
    for text in ["the transactional job `copier`", "`links strays results --publish`", "the queue `billing`"] {
        assert!(said.contains(text), "{said}");
    }
    us.until_values("orders", "stray").await;
    for stream in ["results", "billing.dead"] {
        assert_eq!(us.run(&format!("subscribe {stream} --values")).await, "");
        eu.until_values(stream, "stray").await;
        eu.run(&format!("links strays {stream} --publish")).await;
        us.until_values(stream, "stray").await;
    }
}

#[tokio::test]
async fn a_command_that_fails_for_one_stream_does_the_others_and_says_so() {
    let (eu, us) = mirrored("").await;
    eu.run("streams create broken").await;
    us.run("links mirror eu broken").await;
    us.until_state("broken", "copying").await;
    eu.proxy.cut(true);
    eu.publish("broken", "a").await;
    eu.publish("orders", "b").await;
    take_over_and_rejoin(&eu, &us).await;
    us.run("streams delete broken --yes").await;
    eu.assert_refuses("links strays * --publish", "Done: orders. Left, wholly or in part: broken.").await;
    us.until_values("orders", "b").await;
    assert_eq!(eu.run("links strays *").await, "broken/0  0 to 0\n");
    eu.until_values("broken", "a").await;
}

#[tokio::test]
async fn the_strays_that_a_reset_has_saved_go_to_their_partitions() {
    let (eu, us) = mirrored("--compact-enabled true --partitions 2").await;
    eu.proxy.cut(true);
    eu.run("publish orders first --key a --partition 0 --header Liftbridge-Message-Id=same").await;
    eu.run("publish orders second --key b --partition 1 --header Liftbridge-Message-Id=same").await;
    take_over_and_rejoin(&eu, &us).await;
    eu.until_output("links strays orders", "orders/0 0 to 0 orders/1 0 to 0").await;
    assert!(eu.run("links strays * --publish").await.contains("2 strays are left, because the stream is compacted"));
    // After a passing failure, the client repeats the command by itself, and shows only the last answer.
    for _ in 0..2 {
        let said = eu.run("links reset orders --yes").await;
        assert!(said.contains("2 strays are saved. Decide with `links strays orders.strays --publish`"), "{said}");
    }
    assert!(eu.run("links strays orders* --publish").await.contains("orders.strays  2 strays are left"));

    assert_eq!(eu.run("links strays orders.strays --publish").await, "orders.strays/0  0 to 1 were published\n");
    assert_eq!(us.run("subscribe orders --partition 1 --values").await, "second\n");
    eu.until_values("orders", "first").await;
    until(async || eu.run("links strays orders*").await, |said| said == "There are no strays.\n").await;
}

#[tokio::test]
async fn a_name_that_both_clusters_have_created_is_reported_and_can_be_made_one_stream() {
    let (eu, us) = tokio::join!(Site::start(), Site::start());
    us.link("eu", &eu).await;
    eu.link("us", &us).await;
    for (site, value) in [(&eu, "old"), (&us, "new")] {
        site.run("streams create orders").await;
        site.publish("orders", value).await;
    }
    us.run("links mirror eu orders*").await;
    eu.run("links mirror us orders*").await;
    eu.until_output("links strays *", "orders is no mirror, so `us` may lack all its messages").await;

    us.run("links merge eu orders").await;
    us.until_values("orders", "new old").await;
    us.run("links remove eu orders").await;
    eu.run("streams delete orders --yes").await;
    eu.until_values("orders", "new old").await;
    eu.run("links switch orders").await;
}
