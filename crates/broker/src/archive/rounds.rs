//! The task that uploads. It begins a round when one is requested, when enough bytes wait, and when the disk fills up.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use liftbridge_metadata_raft::{
    ARCHIVE_LEVEL, AnnounceUploader, ArchiveCommand, ArchiveLocation, ArchivedPartition, Command, CommitArchive,
    RoundAnswer,
};
use liftbridge_tiered_storage::metrics::REFUSED_COMMITS;
use liftbridge_tiered_storage::{ArchiveError, Committer, Folder, OBJECT_BYTES_TARGET, Packer, Uploads};
use liftbridge_types::ArchiveWriter;
use tokio::time::Instant;

use super::jobs::{Led, Progress, RoundRequest, led_here};
use crate::archive_access::Task;
use crate::broker::Broker;
use crate::node::Node;

const LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// The pause after a failure, unless a round is requested.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
const PROBE_INTERVAL: Duration = Duration::from_hours(1);
/// Only partitions with so many waiting bytes take part in the rounds between two requested ones.
const BUSY_BYTES_MIN: u64 = 1024 * 1024;
/// How long a requested round waits for new leaders.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a backup waits for a transaction.
const TRANSACTION_TIMEOUT: Duration = Duration::from_mins(16);

/// The state of the task.
struct Uploader {
    salt: u32,
    /// `None` until the cluster knows this process as an uploader.
    announced: Option<(Uploads, Folder)>,
    /// The master keys that the cluster knows of.
    keys: Vec<(String, u32)>,
    /// The earliest time for a round that is not requested.
    next_round: Instant,
    next_probe: Instant,
    /// Whether the last round has failed. The next one then does its work.
    has_failed: bool,
}

/// Uploads until the node stops.
pub(super) async fn upload_in_rounds(node: Weak<Node>) {
    let now = Instant::now();
    let mut uploader = Uploader {
        salt: rand::random(),
        announced: None,
        keys: Vec::new(),
        next_round: now,
        next_probe: now,
        has_failed: false,
    };
    let mut pause = Duration::ZERO;
    while let Some(node) = Node::after(&node, pause).await {
        pause = LOOK_INTERVAL;
        if let Err(trouble) = uploader.announce(&node).await {
            // A rolling upgrade waits for a healthy cluster after each server, and raises the level only at its end.
            let is_upgrading = Broker::of(Arc::clone(&node)).check_level(ARCHIVE_LEVEL).is_err();
            let counts = !is_upgrading || node.replicas.archive.has_trouble(Task::Lag);
            node.replicas.archive.note(Task::Upload, counts.then(|| format!("nothing is uploaded: {trouble}")));
            (pause, uploader.has_failed) = (Duration::from_secs(1), true);
            continue;
        }
        uploader.upload_if_due(&node).await;
        uploader.probe_if_due(&node).await;
    }
}

impl Uploader {
    /// Makes this process and its master keys known to the cluster. The first server begins the archive.
    async fn announce(&mut self, node: &Arc<Node>) -> Result<(), String> {
        let (access, keys) = (&node.replicas.archive, node.replicas.host.keys().check_values());
        if self.announced.is_some() && keys == self.keys {
            return Ok(());
        }
        let broker = Broker::of(Arc::clone(node));
        broker.check_level(ARCHIVE_LEVEL).map_err(|error| error.to_string())?;
        let url = access.config.url.clone().unwrap_or_default();
        let agreed = node.member.metadata.state().archive_location().cloned();
        if let Some(agreed) = agreed.as_ref().filter(|agreed| agreed.url != url) {
            return Err(format!(
                "the settings name {url}, but the cluster's archive is in {}. Correct `storage.tiered.remote`",
                agreed.url
            ));
        }
        let location = ArchiveLocation { cluster_id: broker.cluster_id(), url: url.clone() };
        let folder = access.archives().learn(&location).map_err(|error| error.to_string())?;
        if agreed.is_none() {
            folder.write_marker().await.map_err(|error| error.to_string())?;
        }
        let (life, salt) = (node.member.broker_life(), self.salt);
        let command =
            ArchiveCommand::Announce(AnnounceUploader { broker: life.clone(), salt, url, keys: keys.clone() });
        node.member.agreement.reach(Command::Archive(command)).await.map_err(|error| error.to_string())?;
        self.keys = keys;
        self.announced.get_or_insert_with(|| {
            let writer = ArchiveWriter { incarnation: life.incarnation, salt };
            let packer = Packer::new(access.archives(), folder.clone(), writer, access.config.upload_rate);
            (Uploads::new(access.archives().clone(), life, packer), folder)
        });
        Ok(())
    }

    async fn probe_if_due(&mut self, node: &Node) {
        let Some((_, folder)) = self.announced.as_ref().filter(|_| Instant::now() >= self.next_probe) else { return };
        let probed = folder.probe(&node.member.broker_life().incarnation.to_string()).await;
        self.next_probe = Instant::now() + if probed.is_ok() { PROBE_INTERVAL } else { RETRY_PAUSE };
        node.replicas.archive.note(Task::Probe, probed.err().map(|error| error.to_string()));
    }

    async fn upload_if_due(&mut self, node: &Node) {
        let Some((request, orders)) = open_request(node) else { return self.upload_regularly(node, false).await };
        let mut open = led_here(node);
        let trouble = match self.upload_and_note(node, &mut open, &orders, true).await {
            None => self.await_transactions(node, open, &orders).await,
            trouble => trouble,
        };
        if let Some((uploads, _)) = &mut self.announced
            && let Err(error) = uploads.begin(node).commit(Some(RoundAnswer { request, trouble })).await
        {
            tracing::warn!(%error, "the end of a round of uploads was not committed: trying again");
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// A round that was not requested. Unless it is whole, only busy partitions take part.
    async fn upload_regularly(&mut self, node: &Node, is_whole: bool) {
        let is_whole = is_whole || self.has_failed;
        if Instant::now() >= self.next_round
            && let Some(mut open) = if is_whole { Some(led_here(node)) } else { busy_partitions(node) }
        {
            self.upload_and_note(node, &mut open, &RoundRequest::default(), is_whole).await;
        }
    }

    /// Uploads the rest of a backup. Regular rounds go on meanwhile, or one producer could fill the disks.
    async fn await_transactions(&mut self, node: &Node, mut open: Vec<Led>, orders: &RoundRequest) -> Option<String> {
        let (began, mut last_whole) = (Instant::now(), Instant::now());
        while !open.is_empty() {
            if began.elapsed() > TRANSACTION_TIMEOUT {
                return Some("a transaction stays open: see `transactions list`".to_owned());
            }
            tokio::time::sleep(LOOK_INTERVAL).await;
            let is_whole = last_whole.elapsed() >= node.replicas.archive.config.interval;
            last_whole = if is_whole { Instant::now() } else { last_whole };
            self.upload_regularly(node, is_whole).await;
            if let trouble @ Some(_) = self.upload(node, &mut open, orders).await {
                return trouble;
            }
        }
        None
    }

    /// Like [`Self::upload`]. Also renews the backlog, and tells operators of a trouble.
    async fn upload_and_note(
        &mut self,
        node: &Node,
        open: &mut Vec<Led>,
        orders: &RoundRequest,
        is_whole: bool,
    ) -> Option<String> {
        let (access, began) = (&node.replicas.archive, Instant::now());
        let trouble = self.upload(node, open, orders).await;
        self.has_failed = trouble.is_some();
        if self.has_failed {
            self.next_round = Instant::now() + RETRY_PAUSE;
        } else if let Some(since) = access.backlog.lock().since.as_mut().filter(|_| is_whole) {
            *since = began;
        }
        super::disks::measure(node);
        access.note(Task::Upload, trouble.clone());
        trouble
    }

    /// Runs [`upload_to_goals`]. Returns its error, or the reason why it has left a partition out.
    async fn upload(&mut self, node: &Node, open: &mut Vec<Led>, orders: &RoundRequest) -> Option<String> {
        let (uploads, _) = self.announced.as_mut().expect("a process uploads only after it has announced itself");
        upload_to_goals(node, uploads, open, orders).await.unwrap_or_else(|error| Some(error.to_string()))
    }
}

/// The newest request that this broker has not answered.
fn open_request(node: &Node) -> Option<(liftbridge_metadata_raft::LogIndex, RoundRequest)> {
    let state = node.member.metadata.state();
    let archive = state.archive();
    let mut orders = RoundRequest::default();
    let answered = archive.uploaders.get(&node.member.id)?.answer.request;
    orders.backup = archive.backup_open_on(&node.member.id);
    orders.damaged.extend(archive.damaged.iter().filter(|_| archive.mending_requested > answered));
    // The partitions must know the changes before the request.
    let is_open = archive.requested > answered && node.member.agreement.carried_out() >= archive.requested;
    is_open.then_some((archive.requested, orders))
}

/// The partitions with many waiting bytes, if they fill an object or the disk needs room.
fn busy_partitions(node: &Node) -> Option<Vec<Led>> {
    let backlog = node.replicas.archive.backlog.lock();
    let busy: Vec<_> = backlog.waiting.iter().take_while(|(bytes, ..)| *bytes >= BUSY_BYTES_MIN).collect();
    let bytes: u64 = busy.iter().map(|(bytes, ..)| bytes).sum();
    if bytes < if backlog.is_disk_tight { BUSY_BYTES_MIN } else { OBJECT_BYTES_TARGET as u64 } {
        return None;
    }
    let busy: std::collections::BTreeSet<_> =
        busy.into_iter().map(|(_, stream, partition)| (stream, *partition)).collect();
    let mut led = led_here(node);
    led.retain(|led| busy.contains(&(&led.stream.name, led.replica.route().partition)));
    Some(led)
}

/// Uploads until every partition has reached its goal. Returns the first reason why one was left out.
/// The partitions that wait for a transaction stay in `open`.
async fn upload_to_goals(
    node: &Node,
    uploads: &mut Uploads,
    open: &mut Vec<Led>,
    orders: &RoundRequest,
) -> Result<Option<String>, ArchiveError> {
    let mut round = uploads.begin(node);
    let deadline = Instant::now() + LEADER_TIMEOUT;
    let mut held_back = Vec::new();
    while !open.is_empty() && node.member.lifecycle.is_running() {
        let mut is_waiting = true;
        for mut led in std::mem::take(open) {
            match led.add_to(&mut round, node, orders).await? {
                Progress::Done => {
                    if let Some(request) = orders.backup {
                        node.backup_hold.note_uploaded(request, led.stream.id);
                    }
                    continue;
                }
                Progress::NotReady if Instant::now() > deadline => {
                    round
                        .trouble
                        .get_or_insert_with(|| "a leader waits for its replicas, so it cannot upload".to_owned());
                    continue;
                }
                Progress::HeldBack => {
                    held_back.push(led);
                    continue;
                }
                Progress::NotReady => {}
                Progress::Partly => is_waiting = false,
            }
            open.push(led);
        }
        round.commit(None).await?;
        if is_waiting && !open.is_empty() {
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    }
    let is_stopping = !std::mem::replace(open, held_back).is_empty();
    Ok(round.trouble.or_else(|| is_stopping.then(|| "the server is stopping".to_owned())))
}

impl Committer for Node {
    fn commit(&self, command: CommitArchive) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            let wanted = command.partitions.clone();
            let reached = self.member.agreement.reach(Command::Archive(ArchiveCommand::Commit(command))).await;
            reached.map_err(|error| format!("the cluster has not agreed on an upload: {error}"))?;
            let state = self.member.metadata.state();
            let is_refused = |ArchivedPartition { partition: name, pointer, .. }: &&ArchivedPartition| {
                let agreed = state.streams().get(name.stream.as_str()).and_then(|it| it.partition(name.partition));
                agreed.and_then(|agreed| agreed.archive.pointer.as_deref()) != Some(pointer)
            };
            metrics::counter!(REFUSED_COMMITS).increment(wanted.iter().filter(is_refused).count() as u64);
            Ok(())
        })
    }
}
