//! Keeps up with what a copy lacks while no pieces tell that: it has stopped, or its call has no credit for it.

use std::convert::Infallible;
use std::time::Duration;

use liftbridge_proto::v1::SourceStream;
use liftbridge_types::{Offset, Timestamp};
use tokio::time::sleep;

use super::{Fetcher, FetcherMode};
use crate::rules::backlogs::{self, LocalCopy};
use crate::rules::origins;
use crate::state::State;

impl Fetcher {
    /// It does not wake while the copy has all that it can get.
    pub(super) async fn watch_backlog(&self) -> Infallible {
        let fell_behind = self.stats.lock().fell_behind();
        loop {
            if self.stats.lock().has_caught_up() {
                fell_behind.notified().await;
            }
            // All fetchers ask at the full second, so they share one question.
            let past_second = self.links.local().now().since(Timestamp::EPOCH).subsec_millis();
            sleep(Duration::from_millis(u64::from(1000 - past_second))).await;
            if self.stats.lock().needs_survey() {
                let pause = self.survey().await;
                self.save_backlog().await;
                sleep(pause).await;
            }
        }
    }

    /// Notes the source's offset at which the copy goes on.
    pub(super) fn note_position(&self, next: Offset) {
        let saved = self.progress();
        self.stats.lock().on_position(next, saved);
    }

    /// Asks the source what the copy lacks. Returns how long the next question should wait.
    pub(super) async fn survey(&self) -> Duration {
        let name = &self.assignment.source.stream;
        let survey = match &self.assignment.link {
            Some(link) => self.links.remote(link).survey(name).await,
            None => None,
        };
        if let Some((theirs, copy)) = survey.as_ref().and_then(|it| it.stream(name)).zip(self.local_copy()) {
            self.on_described(theirs, &copy);
        } else {
            self.stats.lock().on_no_answer();
        }
        survey.map(|it| it.pause()).unwrap_or_default()
    }

    fn on_described(&self, theirs: &SourceStream, copy: &LocalCopy) {
        let now = self.links.local().now();
        let Some(mut backlog) = backlogs::of_description(theirs, copy, now) else {
            self.stats.lock().on_no_answer();
            return;
        };
        if matches!(self.assignment.mode, FetcherMode::Takeover { .. }) {
            backlog.is_partial |= self.links.is_chained(theirs);
        }

        let mut stats = self.stats.lock();
        let source_end = stats.source_end;
        stats.on_backlog(backlog, now);
        // A takeover need not skip the offsets of another stream.
        if !origins::is_source_of(&copy.source, theirs) {
            stats.source_end = source_end;
        }
    }

    /// `None` while the position of the copy is unknown.
    fn local_copy(&self) -> Option<LocalCopy> {
        let partition = self.assignment.partition;
        // A fetcher is not restarted when its stream gets more partitions.
        let stream = self.links.stream(self.stream.name())?;
        if stream.stored.mirrored.is_some() && self.stats.lock().position().is_none() {
            let led = self.links.local().led(&stream.agreed.name, stream.agreed.id, partition).ok()?;
            self.note_position(led.status().log_end);
        }

        let next = self.stats.lock().position()?;
        let has_parted = self.stats.lock().state() == State::Parted;
        let own = &self.assignment.source;
        let source = stream.sources_in(&own.cluster_id).find(|it| it.identity == own.identity)?;
        let copy = self.links.local_copy(&stream, source, partition, self.assignment.source_partition, next);
        Some(LocalCopy { has_parted, ..copy })
    }

    /// A takeover must count and skip all that the source is known to have had, also under another leader.
    pub(super) async fn save_backlog(&self) {
        let saved = self.progress().backlog.unwrap_or_default();
        let Some(backlog) = self.stats.lock().backlog_to_save(saved) else { return };
        let source_end = self.stats.lock().source_end;
        let saving = self.update_progress(|progress| {
            progress.source_end = source_end.get();
            progress.backlog = Some(backlog.clone());
        });
        // The next survey tries again.
        let _ = saving.await;
    }
}
