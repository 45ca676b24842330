//! Asks servers for messages, and makes jobs of them.
//!
//! A worker never holds more than `at_once` messages, however many servers it has. A server that has more messages is
//! asked for the worker's free places. Each other server has a waiting ask for one message, which takes no place. If
//! that message comes while no place is free, it is released.
//!
//! A server keeps only its own suspects apart. So while the worker has suspects of one server, it declines those of the
//! others. They do not wait here for their turn, because a crash of the worker would cost them an attempt too.

use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;

use liftbridge_commitlog::Batch;
use liftbridge_proto::v1;
use liftbridge_types::{Offset, PartitionId};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::{Delivery, Desk, Handout, Held, Link, Shared, Source, Stage, Suspects};
use crate::error::QueueError;
use crate::queues::outbox::HandoutId;
use crate::subscribe::Envelope;

/// For how long a server is not asked after it had only suspects that the worker has declined.
const DECLINED_PAUSE: Duration = Duration::from_millis(500);

impl Link {
    fn ask_for(&mut self, ask: v1::WorkAsk) {
        self.ask = Some(ask);
        self.is_ask_sent = false;
        self.has_work.notify_one();
    }
}

impl Desk {
    fn free_count(&self) -> usize {
        let asked = self.links.values().filter_map(|link| link.ask).filter(|ask| !ask.waits);
        let asked_count: usize = asked.map(|ask| ask.limit as usize).sum();
        self.at_once.saturating_sub(self.unbegun_count + self.begun_count + asked_count)
    }

    /// Decides which servers are asked for messages.
    pub(super) fn plan_asks(&mut self) {
        // With half of the places full of messages, an ask can wait until it gets more.
        if self.unbegun_count >= self.at_once.div_ceil(2) {
            return;
        }
        let Some(free_count) = u32::try_from(self.free_count()).ok().filter(|count| *count > 0) else { return };
        let can_ask = |link: &&mut Link| link.is_connected && link.ask.is_none() && link.paused_until.is_none();
        for link in self.links.values_mut().filter(can_ask).filter(|link| !link.has_more) {
            link.ask_for(v1::WorkAsk { limit: 1, waits: true });
        }
        if let Some(link) = self.links.values_mut().filter(can_ask).min_by_key(|link| link.asked_as) {
            self.ask_count += 1;
            link.asked_as = self.ask_count;
            link.ask_for(v1::WorkAsk { limit: free_count, waits: false });
        }
    }

    /// `None` if the delivery is malformed.
    pub(in crate::queues) fn on_delivery(
        &mut self,
        shared: &Arc<Shared>,
        server: &Arc<str>,
        wire: v1::WorkDelivery,
    ) -> Option<()> {
        let link = self.links.get_mut(server)?;
        link.ask = None;
        link.has_more = wire.has_more;
        self.schedule_extension(Duration::from_millis(wire.lock_ms));
        for handout in wire.handouts {
            self.on_handout(shared, server, handout)?;
        }

        let link = self.links.get_mut(server)?;
        if !link.declined.is_empty() && !link.has_more && self.suspects.is_some() {
            link.paused_until = Some(Instant::now() + DECLINED_PAUSE);
        }
        self.plan();
        let link = self.links.get_mut(server)?;
        if link.ask.is_none_or(|ask| ask.waits) || self.suspects.is_none() {
            for mut held in std::mem::take(&mut link.declined) {
                self.release(&mut held);
            }
        }
        Some(())
    }

    fn on_handout(&mut self, shared: &Arc<Shared>, server: &Arc<str>, wire: v1::WorkHandout) -> Option<()> {
        let v1::WorkHandout { stream, stream_id, partition, subject, serial, tries, is_suspect, batch } = wire;
        let batch = Batch::verify(&batch).ok()?;
        let count = batch.header().record_count as usize;
        let mut held = Held {
            source: Source { server: Arc::clone(server), id: HandoutId { stream_id, partition, serial }, is_suspect },
            handout: Weak::new(),
            offsets: offsets_in(&batch)?,
            unbegun_count: count,
            came_at: Instant::now(),
        };
        if self.stage != Stage::Working || count > self.free_count() {
            self.release(&mut held);
            self.links.get_mut(server)?.has_more = true;
            return Some(());
        }
        if is_suspect {
            let suspects = self.suspects.get_or_insert_with(|| Suspects { server: Arc::clone(server), count: 0 });
            if suspects.server != *server {
                let link = self.links.get_mut(server)?;
                link.declined.push(held);
                // Its turn has brought no job, so it keeps the turn.
                link.asked_as = 0;
                return Some(());
            }
            suspects.count += count;
        }

        let envelope = Envelope::new(stream, PartitionId::new(partition)?, subject.into());
        let handout = Arc::new(Handout {
            shared: Arc::downgrade(shared),
            source: held.source.clone(),
            tries,
            over: Mutex::default(),
            has_more_over: Notify::new(),
        });
        held.handout = Arc::downgrade(&handout);
        self.unbegun.push_back(held);
        self.unbegun_count += count;
        self.deliveries.push_back(Delivery { handout, envelope, batch });
        Some(())
    }

    /// So many suspects are settled or released.
    pub(super) fn forget_suspects(&mut self, count: usize) {
        let Some(suspects) = &mut self.suspects else { return };
        suspects.count -= count;
        if suspects.count == 0 {
            self.suspects = None;
            for link in self.links.values_mut() {
                link.paused_until = None;
            }
        }
    }

    pub(in crate::queues) fn next_delivery(&mut self) -> Result<Option<Delivery>, QueueError> {
        self.failure.clone().map_or_else(|| Ok(self.deliveries.pop_front()), Err)
    }

    /// Makes a job of the next message of a handout. `false` if the rest of it was released.
    pub(in crate::queues) fn begin(&mut self, handout: &Handout) -> bool {
        let Some(held) = self.unbegun.front_mut().filter(|held| held.source.id == handout.source.id) else {
            return false;
        };
        held.unbegun_count -= 1;
        if held.unbegun_count == 0 {
            // Without this, the list would grow until the next extension.
            if self.begun.len() == self.begun.capacity() {
                self.begun.retain(|held| held.handout.strong_count() > 0);
            }
            self.begun.extend(self.unbegun.pop_front());
        }
        self.unbegun_count -= 1;
        self.begun_count += 1;
        self.plan();
        true
    }
}

/// The offsets of the messages in a batch. `None` if it has none.
fn offsets_in(batch: &Batch) -> Option<Vec<Range<u64>>> {
    let header = batch.header();
    let span = header.base_offset.get()..header.end_offset().get();
    if !span.is_empty() && span.end - span.start == u64::from(header.record_count) {
        return Some(vec![span]);
    }
    let mut ranges = Vec::<Range<u64>>::new();
    let add = |offset: Offset, _: Option<&[u8]>| match ranges.last_mut() {
        Some(last) if last.end == offset.get() => last.end += 1,
        _ => ranges.push(offset.get()..offset.get() + 1),
    };
    batch.visit_keys(add).ok()?;
    (!ranges.is_empty()).then_some(ranges)
}
