//! Tells a link how far a partition reaches, also while none of its messages can travel.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use liftbridge_broker::LedPartition;
use liftbridge_proto::v1::{CopyPiece, CopyStop, CopyWant, SourceEnds, SourceStream};
use liftbridge_types::Offset;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};

use super::Sender;
use crate::Links;
use crate::stored::Stream;

/// Most transactions end sooner, and then cost no piece of their own.
const HELD_BACK_DELAY: Duration = Duration::from_millis(250);
/// How long a partition waits for credit, its turn or the archive before it says that it has more.
const STALL_DELAY: Duration = Duration::from_secs(1);
/// How often a partition in a switch looks whether its stream has been demoted: at first, and if that takes long.
const ROLE_INTERVAL_MIN: Duration = Duration::from_millis(100);
const ROLE_INTERVAL_MAX: Duration = Duration::from_secs(1);

impl Links {
    /// Adds the ends of their partitions to described streams. Each leader is asked once.
    pub(in crate::source) async fn add_ends(&self, described: &mut [SourceStream]) {
        let streams = Vec::from_iter(described.iter().map(|it| self.stream(&it.name)));
        let mut partitions = BTreeSet::new();
        for stream in streams.iter().flatten() {
            partitions.extend(stream.partition_keys());
        }
        let committed = self.local().committed(partitions).await;

        for (described, stream) in described.iter_mut().zip(streams) {
            let Some(stream) = stream.filter(|it| it.stored.identity == described.identity) else { continue };
            for (id, _) in stream.agreed.numbered_partitions() {
                let Some(offsets) = committed.get(&(stream.agreed.id, id)) else { continue };
                let ends = SourceEnds {
                    start: offsets.start.get(),
                    decided_end: offsets.decided_end.get(),
                    message_end: offsets.message_end.get(),
                    high_watermark: offsets.high_watermark.get(),
                    gaps: self.partition_state(&stream, id).gaps,
                };
                described.ends.insert(id.get(), ends);
            }
        }
    }
}

impl Sender {
    pub(super) fn ends(&self, want: &CopyWant, stream: &Stream, led: &LedPartition) -> SourceEnds {
        let status = led.status();
        let partition = led.id().1;
        let mut gaps = Vec::new();
        if self.links.has_gap_in(stream, partition, &(Offset::new(want.next)..Offset::MAX)) {
            gaps = self.links.partition_state(stream, partition).gaps;
        }
        SourceEnds {
            start: status.log_start.get(),
            decided_end: status.decided.decided_end.get(),
            message_end: status.message_end().get(),
            high_watermark: status.high_watermark.get(),
            gaps,
        }
    }

    /// Waits until there is something to read at `next`, or a failure. Meanwhile it tells the caller what gathers
    /// behind an open transaction, what is deleted, and when the end has become final.
    pub(super) async fn wait_for_more(
        &self,
        want: &CopyWant,
        stream: &Stream,
        led: &LedPartition,
        next: Offset,
        told_deleted: &mut Offset,
    ) -> Result<(), CopyStop> {
        let mut told_final_in = None;
        let mut told_end = next;
        let mut due = None;
        let began = Instant::now();
        loop {
            let changed = pin!(led.changed());
            if led.has_more(next).await != Ok(false) {
                return Ok(());
            }
            // The source may still be demoted by an earlier switch, so each generation is told.
            if want.awaits_final_end
                && let Some(piece) = self.final_piece(want, led, next).filter(|it| it.final_in != told_final_in)
            {
                told_final_in = piece.final_in;
                self.send_plain(piece).await?;
            }

            let message_end = led.status().message_end();
            let deleted = self.links.deleted_before(want, stream, led.id().1);
            if due.take_if(|time| *time <= Instant::now()).is_some() || deleted > *told_deleted {
                *told_deleted = deleted;
                told_end = message_end;
                self.send_plain(self.piece(want, stream, led, next..next)).await?;
            } else if message_end > told_end {
                due.get_or_insert_with(|| Instant::now() + HELD_BACK_DELAY);
            }

            let role_interval = began.elapsed().clamp(ROLE_INTERVAL_MIN, ROLE_INTERVAL_MAX);
            let alarm = if want.awaits_final_end { Some(Instant::now() + role_interval) } else { due };
            match alarm {
                Some(time) => tokio::select! {
                    biased;
                    () = changed => {}
                    () = sleep_until(time) => {}
                },
                None => changed.await,
            }
        }
    }

    /// A piece without offsets, if the end is final. It reads the stream's role anew.
    fn final_piece(&self, want: &CopyWant, led: &LedPartition, next: Offset) -> Option<CopyPiece> {
        let stream = self.links.stream(&want.stream).filter(|it| it.agreed.id == led.id().0)?;
        Some(self.piece(want, &stream, led, next..next)).filter(|piece| piece.final_in.is_some())
    }

    /// Runs beside the sending of one read. If that takes long, it tells the caller once that there is more, and the
    /// caller asks from then on. `sent_end` is the end of the pieces that are completely sent.
    pub(super) async fn tell_if_stalled(
        &self,
        want: &CopyWant,
        stream: &Stream,
        led: &LedPartition,
        sent_end: &Mutex<Offset>,
    ) -> Infallible {
        loop {
            sleep(STALL_DELAY).await;
            let Ok(permit) = self.answers.reserve().await else { break };
            let next = *sent_end.lock();
            if led.status().message_end() > next {
                permit.send(Ok(self.piece(want, stream, led, next..next)));
                break;
            }
        }
        pending().await
    }
}
