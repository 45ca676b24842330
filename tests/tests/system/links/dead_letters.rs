//! Which dead letters wait after a failover.

use super::{Site, messages, until};

impl Site {
    /// Publishes a job that fails, and waits for its letter.
    async fn fail(&self, stream: &str, value: &str) {
        let count = async || messages(&self.client, "billing.dead").await.len();
        let before = count().await;
        self.publish(stream, value).await;
        self.run("queues work billing --count 1 --exec false").await;
        until(count, |count| *count > before).await;
    }

    /// The originals of the letters that wait.
    async fn waiting(&self) -> String {
        let listed = self.run("queues dead billing").await;
        let is_original = |word: &&str| word.starts_with("orders/") || word.starts_with("parcels/");
        Vec::from_iter(listed.split_whitespace().filter(is_original)).join(" ")
    }

    async fn replay(&self, offset: u64) {
        self.run(&format!("queues replay billing --offset {offset} --yes")).await;
    }

    async fn mirror_all(&self) {
        self.run("links mirror eu *").await;
        for stream in ["orders", "parcels", "billing.dead"] {
            self.until_state(stream, "copying").await;
        }
        self.until_output("queues list", "billing").await;
    }
}

/// `eu` has the letters of the orders `a`, `b` and `c`. Each cluster has a link to the other one.
async fn with_letters() -> (Site, Site) {
    let (eu, us) = tokio::join!(Site::start(), Site::start());
    eu.link("us", &us).await;
    us.link("eu", &eu).await;
    eu.run("streams create orders").await;
    eu.run("streams create parcels").await;
    eu.run("queues create billing --streams orders,parcels --tries 1").await;
    for value in ["a", "b", "c"] {
        eu.fail("orders", value).await;
    }
    (eu, us)
}

#[tokio::test]
async fn replays_and_discards_follow_the_queue_whichever_cluster_writes_the_letters() {
    let (eu, us) = with_letters().await;
    us.mirror_all().await;
    us.run("links switch billing.dead --only").await;
    eu.replay(1).await;
    eu.run("queues discard billing --offset 2 --yes").await;
    us.run("links switch orders --only").await;
    assert_eq!(us.waiting().await, "orders/0/0");
    us.finish("b").await;

    us.replay(0).await;
    us.finish("a").await;
    eu.run("links switch orders --only").await;
    assert_eq!(eu.waiting().await, "");
}

#[tokio::test]
async fn each_letter_follows_the_stream_of_its_original() {
    let (eu, us) = with_letters().await;
    eu.fail("parcels", "d").await;
    us.mirror_all().await;
    us.run("links switch orders --only").await;
    us.replay(0).await;
    // The queue in `us` never gets this order.
    eu.replay(1).await;
    eu.replay(3).await;
    us.run("links switch parcels --only").await;
    us.run("links switch billing.dead --only").await;
    assert_eq!(us.waiting().await, "orders/0/1 orders/0/2");
}

#[tokio::test]
async fn a_takeover_keeps_the_replays_and_the_way_back_hides_no_stray_letter() {
    let (eu, us) = with_letters().await;
    eu.replay(1).await;
    eu.finish("b").await;
    us.mirror_all().await;
    until(async || us.waiting().await, |waiting| waiting == "orders/0/0 orders/0/2").await;
    eu.proxy.cut(true);
    eu.fail("orders", "stray").await;
    us.run("links takeover * --yes").await;
    us.fail("orders", "d").await;
    assert!(us.run("queues replay billing --yes").await.contains("returned to the queue: 3"));
    us.finish("a c d").await;

    eu.proxy.cut(false);
    for stream in ["orders", "parcels", "billing.dead"] {
        eu.until_state(stream, "copying").await;
    }
    eu.run("links switch *").await;
    assert_eq!(eu.waiting().await, "orders/0/3");
}

#[tokio::test]
async fn replays_go_to_a_renamed_mirror_and_not_to_another_stream_of_its_name() {
    let (eu, us) = with_letters().await;
    eu.run("queues discard billing --offset 0 --yes").await;
    us.run("streams create billing.dead").await;
    us.run("links mirror eu billing.dead --as eu-%").await;
    us.run("links mirror eu orders").await;
    us.run("links mirror eu parcels").await;
    us.until_values("eu-billing.dead", "a b c").await;
    us.run("links switch orders").await;
    us.publish("orders", "d").await;
    us.run("queues work billing --count 1 --exec false").await;
    us.until_values("eu-billing.dead", "a b c d").await;
    assert_eq!(us.waiting().await, "orders/0/1 orders/0/2 orders/0/3");
    assert!(messages(&us.client, "billing.dead").await.is_empty());
}
