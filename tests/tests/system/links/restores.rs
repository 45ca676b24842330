//! Restored and mounted streams keep the gaps of their takeovers, and show no published stray again.

use liftbridge_tests::server::Options;
use tempfile::TempDir;

use super::{Site, until};

/// A folder for the archive of one site.
pub(super) struct Store(TempDir);

impl Store {
    pub(super) fn new() -> Self {
        Self(TempDir::new().unwrap())
    }

    fn config(&self) -> String {
        format!("storage.tiered.remote: {{type: local, path: '{}'}}", self.0.path().display())
    }

    pub(super) fn url(&self) -> String {
        format!("file://{}", self.0.path().display())
    }

    pub(super) async fn start_site(&self) -> Site {
        Site::start_with(Options::default().with_config(self.config())).await
    }

    /// Restores the backup `monday`.
    pub(super) async fn restore(&self, site: &Site, flags: &str) {
        site.run(&format!("restore --from {} --backup monday --yes {flags}", self.url())).await;
    }
}

/// `us` mirrors `a` and `b`.
async fn begin_mirror(eu: &Site, us: &Site) {
    eu.run("streams create orders").await;
    eu.publish("orders", "a b").await;
    us.link("eu", eu).await;
    us.run("links mirror eu orders").await;
    us.until_values("orders", "a b").await;
}

#[tokio::test]
async fn the_gap_of_a_takeover_is_no_lag_in_a_restored_stream_which_can_still_become_a_mirror() {
    let store = Store::new();
    let (eu, us, new) = tokio::join!(Site::start(), store.start_site(), Site::start());
    begin_mirror(&eu, &us).await;
    eu.server.kill().await;
    us.run("links takeover orders --skip-offsets 1000 --yes").await;
    us.publish("orders", "c").await;
    us.run("groups seek billing --stream orders --to offset:1").await;
    us.run("backup create monday").await;

    store.restore(&new, "--copy").await;
    new.until_output("groups lag billing", "orders 0 1 1003 2").await;
    assert_eq!(new.client.links().status().await.unwrap(), []);
    new.link("us", &us).await;
    new.run("links mirror us orders").await;
    us.publish("orders", "d").await;
    new.until_values("orders", "a b c d").await;
}

#[tokio::test]
async fn strays_that_were_archived_before_they_were_published_stay_hidden_in_a_mount_and_a_restore() {
    let store = Store::new();
    let often = "storage.tiered.upload.interval: 1s";
    let tiered = format!("{}\n{often}\nstorage.tiered.enabled: true", store.config());
    let (eu, us, new) = tokio::join!(
        Site::start_with(Options::default().with_config(tiered)),
        Site::start(),
        Site::start_with(Options::default().with_config(often))
    );
    begin_mirror(&eu, &us).await;
    eu.link("us", &us).await;
    eu.proxy.cut(true);
    eu.publish("orders", "stray").await;
    new.until_output(&format!("streams mount orders --from {} --as mounted", store.url()), "mounted").await;
    new.until_values("mounted", "a b stray").await;

    us.run("links takeover orders --yes").await;
    us.publish("orders", "c").await;
    eu.proxy.cut(false);
    eu.until_values("orders", "a b stray c").await;
    eu.run("links strays orders --publish").await;
    eu.until_values("orders", "a b c stray").await;
    eu.run("backup create monday").await;
    store.restore(&new, "--as referred").await;
    store.restore(&new, "--copy --as copied").await;
    let gaps = us.client.links().gaps("orders").await.unwrap();
    for stream in ["mounted", "referred", "copied"] {
        new.until_values(stream, "a b c stray").await;
        until(async || new.client.links().gaps(stream).await.unwrap(), |found| *found == gaps).await;
    }
}

#[tokio::test]
async fn a_restore_adopts_only_an_archive_whose_cluster_it_names() {
    let store = Store::new();
    let (neighbour, new) = tokio::join!(store.start_site(), Site::start());
    neighbour.run("streams create orders").await;
    neighbour.publish("orders", "a").await;
    neighbour.run("backup create monday").await;
    let restore = format!("restore --from {} --backup monday --yes", store.url());
    let preview = new.run(&format!("{restore} --dry-run --format json")).await;
    let preview: serde_json::Value = serde_json::from_str(&preview).unwrap();
    let named = format!("--cluster {}", preview["cluster"].as_str().unwrap());

    new.assert_refuses(&format!("{restore} --adopt"), &named).await;
    neighbour.publish("orders", "b").await;
    neighbour.run("archive upload").await;

    new.run(&format!("{restore} --adopt {named}")).await;
    neighbour.assert_refuses("archive sweep", "adopted").await;
    new.run(&format!("{restore} --adopt --as old-%")).await;
}
