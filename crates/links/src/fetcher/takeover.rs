//! A partition's part of a takeover. It skips the offsets that the source may have given to other messages.

use std::convert::Infallible;

use liftbridge_broker::LedPartition;
use liftbridge_proto::v1::Gap;
use liftbridge_types::{Offset, Timestamp};

use super::{Fetcher, stable_end};
use crate::local_log::mark_before;
use crate::state::{CopyStatus, State, format_time};

impl Fetcher {
    pub(super) async fn take_over(
        &self,
        led: &LedPartition,
        generation: u64,
        skipped: u64,
    ) -> Result<Infallible, CopyStatus> {
        let (partition, end) = (self.assignment.partition, stable_end(led).await?);
        let notes = self.links.partition_state(&self.stream, partition);
        let is_noted = notes.stored.gap_of == generation;
        let noted = notes.gaps.last().filter(|_| is_noted).copied();
        if notes.stored.ready_in != generation && noted.is_none_or(|gap| end.get() < gap.end) {
            let known_end = Offset::new(self.progress().source_end).max(self.stats.lock().source_end).max(end);
            let gap_end = if skipped == 0 { end } else { known_end.plus(skipped) };
            let gap = noted.unwrap_or(Gap {
                start: end.get(),
                end: gap_end.get(),
                time: self.links.local().now().as_nanos(),
            });
            let copied = match mark_before(led, end).await? {
                Some(mark) => {
                    format!("copied up to {} at {}", mark.offset, format_time(Timestamp::from_nanos(mark.time)))
                }
                None => format!("copied all before {end}"),
            };
            let found = format!(
                "{copied}; the source had {} more then; new messages begin at {}",
                known_end.since(end),
                gap.end
            );
            // The note comes first. So a later leader finishes the same gap.
            let noting = self.links.update_partition_state(&self.stream, partition, |notes| {
                if std::mem::replace(&mut notes.stored.gap_of, generation) != generation {
                    // A gap is noted before it is copied.
                    notes.gaps.retain(|known| known.end <= end.get());
                    notes.keep_strays_in_gaps();
                    // An empty one, too: it tells the former source where its strays begin.
                    notes.gaps.push(gap);
                    notes.stored.taken_over.clone_from(&found);
                }
            });
            noting.await?;
            let last = self.links.partition_state(&self.stream, partition).gaps.pop().unwrap_or(gap);
            self.append_gap(end..Offset::new(last.end), None).await?;
        }
        let ready = self.links.update_partition_state(&self.stream, partition, |notes| {
            notes.stored.ready_in = generation;
            // It says nothing about a later source.
            notes.stored.feeds.iter_mut().for_each(|feed| feed.source_end = 0);
        });
        ready.await?;
        self.stats.lock().on_stopped(State::TakingOver.because(""), self.links.local().now());
        std::future::pending().await
    }
}
