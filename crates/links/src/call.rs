//! The receiver's side of one `Copy` call. One task reads it, joins the parts of large batches, and gives credit.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::{StreamExt, TryStreamExt};
use liftbridge_commitlog::{BATCH_BYTES_MAX, Batch};
use liftbridge_proto::v1::{CopyPiece, CopyRequest, CopyWant};
use parking_lot::Mutex;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};
use tokio_stream::wrappers::UnboundedReceiverStream;

use crate::remote::Remote;
use crate::rules::credit::Credit;
use crate::trouble::{State, Trouble, waiting};

/// A source sends a sign of life six times as often.
const SILENCE_MAX: Duration = Duration::from_mins(1);
/// How often a call with a rate gets credit, and how often another one looks at the time.
const RATE_TICK: Duration = Duration::from_millis(100);
const TICK: Duration = Duration::from_secs(1);
const ORDERS_AT_ONCE: usize = 512;
/// A piece is one read of the source, which has at most one batch beyond its target.
const PIECE_BYTES_MAX: usize = 2 * BATCH_BYTES_MAX as usize;

/// The channels need no bound: each slot sends two orders, and one more for each piece that the credit has allowed.
#[derive(Debug)]
enum Order {
    Want(CopyWant, UnboundedSender<Delivery>),
    Stop(u64),
    Release(u64),
}

#[derive(Debug)]
pub(crate) struct Call {
    orders: UnboundedSender<Order>,
    life: Arc<Life>,
    last_slot: AtomicU64,
}

/// How a call is doing.
#[derive(Debug)]
pub(crate) struct Life {
    heard_at: Mutex<Instant>,
    failure: OnceLock<Trouble>,
}

impl Life {
    pub(crate) fn new() -> Self {
        Self { heard_at: Mutex::new(Instant::now()), failure: OnceLock::new() }
    }

    /// The time since the source has sent anything.
    pub(crate) fn silence(&self) -> Duration {
        self.heard_at.lock().elapsed()
    }
}

/// One partition in a call. Dropping it stops that partition.
#[derive(Debug)]
pub(crate) struct Slot {
    number: u64,
    orders: UnboundedSender<Order>,
    pub(crate) life: Arc<Life>,
    deliveries: UnboundedReceiver<Delivery>,
}

/// A whole piece. It gives its credit back when it is released or dropped.
#[derive(Debug)]
pub(crate) struct Delivery {
    pub(crate) piece: CopyPiece,
    orders: Option<UnboundedSender<Order>>,
}

impl Call {
    pub(crate) fn begin(remote: &Arc<Remote>, address: &str, compresses: bool) -> Self {
        let (orders, ordered) = unbounded_channel();
        let life = Arc::new(Life::new());
        let (credit, slots, parts) = Default::default();
        let mut receiver = Receiver {
            remote: Arc::clone(remote),
            orders: orders.clone(),
            ordered,
            life: Arc::clone(&life),
            began: Instant::now(),
            credit,
            slots,
            parts,
        };
        let address = address.to_owned();
        tokio::spawn(async move {
            receiver.remote.count_call(true);
            let outcome = receiver.run(&address, compresses).await;
            let _ = receiver.life.failure.set(outcome.err().unwrap_or_else(|| waiting("the call was idle")));
            receiver.remote.count_call(false);
        });
        Self { orders, life, last_slot: AtomicU64::new(0) }
    }

    pub(crate) fn is_over(&self) -> bool {
        self.life.failure.get().is_some()
    }

    pub(crate) fn want(&self, want: CopyWant) -> Slot {
        let (number, (sender, deliveries)) = (self.last_slot.fetch_add(1, Ordering::Relaxed) + 1, unbounded_channel());
        let _ = self.orders.send(Order::Want(CopyWant { slot: number, ..want }, sender));
        Slot { number, orders: self.orders.clone(), life: Arc::clone(&self.life), deliveries }
    }
}

impl Slot {
    /// Cancel safe.
    pub(crate) async fn next(&mut self) -> Result<Delivery, Trouble> {
        let delivery = self.deliveries.recv().await;
        delivery.ok_or_else(|| self.life.failure.get().cloned().unwrap_or_else(|| waiting("the call has ended")))
    }

    pub(crate) fn holds_credit(&self) -> bool {
        !self.deliveries.is_empty()
    }

    pub(crate) fn at_hand(&mut self) -> Option<Delivery> {
        self.deliveries.try_recv().ok()
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let _ = self.orders.send(Order::Stop(self.number));
    }
}

impl Delivery {
    pub(crate) fn release(&mut self) {
        if let Some(orders) = self.orders.take().filter(|_| !self.piece.batches.is_empty()) {
            let _ = orders.send(Order::Release(self.piece.batches.len() as u64));
        }
    }

    /// The size of its batches.
    pub(crate) fn bytes(&self) -> usize {
        self.piece.batches.len().max(self.piece.plain_bytes as usize)
    }

    /// Nothing of a piece is stored unless all of it verifies.
    pub(crate) fn batches(&self) -> Result<Vec<Batch>, Trouble> {
        let refused = |error: &dyn std::fmt::Display| {
            State::Refused.because(format_args!("a batch of the source cannot be stored: {error}"))
        };
        let mut rest = match self.piece.plain_bytes as usize {
            0 => self.piece.batches.clone(),
            bytes => zstd::bulk::decompress(&self.piece.batches, bytes.min(PIECE_BYTES_MAX))
                .map_err(|it| refused(&it))?
                .into(),
        };
        let mut batches = Vec::new();
        while !rest.is_empty() {
            let batch = Batch::parse(&rest).map_err(|it| refused(&it))?;
            rest = rest.slice(batch.bytes().len()..);
            batches.push(batch);
        }
        Ok(batches)
    }
}

impl Drop for Delivery {
    fn drop(&mut self) {
        self.release();
    }
}

struct Receiver {
    remote: Arc<Remote>,
    orders: UnboundedSender<Order>,
    ordered: UnboundedReceiver<Order>,
    life: Arc<Life>,
    began: Instant,
    credit: Credit,
    slots: HashMap<u64, UnboundedSender<Delivery>>,
    /// The slot and the first parts of a piece.
    parts: (u64, BytesMut),
}

impl Receiver {
    /// Ends without an error when no partition needs the call.
    async fn run(&mut self, address: &str, compresses: bool) -> Result<(), Trouble> {
        let (requests, sent) = unbounded_channel();
        let _ = requests.send(CopyRequest {
            cluster_id: self.remote.cluster_id.clone(),
            compresses,
            ..CopyRequest::default()
        });
        let (server, silent) = (self.remote.dial(address)?, || waiting("the source has been silent for a minute"));
        let opening = timeout(SILENCE_MAX, server.copy(UnboundedReceiverStream::new(sent).boxed()));
        let mut pieces = opening.await.map_err(|_| silent())??;
        let mut ticks = interval(if self.remote.share().bytes_per_second > 0 { RATE_TICK } else { TICK });
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut needed_at, mut orders) = (Instant::now(), Vec::new());
        loop {
            let mut request = CopyRequest::default();
            tokio::select! {
                piece = pieces.try_next() => {
                    self.on_piece(piece?.ok_or_else(|| waiting("the source has ended the call"))?)?;
                    *self.life.heard_at.lock() = Instant::now();
                }
                _ = self.ordered.recv_many(&mut orders, ORDERS_AT_ONCE) => {
                    orders.drain(..).for_each(|order| self.on_order(order, &mut request));
                    needed_at = Instant::now();
                }
                _ = ticks.tick() => {
                    if self.life.silence() > SILENCE_MAX {
                        return Err(silent());
                    }
                    if self.slots.is_empty() && needed_at.elapsed() > SILENCE_MAX {
                        return Ok(());
                    }
                }
            }
            request.credit = self.credit.grant(self.began.elapsed(), self.remote.share()).unwrap_or_default();
            if request != CopyRequest::default() {
                let _ = requests.send(request);
            }
        }
    }

    fn on_order(&mut self, order: Order, request: &mut CopyRequest) {
        match order {
            Order::Want(want, deliveries) => {
                self.slots.insert(want.slot, deliveries);
                request.wants.push(want);
            }
            Order::Stop(slot) => request.stops.extend(self.slots.remove(&slot).map(|_| slot)),
            Order::Release(bytes) => self.credit.release(bytes),
        }
    }

    fn on_piece(&mut self, mut piece: CopyPiece) -> Result<(), Trouble> {
        if !piece.batches.is_empty() {
            // The source has dropped the rest of a piece whose slot was stopped.
            if self.parts.0 != piece.slot {
                self.parts = (piece.slot, BytesMut::new());
            }
            let is_within_credit = self.credit.on_received(piece.batches.len() as u64, self.began.elapsed());
            if !is_within_credit || self.parts.1.len() > PIECE_BYTES_MAX {
                return Err(State::Refused.because("the source sends more than it may"));
            }
            if piece.goes_on || !self.parts.1.is_empty() {
                self.parts.1.extend_from_slice(&piece.batches);
                if piece.goes_on {
                    return Ok(());
                }
                piece.batches = Bytes::from(std::mem::take(&mut self.parts.1));
            }
            self.credit.hold(piece.batches.len() as u64);
        }
        let delivery = Delivery { piece, orders: Some(self.orders.clone()) };
        if let Some(slot) = self.slots.get(&delivery.piece.slot) {
            let _ = slot.send(delivery);
        }
        Ok(())
    }
}
