//! Jobs that run while servers restart or leaders change. Each queue allows one attempt, so a lost one is a dead
//! letter.

use liftbridge_client::QueueError;
use liftbridge_proto::v1::queues_client::QueuesClient;
use liftbridge_proto::v1::{self, QueueOutcome, SettleResult};
use liftbridge_tests::cluster::{Cluster, lasting_address};

use super::*;

const LOCK: Duration = Duration::from_secs(4);

/// Servers with one message in the queue `billing`.
struct Site {
    cluster: Cluster,
    client: Client,
}

impl Site {
    async fn start(server_count: usize) -> Self {
        // The client must find a server again after its restart.
        let options = || Options::default().with_argument("--listen").with_argument(lasting_address().to_string());
        let mut cluster = Cluster::start(1, &options()).await;
        for _ in 1..server_count {
            cluster.grow(&options()).await;
        }
        let first = cluster.members[0].running();
        run(first, &format!("streams create orders --replication-factor {server_count}")).await;
        run(first, &format!("queues create billing --streams orders --tries 1 --lock {LOCK:?}")).await;
        run(first, "publish orders long --ack all").await;
        let site = Self { client: client_of(first).await, cluster };
        site.until_healthy().await;
        site
    }

    async fn until_healthy(&self) {
        within("a healthy cluster", async {
            while admin(self.cluster.members[0].running(), &["cluster", "health"]).await.code != 0 {
                next_check().await;
            }
        })
        .await;
    }

    /// It has a free place, so it would get the message a second time.
    async fn worker(&self) -> Queue {
        self.client.queue("billing").at_once(2).open().await.unwrap()
    }

    /// The job goes on for longer than its lock, so its extensions have to arrive.
    async fn assert_runs_once(&self, mut worker: Queue, job: Job) {
        let again = tokio::time::timeout(LOCK + Duration::from_secs(1), worker.next()).await;
        assert!(again.is_err(), "{again:?}");
        assert!(!job.is_lock_lost());
        job.ack().await.unwrap();
        self.assert_acked().await;
    }

    async fn assert_acked(&self) {
        let partition = until(&self.client, "billing", is_done).await.remove(0);
        assert_eq!(partition.acked, 1);
        assert_eq!(partition.dead, 0);
    }
}

#[tokio::test]
async fn a_job_runs_once_through_the_restart_of_a_single_server() {
    let mut site = Site::start(1).await;
    let mut worker = site.worker().await;
    let job = next(&mut worker).await;
    site.cluster.members[0].stop().await;
    site.cluster.members[0].restart().await;
    site.assert_runs_once(worker, job).await;
}

#[tokio::test]
async fn an_ack_while_the_server_is_down_counts_and_a_message_that_was_not_begun_loses_no_try() {
    let mut site = Site::start(1).await;
    run(site.cluster.members[0].running(), "publish orders untouched").await;
    let mut worker = site.worker().await;
    let job = next(&mut worker).await;
    until(&site.client, "billing", |it| it.given == 2).await;
    site.cluster.members[0].stop().await;
    within("the end of the call", async {
        while worker.trouble().is_none() {
            next_check().await;
        }
    })
    .await;
    let ack = job.ack();
    site.cluster.members[0].restart().await;
    ack.await.unwrap();
    let job = next(&mut worker).await;
    assert_eq!(text(&job), "untouched");
    assert_eq!(job.tries(), 1);
}

#[tokio::test]
async fn a_job_runs_once_through_a_rolling_restart() {
    let mut site = Site::start(3).await;
    let mut worker = site.worker().await;
    let job = next(&mut worker).await;
    for index in 0..3 {
        site.cluster.members[index].stop().await;
        site.cluster.members[index].restart().await;
        site.until_healthy().await;
    }
    site.assert_runs_once(worker, job).await;
}

#[tokio::test]
async fn a_job_runs_once_while_the_server_that_has_delivered_it_stays_stopped() {
    let mut site = Site::start(3).await;
    let mut worker = site.worker().await;
    let job = next(&mut worker).await;
    let leader = site.cluster.until("a leader", "node-0", "orders", |_| true).await.leader;
    site.cluster.member(&leader).stop().await;
    site.assert_runs_once(worker, job).await;
}

#[tokio::test]
async fn a_job_runs_once_through_a_planned_change_of_leader() {
    let site = Site::start(3).await;
    let mut worker = site.worker().await;
    let job = next(&mut worker).await;
    let leader = site.cluster.until("a leader", "node-0", "orders", |_| true).await.leader;
    let successor = site.cluster.members.iter().find(|member| member.id != leader).unwrap();
    run(successor.running(), &format!("partitions prefer orders 0 {}", successor.id)).await;
    site.cluster.until("the new leader", &successor.id, "orders", |it| it.leader == successor.id).await;
    site.assert_runs_once(worker, job).await;
}

#[tokio::test]
async fn a_kill_costs_no_try_and_the_job_learns_that_its_lock_is_lost() {
    let mut site = Site::start(1).await;
    let mut worker = site.worker().await;
    let first = next(&mut worker).await;
    site.cluster.members[0].kill().await;
    site.cluster.members[0].restart().await;
    within("the end of the ticket", first.lock_lost()).await;
    let second = next(&mut worker).await;
    assert_eq!(second.tries(), 1);
    assert_eq!(first.ack().await, Err(QueueError::TicketOver));
    second.ack().await.unwrap();
    site.assert_acked().await;
}

#[tokio::test]
async fn the_ticket_of_a_worker_without_a_connection_counts_after_a_restart() {
    let mut site = Site::start(1).await;
    run(site.cluster.members[0].running(), "queues alter billing --lock 5m").await;
    let url = format!("http://{}", site.cluster.members[0].running().grpc);
    let endpoint = tonic::transport::Endpoint::from_shared(url).unwrap();
    let take = v1::TakeRequest { queue: "billing".to_owned(), limit: 1, wait_ms: 60_000 };
    let mut taken = QueuesClient::new(endpoint.connect_lazy()).take(take).await.unwrap().into_inner();
    site.cluster.members[0].stop().await;
    site.cluster.members[0].restart().await;
    site.until_healthy().await;

    let ticket = taken.messages.remove(0).ticket;
    let ack = v1::TicketOutcome { ticket, outcome: QueueOutcome::Ack.into(), ..Default::default() };
    let settle = v1::SettleRequest { queue: "billing".to_owned(), outcomes: vec![ack] };
    let settled = QueuesClient::new(endpoint.connect_lazy()).settle(settle).await.unwrap().into_inner();
    assert_eq!(Vec::from_iter(settled.results()), [SettleResult::Ok]);
    site.assert_acked().await;
}
