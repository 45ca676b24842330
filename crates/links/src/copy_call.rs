//! The receiver's side of one `Copy` call. One task reads it, joins the parts of large batches, and gives credit.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::{StreamExt, TryStreamExt};
use liftbridge_commitlog::{BATCH_BYTES_MAX, Batch};
use liftbridge_proto::v1::{CopyPiece, CopyRequest, CopyStop, CopyStored, CopyWant};
use parking_lot::Mutex;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};
use tokio_stream::wrappers::UnboundedReceiverStream;

use crate::remote::{FilesVersion, RemoteCluster};
use crate::rules::credit::Credit;
use crate::state::{CopyStatus, LOGIN_ENDED, State, waiting};

/// A source sends a sign of life six times as often.
const IDLE_TIMEOUT: Duration = Duration::from_mins(1);
/// How often a call with a rate gets credit, and how often another one looks at the time.
const RATE_TICK: Duration = Duration::from_millis(100);
const TICK: Duration = Duration::from_secs(1);
const COMMAND_BATCH_MAX: usize = 512;
/// A piece is one read of the source, which has at most one batch beyond its target.
const PIECE_BYTES_MAX: usize = 2 * BATCH_BYTES_MAX as usize;

/// The channels need no bound: each slot sends two commands, and two more for each piece that it has got.
#[derive(Debug)]
enum SlotCommand {
    /// Asks the source for a partition, whose pieces go to this channel.
    Want(CopyWant, UnboundedSender<ReceivedPiece>),
    /// Ends the slot with this number.
    Stop(u64),
    /// Gives back the credit for so many bytes.
    Release(u64),
    /// Tells the source how far a slot is committed here.
    Stored(CopyStored),
}

/// The handle of the one call that carries all partitions from one server of the source.
#[derive(Debug)]
pub(crate) struct CopyCall {
    commands: UnboundedSender<SlotCommand>,
    health: Arc<CallHealth>,
    last_slot: AtomicU64,
    /// The files with which it logs in.
    pub(crate) files: FilesVersion,
}

/// How a call is doing.
#[derive(Debug)]
pub(crate) struct CallHealth {
    last_received_at: Mutex<Instant>,
    /// Why the call has ended. It is empty while the call runs.
    failure: OnceLock<CopyStatus>,
}

impl CallHealth {
    pub(crate) fn new() -> Self {
        Self { last_received_at: Mutex::new(Instant::now()), failure: OnceLock::new() }
    }

    /// The time since the source has sent anything.
    pub(crate) fn silence(&self) -> Duration {
        self.last_received_at.lock().elapsed()
    }
}

/// One partition in a call. Dropping it stops that partition.
#[derive(Debug)]
pub(crate) struct Slot {
    number: u64,
    commands: UnboundedSender<SlotCommand>,
    pub(crate) health: Arc<CallHealth>,
    pieces: UnboundedReceiver<ReceivedPiece>,
    /// The end of the pieces that were taken.
    taken_end: u64,
}

/// A whole piece. It gives its credit back when it is released or dropped.
#[derive(Debug)]
pub(crate) struct ReceivedPiece {
    pub(crate) piece: CopyPiece,
    /// `None` once the credit is given back.
    commands: Option<UnboundedSender<SlotCommand>>,
}

impl CopyCall {
    /// Starts the call in a task of its own. If it cannot connect, its slots get the error.
    pub(crate) fn begin(remote: &Arc<RemoteCluster>, address: &str) -> Self {
        let (commands, inbox) = unbounded_channel();
        let health = Arc::new(CallHealth::new());

        let mut receiver = Receiver {
            remote: Arc::clone(remote),
            commands: commands.clone(),
            inbox,
            health: Arc::clone(&health),
            began: Instant::now(),
            credit: Credit::default(),
            slots: HashMap::new(),
            stored: BTreeMap::new(),
            partial: PartialPiece::default(),
        };
        let address = address.to_owned();
        let files = remote.files_version();
        let remote = Arc::clone(remote);
        tokio::spawn(async move {
            receiver.remote.on_call_begun();
            let outcome = tokio::select! {
                biased;
                () = remote.until_outdated(files) => Err(waiting("the link logs in with its new files")),
                outcome = receiver.run(&address) => outcome,
            };
            let _ = receiver.health.failure.set(outcome.err().unwrap_or_else(|| waiting("the call was idle")));
            receiver.remote.on_call_ended();
        });
        Self { commands, health, last_slot: AtomicU64::new(0), files }
    }

    pub(crate) fn is_over(&self) -> bool {
        self.health.failure.get().is_some()
    }

    /// Adds a partition to the call, under a slot number that the call has not used before.
    pub(crate) fn want(&self, want: CopyWant) -> Slot {
        // Pieces of a stopped slot may still arrive. Under the same number, they would reach the wrong copy.
        let number = self.last_slot.fetch_add(1, Ordering::Relaxed) + 1;
        let (sender, pieces) = unbounded_channel();
        let _ = self.commands.send(SlotCommand::Want(CopyWant { slot: number, ..want }, sender));
        Slot { number, commands: self.commands.clone(), health: Arc::clone(&self.health), pieces, taken_end: 0 }
    }
}

impl Slot {
    /// Cancel safe.
    pub(crate) async fn next(&mut self) -> Result<ReceivedPiece, CopyStatus> {
        let received = self.pieces.recv().await.inspect(|it| self.on_taken(it));
        received.ok_or_else(|| self.health.failure.get().cloned().unwrap_or_else(|| waiting("the call has ended")))
    }

    /// Whether pieces wait in this slot. The other partitions of the call lack their credit meanwhile.
    pub(crate) fn holds_credit(&self) -> bool {
        !self.pieces.is_empty()
    }

    pub(crate) fn try_next(&mut self) -> Option<ReceivedPiece> {
        self.pieces.try_recv().ok().inspect(|it| self.on_taken(it))
    }

    fn on_taken(&mut self, received: &ReceivedPiece) {
        self.taken_end = self.taken_end.max(received.piece.next);
    }

    /// All pieces that were taken are committed here. The source may remove their tombstones.
    pub(crate) fn confirm(&self) {
        let _ = self.commands.send(SlotCommand::Stored(CopyStored { slot: self.number, end: self.taken_end }));
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let _ = self.commands.send(SlotCommand::Stop(self.number));
    }
}

impl ReceivedPiece {
    /// Lets the source send as many bytes again. Only the first call counts.
    pub(crate) fn release(&mut self) {
        if let Some(commands) = self.commands.take()
            && !self.piece.batches.is_empty()
        {
            let _ = commands.send(SlotCommand::Release(self.piece.batches.len() as u64));
        }
    }

    /// The size of its batches.
    pub(crate) fn bytes(&self) -> usize {
        self.piece.batches.len().max(self.piece.plain_bytes as usize)
    }

    /// Nothing of a piece is stored unless all of it verifies.
    pub(crate) fn batches(&self) -> Result<Vec<Batch>, CopyStatus> {
        let invalid = |error: &dyn std::fmt::Display| {
            State::Refused.because(format_args!("a batch of the source cannot be stored: {error}"))
        };
        let mut rest = match self.piece.plain_bytes as usize {
            0 => self.piece.batches.clone(),
            bytes => zstd::bulk::decompress(&self.piece.batches, bytes.min(PIECE_BYTES_MAX))
                .map_err(|it| invalid(&it))?
                .into(),
        };
        let mut batches = Vec::new();
        while !rest.is_empty() {
            let batch = Batch::parse(&rest).map_err(|it| invalid(&it))?;
            rest = rest.slice(batch.bytes().len()..);
            batches.push(batch);
        }
        Ok(batches)
    }
}

impl Drop for ReceivedPiece {
    fn drop(&mut self) {
        self.release();
    }
}

/// The task that owns a call, and hands each piece to its slot.
struct Receiver {
    remote: Arc<RemoteCluster>,
    commands: UnboundedSender<SlotCommand>,
    inbox: UnboundedReceiver<SlotCommand>,
    health: Arc<CallHealth>,
    began: Instant,
    credit: Credit,
    slots: HashMap<u64, UnboundedSender<ReceivedPiece>>,
    /// The ends that the source hears of with the next tick, by slot.
    stored: BTreeMap<u64, u64>,
    partial: PartialPiece,
}

/// The parts of a piece that have arrived so far.
#[derive(Default)]
struct PartialPiece {
    slot: u64,
    bytes: BytesMut,
}

impl Receiver {
    /// Ends without an error when no partition needs the call.
    async fn run(&mut self, address: &str) -> Result<(), CopyStatus> {
        let (requests, sent) = unbounded_channel();
        let _ = requests.send(CopyRequest {
            cluster_id: self.remote.cluster_id.clone(),
            caller_cluster_id: self.remote.own_cluster_id.clone(),
            compresses: self.remote.compresses_from(address),
            ..CopyRequest::default()
        });
        let connection = self.remote.dial(address)?;
        let silent = || waiting("the source has been silent for a minute");
        let opening = timeout(IDLE_TIMEOUT, connection.server.copy(UnboundedReceiverStream::new(sent).boxed()));
        let opened = opening.await.map_err(|_| silent())?;
        let mut pieces = opened.map_err(|failure| self.remote.on_failure(&connection, failure))?;

        let mut ticks = interval(if self.remote.call_limits().bytes_per_second > 0 { RATE_TICK } else { TICK });
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut needed_at = Instant::now();
        let mut commands = Vec::new();
        loop {
            let mut request = CopyRequest::default();
            tokio::select! {
                piece = pieces.try_next() => {
                    self.on_piece(piece?.ok_or_else(|| waiting("the source has ended the call"))?)?;
                    *self.health.last_received_at.lock() = Instant::now();
                }
                _ = self.inbox.recv_many(&mut commands, COMMAND_BATCH_MAX) => {
                    commands.drain(..).for_each(|command| self.on_command(command, &mut request));
                    needed_at = Instant::now();
                }
                _ = ticks.tick() => {
                    let stored = std::mem::take(&mut self.stored).into_iter();
                    request.stored = stored.map(|(slot, end)| CopyStored { slot, end }).collect();
                    if self.health.silence() > IDLE_TIMEOUT {
                        return Err(silent());
                    }
                    if self.slots.is_empty() && needed_at.elapsed() > IDLE_TIMEOUT {
                        return Ok(());
                    }
                }
            }
            request.credit = self.credit.grant(self.began.elapsed(), self.remote.call_limits()).unwrap_or_default();
            if request != CopyRequest::default() {
                let _ = requests.send(request);
            }
        }
    }

    fn on_command(&mut self, command: SlotCommand, request: &mut CopyRequest) {
        match command {
            SlotCommand::Want(want, pieces) => {
                self.slots.insert(want.slot, pieces);
                request.wants.push(want);
            }
            SlotCommand::Stop(slot) => request.stops.extend(self.slots.remove(&slot).map(|_| slot)),
            SlotCommand::Release(bytes) => self.credit.release(bytes),
            SlotCommand::Stored(CopyStored { slot, end }) => drop(self.stored.insert(slot, end)),
        }
    }

    /// Takes in one answer of the source. A slot gets a piece only when its last part has arrived.
    fn on_piece(&mut self, mut piece: CopyPiece) -> Result<(), CopyStatus> {
        // The source would refuse all further wants of this call, even if the same password works again.
        if let Some(stop) = piece.stop.take_if(|stop| has_login_ended(stop)) {
            return Err(stop.into());
        }

        if !piece.batches.is_empty() {
            // The source has dropped the rest of a piece whose slot was stopped.
            if self.partial.slot != piece.slot {
                self.partial = PartialPiece { slot: piece.slot, bytes: BytesMut::new() };
            }

            // Without these bounds, a faulty source could fill the memory of this server.
            let is_within_credit = self.credit.on_received(piece.batches.len() as u64, self.began.elapsed());
            if !is_within_credit || self.partial.bytes.len() > PIECE_BYTES_MAX {
                return Err(State::Refused.because("the source sends more than it may"));
            }
            if piece.goes_on || !self.partial.bytes.is_empty() {
                self.partial.bytes.extend_from_slice(&piece.batches);
                if piece.goes_on {
                    return Ok(());
                }
                piece.batches = Bytes::from(std::mem::take(&mut self.partial.bytes));
            }
            self.credit.hold(piece.batches.len() as u64);
        }

        let received = ReceivedPiece { piece, commands: Some(self.commands.clone()) };
        if let Some(slot) = self.slots.get(&received.piece.slot) {
            let _ = slot.send(received);
        }
        Ok(())
    }
}

/// A source of release 0.1.3 says it only in words.
fn has_login_ended(stop: &CopyStop) -> bool {
    stop.has_login_ended || stop.detail.contains(LOGIN_ENDED)
}
