//! The requests that the broker can make of a partition. The partition's turns carry them out.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use liftbridge_commitlog::{KeyFileError, LogView, OpenTransaction};
use liftbridge_replication::{Assignment, Explanation};
use liftbridge_types::{BrokerIncarnation, Offset, ProducerId, StreamSettings};
use parking_lot::MutexGuard;
use tokio::sync::oneshot;

use crate::errors::PublishError;
use crate::housekeeping::{ChangeKeys, PartitionKeys};
use crate::partition::Partition;
use crate::producers::{ProducersQuery, ProducersReport};
use crate::requests::{PartitionRoute, Publish};
use crate::state::{PartitionStatus, PublishedState, RunState};
use crate::traffic::PartitionTraffic;
use crate::transactions::{Joins, Marker};
use crate::turn::{Command, Event, PeerEvent};
use crate::write::{AdmissionPermit, PartitionTracer, Proposal, PublishBatch, PublishReply, StreamPolicy, Terms};

/// For this long, readers that meet new damage are only told that the leadership moved: usually another replica
/// leads a moment later.
const HEALING_TIME: Duration = Duration::from_secs(10);

/// How a partition accepted a publish.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handover {
    /// The publish is queued, and its answer comes by itself.
    Done,
    /// The publish waits for the partition to be resumed. The caller has to resume it.
    Held,
}

/// Becomes ready when a partition has done what it was asked to do. The partition does so whether or not the caller
/// awaits this.
#[derive(Debug)]
pub struct Completion(oneshot::Receiver<()>);

impl Future for Completion {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        // If the sender was dropped unused, the partition does nothing any more. That counts as done.
        Pin::new(&mut self.0).poll(context).map(|_| ())
    }
}

impl Partition {
    /// Its stream, number and subjects.
    pub fn route(&self) -> &Arc<PartitionRoute> {
        &self.context.route
    }

    /// Its status now, without waiting for its worker.
    pub fn status(&self) -> PartitionStatus {
        self.context.published_state.status()
    }

    /// Whether it is paused. Cheaper than [`Partition::status`].
    pub fn is_paused(&self) -> bool {
        self.context.published_state.is_paused()
    }

    /// Whether other brokers keep it, so that there are no files of it here.
    pub fn is_released(&self) -> bool {
        self.context.published_state.is_released()
    }

    /// Whether this replica, if it leads, is known to have everything that the other replicas have. A partition
    /// that is not open has no readers, and counts as certain.
    pub fn is_certain(&self) -> bool {
        let seen = self.context.published_state.seen();
        seen.leads || seen.state != RunState::Open
    }

    /// Whether it is paused, or will be after the commands queued so far.
    pub fn is_pausing(&self) -> bool {
        self.is_paused() || self.mailbox.lock().holds_publishes()
    }

    /// Accepts messages for this partition, which the server admitted with `permit`. The outcome of each message
    /// goes to its reply. The messages are of no use to the caller afterwards. Never blocks.
    pub fn publish(self: &Arc<Self>, messages: &mut [(Publish, PublishReply)], permit: &AdmissionPermit) -> Handover {
        let proposals = self.terms().propose(messages, permit).into_iter().map(Proposal::from);
        self.hand_over(proposals)
    }

    /// Accepts a batch that a client has encoded, and that the server admitted with `permit`. Never blocks.
    pub fn publish_batch(
        self: &Arc<Self>,
        batch: PublishBatch,
        reply: PublishReply,
        permit: AdmissionPermit,
    ) -> Handover {
        self.hand_over(self.terms().propose_batch(batch, reply, permit))
    }

    /// Accepts the end of a transaction. `reply` is answered when the marker is committed. Never blocks.
    pub fn publish_marker(self: &Arc<Self>, marker: Marker, reply: PublishReply) -> Handover {
        self.hand_over([Proposal::of_marker(marker, reply, self.context.server.clock.elapsed())])
    }

    /// The transactions that it has joined as the leader. Its turns wait while the result is held.
    pub fn joins(&self) -> MutexGuard<'_, Joins> {
        self.context.joins.lock()
    }

    /// See [`LogView::open_transactions`]. Empty while the log is closed.
    pub fn open_transactions(&self) -> Vec<OpenTransaction> {
        self.published_state().view().1.map(|view| view.open_transactions()).unwrap_or_default()
    }

    /// See [`LogView::transaction_of`]. `None` while the log is closed.
    pub fn transaction_of(&self, producer: ProducerId) -> Option<OpenTransaction> {
        self.published_state().view().1?.transaction_of(producer.get())
    }

    fn terms(&self) -> Terms<'_> {
        let server = &self.context.server;
        Terms {
            policy: *self.policy.read(),
            jetstream: self.context.indexing.get().map(|indexing| indexing.settings()),
            batch_messages_max: server.limits.batch_messages_max,
            compares_ids: server.agreed_producers.read().compares_ids,
            now: server.clock.elapsed(),
            tracer: PartitionTracer::of(self.route()),
        }
    }

    fn hand_over(self: &Arc<Self>, proposals: impl IntoIterator<Item = Proposal>) -> Handover {
        let is_held = self.post_events(proposals.into_iter().map(Event::Publish));
        if is_held { Handover::Held } else { Handover::Done }
    }

    /// Refuses the publishes that wait for the partition to be resumed, unless a resume is queued already.
    pub fn refuse_held(&self, refusal: &PublishError) {
        let held = self.mailbox.lock().take_held();
        for proposal in held {
            proposal.reply.answer(Err(refusal.clone()));
        }
    }

    /// Closes its files and ends its subscriptions. Later publishes wait until it is resumed. Completes at once if
    /// the partition is not open.
    pub fn pause(self: &Arc<Self>) -> Completion {
        self.command(Command::Pause)
    }

    /// Opens a paused partition again. If that fails, the partition is offline. Completes at once if it is not
    /// paused.
    pub fn resume(self: &Arc<Self>) -> Completion {
        self.command(Command::Resume)
    }

    /// Lets a paused partition bring its replicas up to date. Clients do not notice. Completes at once if it is not
    /// paused.
    pub fn catch_up(self: &Arc<Self>) -> Completion {
        self.command(Command::CatchUp)
    }

    /// Tells the partition that the disk is full. A follower tells its leader, which then need not wait for it. A
    /// leader goes on for as long as it can.
    pub fn note_full_disk(self: &Arc<Self>) -> Completion {
        self.command(Command::DiskFull)
    }

    /// Removes the local files before `end` now, as far as the archive has their messages.
    pub fn shed_archived(self: &Arc<Self>, end: Offset) -> Completion {
        self.command(Command::ShedArchived(end))
    }

    /// Deletes the log if it is offline because it has committed messages that the leader lacks. The replica then
    /// copies the leader's log. Returns whether it had such a log.
    pub async fn discard_diverged_log(self: &Arc<Self>) -> bool {
        let (reply, answer) = oneshot::channel();
        drop(self.command(Command::DiscardDiverged(reply)));
        answer.await.unwrap_or(false)
    }

    /// Readers of this replica get no value that a record before this offset has replaced. Zero if the log is not open.
    pub fn compacted_end(&self) -> Offset {
        let state = self.published_state();
        let (_, view) = state.view();
        view.map_or(Offset::ZERO, |view| crate::read::tombstones_from(state, &view))
    }

    /// A view of the log, even if the partition is paused. `None` if the log cannot be opened.
    pub async fn view_for_upload(self: &Arc<Self>) -> Option<LogView> {
        if let (_, Some(view)) = self.published_state().view() {
            return Some(view);
        }
        let (reply, view) = oneshot::channel();
        drop(self.command(Command::View(reply)));
        view.await.ok()
    }

    /// Refuses publishes from now on, or accepts them again. A pause does not change this.
    pub fn set_readonly(self: &Arc<Self>, readonly: bool) -> Completion {
        self.command(Command::SetReadonly(readonly))
    }

    /// Applies new stream settings.
    pub fn set_settings(self: &Arc<Self>, settings: StreamSettings) -> Completion {
        *self.policy.write() = StreamPolicy::new(&settings, self.context.server.limits.message_bytes_max);
        self.context.index_under(&settings);
        self.command(Command::Settings(Box::new(settings)))
    }

    /// Applies an assignment from the metadata log, and this broker's incarnation. In its next turn the partition
    /// begins to lead, follow or wait accordingly. An assignment that is older than the present one is ignored.
    pub fn set_assignment(
        self: &Arc<Self>,
        assignment: Assignment,
        incarnation: Option<BrokerIncarnation>,
    ) -> Completion {
        self.context.note_purged(assignment.purged_to);
        self.command(Command::Assign(Box::new(assignment), incarnation))
    }

    /// The assignment that it goes by. Waits for the end of its turn.
    pub fn assignment(&self) -> Assignment {
        self.core.lock().metadata.assignment.clone()
    }

    /// Whether it has several replicas, so that it has to hear of changes to the other servers.
    pub fn is_replicated(&self) -> bool {
        self.context.published_state.is_replicated()
    }

    /// Whether damage that a reader meets is probably about to end: this replica repairs it, or another one becomes
    /// the leader. If the damage lasts, no replica has the records.
    pub(crate) fn is_healing(&self) -> bool {
        self.is_replicated()
            && self.context.published_state.note_damage_met(self.context.server.clock.elapsed()) < HEALING_TIME
    }

    /// Whether another broker may lead it by now, because this server has not heard from the controller for too
    /// long.
    pub fn is_lapsed(&self) -> bool {
        self.context.is_lapsed()
    }

    /// Whether it has nothing left to do and everything written is committed.
    pub fn is_settled(&self) -> bool {
        let is_idle = self.mailbox.lock().is_idle();
        // Read the status last: a turn shows what it has written before it ends.
        let status = self.status();
        is_idle && status.high_watermark >= status.log_end && !self.may_wait_for_room()
    }

    /// Accepts an event from the other servers, or about them. Never blocks.
    pub fn hear(self: &Arc<Self>, event: PeerEvent) {
        self.post(Event::Peer(event));
    }

    /// Ends its subscriptions and removes its files. Later publishes are refused with `Closed`.
    pub fn delete(self: &Arc<Self>) -> Completion {
        self.command(Command::Delete)
    }

    /// Call this after [`Self::delete`], once its directory is gone or has another name. The journal then erases what
    /// it still has of the log.
    pub fn on_directory_gone(&self) {
        self.context.server.settler.on_log_removed(&self.context.directory);
    }

    /// Finishes what is queued, then closes its files cleanly. Later publishes are refused with `ShuttingDown`.
    pub fn shutdown(self: &Arc<Self>) -> Completion {
        self.command(Command::Shutdown)
    }

    /// The state that readers see.
    pub fn published_state(&self) -> &PublishedState {
        &self.context.published_state
    }

    /// Counts the messages that went into and out of it.
    pub fn traffic(&self) -> &PartitionTraffic {
        &self.context.traffic
    }

    /// The leader's explanation of how the partition stands, from its next turn; `None` if this broker does not lead.
    pub async fn explain(self: &Arc<Self>) -> Option<Explanation> {
        let (reply, said) = oneshot::channel();
        self.command(Command::Explain(reply)).await;
        said.await.ok()
    }

    /// The producers and message ids of this replica, from its next turn. `None` if its log cannot be read.
    pub fn producers(self: &Arc<Self>, query: ProducersQuery) -> impl Future<Output = Option<ProducersReport>> + use<> {
        let (reply, report) = oneshot::channel();
        drop(self.command(Command::Producers { query, reply }));
        async { report.await.ok() }
    }

    /// Applies `change` and looks at the partition's keys, in its next turn. `None` = the partition is gone.
    pub async fn keys(self: &Arc<Self>, change: ChangeKeys) -> Option<Result<PartitionKeys, KeyFileError>> {
        let (reply, told) = oneshot::channel();
        self.command(Command::Keys { change, reply }).await;
        told.await.ok()
    }

    /// How long the slowest in-sync follower has lacked records; zero if this broker does not lead.
    pub fn replication_lag(&self) -> Duration {
        let since = self.context.published_state.behind_since();
        since.map_or(Duration::ZERO, |since| self.context.server.clock.elapsed().saturating_sub(since))
    }

    pub(crate) fn command(self: &Arc<Self>, command: Command) -> Completion {
        let (done, completion) = oneshot::channel();
        self.post(Event::Command(command, done));
        Completion(completion)
    }
}
