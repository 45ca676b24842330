//! What a queue delivers after a failover.

use std::path::Path;
use std::time::{Duration, Instant};

use liftbridge_client::{Job, Outgoing, Queue};
use liftbridge_proto::v1::PositionsRequest;
use liftbridge_proto::v1::links_client::LinksClient;
use liftbridge_tests::damage;
use liftbridge_tests::server::{Options, within};
use tempfile::TempDir;
use tonic::transport::Endpoint;

use super::{Site, messages, mirrored, until};

const MONTH: Duration = Duration::from_hours(30 * 24);

impl Site {
    async fn start_at_level_16() -> Self {
        let directory = TempDir::new().unwrap();
        let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/repairs-v16");
        damage::copy_tree(&fixture, &directory.path().join("data"));
        Self::start_in(directory, Options::default().with_config("clustering.upgrade.finalize: manual")).await
    }

    async fn publish_delayed(&self, value: &'static str, delay: Duration) {
        let message = Outgoing::new(value).header("Liftbridge-Delay", delay.as_secs().to_string());
        self.client.publish_acked("orders", message).await.unwrap();
    }

    async fn worker(&self) -> Queue {
        self.client.queue("billing").at_once(9).open().await.unwrap()
    }

    /// These are the next jobs, and they get their acks.
    pub(super) async fn finish(&self, values: &str) {
        let mut worker = self.worker().await;
        for value in values.split_whitespace() {
            expect(&mut worker, value).await.ack().await.unwrap();
        }
    }

    async fn until_no_backlog(&self) {
        let backlog = async || self.client.describe_queue("billing").await.ok()?.partitions.first()?.backlog;
        until(backlog, |backlog| *backlog == Some(0)).await;
    }
}

async fn expect(worker: &mut Queue, value: &str) -> Job {
    let job = within(value, worker.next()).await.unwrap();
    assert_eq!(job.message().value, value);
    job
}

#[tokio::test]
async fn after_a_switch_a_delayed_message_comes_at_its_time_and_no_finished_job_comes_again() {
    let (eu, us) = mirrored("--retention-max-age 1000h").await;
    eu.link("us", &us).await;
    eu.run("queues create billing --streams orders").await;
    eu.publish_delayed("next-month", MONTH).await;
    let delay = Duration::from_secs(8);
    let began = Instant::now();
    eu.publish_delayed("soon", delay).await;
    eu.publish("orders", "a b").await;
    eu.finish("a b").await;
    us.run("links switch orders").await;
    us.finish("soon").await;
    assert!(began.elapsed() >= delay);

    // The position is still that of the first message, and only the state has changed.
    eu.run("links switch orders").await;
    eu.publish("orders", "c").await;
    eu.finish("c").await;
    assert_eq!(eu.client.describe_queue("billing").await.unwrap().partitions[0].delayed, 1);
}

#[tokio::test]
async fn after_a_takeover_a_delayed_message_comes_at_its_time_and_no_finished_job_comes_again() {
    let (eu, us) = mirrored("").await;
    let delay = Duration::from_secs(16);
    let began = Instant::now();
    eu.publish_delayed("soon", delay).await;
    eu.publish("orders", "running a b").await;
    eu.run("queues create billing --streams orders --start earliest").await;
    let mut worker = eu.worker().await;
    let _running = expect(&mut worker, "running").await;
    for value in ["a", "b"] {
        expect(&mut worker, value).await.ack().await.unwrap();
    }
    let copy = async || us.client.describe_queue("billing").await.ok()?.partitions.pop();
    until(copy, |copy| copy.as_ref().is_some_and(|it| it.backlog == Some(0) && it.waiting == 1)).await;
    assert_eq!(messages(&us.client, "orders").await, messages(&eu.client, "orders").await, "the times are kept");

    eu.proxy.cut(true);
    us.run("links takeover orders --yes").await;
    us.finish("running soon").await;
    assert!(began.elapsed() >= delay);
    us.publish("orders", "c").await;
    us.finish("c").await;
}

#[tokio::test]
async fn a_state_is_copied_from_a_restarted_source_and_survives_a_kill_of_the_mirror() {
    let (eu, us) = tokio::join!(Site::start(), Site::start());
    eu.run("streams create orders --retention-max-age 1000h").await;
    eu.run("queues create billing --streams orders").await;
    eu.publish_delayed("next-month", MONTH).await;
    eu.publish("orders", "a b").await;
    eu.finish("a b").await;
    let eu = eu.killed_and_started().await;
    us.link("eu", &eu).await;
    us.run("links mirror eu orders").await;
    us.until_values("orders", "next-month a b").await;
    us.until_no_backlog().await;

    eu.proxy.cut(true);
    let us = us.killed_and_started().await;
    us.run("links takeover orders --yes").await;
    us.publish("orders", "c").await;
    us.finish("c").await;
    assert_eq!(us.client.describe_queue("billing").await.unwrap().partitions[0].delayed, 1);
}

#[tokio::test]
async fn the_messages_of_a_key_keep_their_order_and_their_tries_after_a_switch() {
    let (eu, us) = mirrored("").await;
    eu.link("us", &us).await;
    eu.run("queues create billing --streams orders --order key").await;
    eu.publish("orders", "a=1 a=2 b=1").await;
    let mut worker = eu.worker().await;
    let first = expect(&mut worker, "a=1").await;
    expect(&mut worker, "b=1").await.ack().await.unwrap();
    first.retry_after(Duration::from_secs(2), "not now").await.unwrap();
    drop(worker);

    us.run("links switch orders").await;
    let mut worker = us.worker().await;
    let first = expect(&mut worker, "a=1").await;
    assert_eq!(first.tries(), 2);
    us.publish("orders", "c=1").await;
    expect(&mut worker, "c=1").await.ack().await.unwrap();
    first.ack().await.unwrap();
    expect(&mut worker, "a=2").await.ack().await.unwrap();
}

#[tokio::test]
async fn an_ordered_queue_does_not_stop_the_positions_of_a_mirror_below_level_17() {
    let (eu, us) = tokio::join!(Site::start(), Site::start_at_level_16());
    eu.run("streams create parcels").await;
    us.link("eu", &eu).await;
    us.run("links mirror eu parcels").await;
    eu.run("queues create ordered --streams parcels --order key").await;
    eu.run("queues create plain --streams parcels --order none --tries 77").await;
    us.until_output("queues describe plain", "77").await;
    us.until_output("links status", "`queue/ordered` is ordered or paused").await;

    let channel = Endpoint::from_shared(format!("http://{}", eu.server.grpc)).unwrap().connect().await.unwrap();
    let of_older_release = PositionsRequest { streams: vec!["parcels".to_owned()], ..PositionsRequest::default() };
    let answer = LinksClient::new(channel).positions(of_older_release).await.unwrap().into_inner();
    let [plain] = answer.groups.try_into().unwrap();
    assert_eq!(plain.name, "plain");
    assert!(!plain.settings.contains_key("order"));

    us.run("cluster upgrade finalize --yes").await;
    us.until_output("queues list", "ordered").await;
}

#[tokio::test]
async fn a_restore_keeps_a_delayed_message_and_below_level_17_repeats_the_jobs_behind_it() {
    let store = TempDir::new().unwrap();
    let path = store.path().display();
    let config = format!("storage.tiered.remote: {{type: local, path: '{path}'}}");
    let (old, new, held) = tokio::join!(
        Site::start_with(Options::default().with_config(config)),
        Site::start(),
        Site::start_at_level_16()
    );
    old.run("streams create orders --retention-max-age 1000h").await;
    old.run("queues create billing --streams orders").await;
    old.run("queues create ordered --streams orders --order key").await;
    old.publish_delayed("next-month", MONTH).await;
    old.publish("orders", "a b").await;
    old.finish("a b").await;
    old.publish("orders", "c").await;
    old.run("backup create monday").await;

    let restore = format!("restore --from file://{path} --backup monday --as old-% --copy --yes");
    new.run(&restore).await;
    new.finish("c").await;
    assert_eq!(new.client.describe_queue("billing").await.unwrap().partitions[0].delayed, 1);

    let said = held.run(&restore).await;
    assert!(said.contains("the queue `ordered` is left out"), "{said}");
    held.finish("next-month a b c").await;
}

#[tokio::test]
async fn another_queue_of_the_same_name_is_left_alone_until_it_is_deleted() {
    let (eu, us) = mirrored("").await;
    eu.link("us", &us).await;
    us.run("streams create parcels").await;
    us.run("queues create billing --streams parcels").await;
    us.run("queues create mail --streams orders,parcels").await;
    for queue in ["billing", "mail"] {
        let describe = format!("queues describe {queue}");
        let before = us.run(&describe).await;
        eu.run(&format!("queues create {queue} --streams orders --tries 77")).await;
        us.until_output("links status", &format!("`queue/{queue}` is another queue here")).await;
        assert_eq!(us.run(&describe).await, before);
    }
    us.run("queues delete billing --yes").await;
    us.assert_refuses("links switch orders", "`queue/mail` is another queue here").await;
    us.run("links switch orders --force").await;
    us.until_output("queues describe billing", "77").await;
}

#[tokio::test]
async fn a_queue_that_the_source_has_created_again_replaces_its_copy() {
    let (eu, us) = mirrored("").await;
    eu.link("us", &us).await;
    eu.run("queues create billing --streams orders").await;
    us.until_output("queues list", "billing").await;
    eu.run("queues delete billing --yes").await;
    eu.run("queues create billing --streams orders --tries 77").await;
    us.run("links switch orders").await;
    us.until_output("queues describe billing", "77").await;
}

#[tokio::test]
async fn a_queue_that_was_created_in_both_clusters_gets_the_positions() {
    let (eu, us) = mirrored("").await;
    eu.link("us", &us).await;
    us.run("queues create billing --streams orders").await;
    eu.run("queues create billing --streams orders").await;
    eu.run("publish orders done").await;
    eu.finish("done").await;
    eu.run("publish orders open").await;
    us.run("links switch orders").await;
    us.finish("open").await;
}

#[tokio::test]
async fn the_ticket_of_a_job_from_before_a_failover_is_over_and_the_job_runs_again() {
    let (eu, us) = mirrored("").await;
    // The queue and its stream get other ids in the mirror.
    eu.run("streams create other").await;
    eu.run("queues create billing --streams orders").await;
    eu.publish("orders", "job").await;
    us.until_values("orders", "job").await;
    us.until_output("queues list", "billing").await;
    let job = until(async || eu.take("billing", 1).await.pop(), Option::is_some).await.unwrap();
    eu.proxy.cut(true);
    us.run("links takeover orders --yes").await;
    assert_eq!(us.settle("billing", &job, serde_json::json!({ "outcome": "ack" })).await, "over");
    assert_eq!(us.drain("billing").await, ["job"]);
}

#[tokio::test]
async fn a_delayed_stray_keeps_its_due_time() {
    let (eu, us) = mirrored("--retention-max-age 1000h").await;
    eu.proxy.cut(true);
    eu.publish_delayed("stray", MONTH).await;
    let due_time = |message: &liftbridge_client::ReceivedMessage| {
        let header = |name: &[u8]| message.headers.get(str::from_utf8(name).unwrap()).map(|value| &value[..]);
        liftbridge_types::due_time(header, message.time).unwrap().unwrap()
    };
    let original = messages(&eu.client, "orders").await.remove(0);
    super::strays::take_over_and_rejoin(&eu, &us).await;
    eu.run("links strays orders --publish").await;
    let copy = messages(&us.client, "orders").await.remove(0);
    // Only the way to the source is added. A delay that began again would move as far as the time of its message.
    assert!(due_time(&copy) >= due_time(&original));
    assert!(due_time(&copy).since(due_time(&original)) < copy.time.since(original.time), "{copy:?} of {original:?}");
}

#[tokio::test]
async fn a_stray_that_retention_would_remove_before_it_is_due_is_kept() {
    let (eu, us) = mirrored("--retention-max-age 1000h").await;
    eu.proxy.cut(true);
    eu.publish_delayed("stray", MONTH).await;
    super::strays::take_over_and_rejoin(&eu, &us).await;
    us.run("streams alter orders --retention-max-age 1h").await;
    eu.assert_refuses("links strays orders --publish", "beyond the stream's retention").await;
    us.run("streams alter orders --retention-max-age 1000h").await;
    eu.run("links strays orders --publish").await;
    us.until_values("orders", "stray").await;
}

#[tokio::test]
async fn a_reset_saves_a_stray_with_a_long_delay() {
    let (eu, us) = mirrored("--retention-max-age 1000h").await;
    eu.proxy.cut(true);
    eu.publish_delayed("stray", MONTH).await;
    super::strays::take_over_and_rejoin(&eu, &us).await;
    eu.run("links reset orders --yes").await;
    eu.until_values("orders.strays", "stray").await;
    let settings = eu.client.stream_settings("orders.strays").await.unwrap();
    let age = settings.iter().find(|it| it.setting == liftbridge_client::StreamSetting::RetentionMaxAge).unwrap();
    assert_eq!(age.value, "0", "the default retention would remove the job before it is due");
}

#[tokio::test]
async fn a_grpc_worker_with_a_job_in_hand_goes_on_when_its_address_leads_to_the_other_cluster() {
    let (eu, us) = mirrored("").await;
    eu.run("streams create other").await;
    eu.run("queues create billing --streams orders").await;
    eu.publish("orders", "in-hand").await;
    us.until_values("orders", "in-hand").await;
    us.until_output("queues list", "billing").await;
    let front = super::Proxy::to(eu.server.grpc).await;
    let mut worker = super::client_of([front.address]).await.queue("billing").at_once(9).open().await.unwrap();
    let job = expect(&mut worker, "in-hand").await;

    eu.server.kill().await;
    us.run("links takeover orders --yes").await;
    front.set_target(us.server.grpc);
    assert!(within("the answer to the ack", job.ack().into_future()).await.is_err());
    us.publish("orders", "new").await;
    for value in ["in-hand", "new"] {
        expect(&mut worker, value).await.ack().await.unwrap();
    }
}

#[tokio::test]
async fn a_stream_that_the_source_takes_out_of_a_queue_leaves_its_copy() {
    let (eu, us) = mirrored("").await;
    eu.run("streams create refunds").await;
    us.run("links mirror eu refunds").await;
    eu.run("queues create billing --streams orders,refunds").await;
    let streams =
        async || us.client.describe_queue("billing").await.map(|it| it.definition.streams).unwrap_or_default();
    until(streams, |streams| streams == &["orders", "refunds"]).await;
    eu.run("queues alter billing --streams refunds --yes").await;
    until(streams, |streams| streams == &["refunds"]).await;
}
