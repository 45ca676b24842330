//! Validates single messages, and counts and logs the verdicts. Nothing here waits.

use std::sync::atomic::Ordering;
use std::time::Duration;

use liftbridge_commitlog::Content;
use liftbridge_partition::{Publish, PublishError, RefusedMessage};
use liftbridge_schemas::{KEY_ID_HEADER, Part, VALUE_ID_HEADER, ValidateError, Validation, Validator};
use tokio::time::Instant;

use super::SchemaChecker;
use crate::schemas::lookups::NAMES_MAX;
use crate::schemas::progress::CheckProgress;
use crate::schemas::rights::UsableSchemas;
use crate::streams::CheckResult;

/// The check of an empty message costs as much as that of so many bytes.
const MESSAGE_COST_BYTES: usize = 8;
/// The most messages of a batch that a refusal names.
const REFUSALS_MAX: usize = 100;
/// How often the log tells of counted or refused messages of one stream.
const LOG_PAUSE: Duration = Duration::from_secs(60);

impl SchemaChecker {
    pub(super) fn check_messages(&mut self, progress: &mut CheckProgress, request: &Publish) {
        for (message, index) in request.messages().zip(0..) {
            self.check_message(progress, index, message.into());
        }
    }

    /// Validates the message at this position of its request.
    #[inline]
    pub(crate) fn check_message(&mut self, progress: &mut CheckProgress, index: u32, content: Content<'_>) {
        let bytes = MESSAGE_COST_BYTES + content.value().len() + content.key().map_or(0, <[u8]>::len);
        if !progress.takes(index, bytes) {
            return;
        }

        match self.validate(content) {
            Ok(Validation::Passed) => progress.counts[CheckResult::Passed as usize] += 1,
            Ok(Validation::Deferred) => {
                self.is_costly = true;
                progress.stopped_at = Some(index);
            }
            Err(ValidateError::Mismatch(reason))
                if self.lookups.usable == UsableSchemas::All && !self.rules.only_counts =>
            {
                self.log_refusal(reason);
                self.note_error(progress, index, ValidateError::Mismatch(self.refusal_for_publisher(content)));
            }
            Err(error) => self.note_error(progress, index, error),
        }
    }

    /// Validates a message that does not fit again, so that its refusal tells nothing of a hidden schema.
    #[cold]
    fn refusal_for_publisher(&self, content: Content<'_>) -> String {
        let mut limited = Self::with(&self.rules, self.lookups.clone(), Validator::new);
        limited.lookups.usable = UsableSchemas::Readable;
        match limited.validate(content) {
            Err(ValidateError::Mismatch(reason)) => reason,
            // The verdict is known. If the registry were asked again, its outage could let the message in.
            Err(ValidateError::NeedsLookup(name)) => format!("the registry does not have {name}"),
            Ok(_) => "the message does not fit its schema".to_owned(),
        }
    }

    #[inline]
    pub(super) fn check_right(&self) -> Result<(), ValidateError> {
        match &self.denial {
            Some(reason) => Err(ValidateError::Mismatch(reason.clone())),
            None => Ok(()),
        }
    }

    #[inline]
    fn validate(&mut self, content: Content<'_>) -> Result<Validation, ValidateError> {
        self.check_right()?;
        let part = |bytes, header: &str| Part { bytes, header: content.last_header(header.as_bytes()) };
        if let Some((validator, key)) = self.key.as_mut().zip(content.key())
            && validator.validate(part(key, KEY_ID_HEADER), &self.lookups.for_publisher(self.rules.key.as_deref()))?
                == Validation::Deferred
        {
            return Ok(Validation::Deferred);
        }

        match &mut self.value {
            Some(validator) if !content.is_tombstone() => validator.validate(
                part(content.value(), VALUE_ID_HEADER),
                &self.lookups.for_publisher(self.rules.value.as_deref()),
            ),
            _ => Ok(Validation::Passed),
        }
    }

    /// Decides whether a message that has not passed is refused, is stored all the same, or waits for a lookup.
    #[cold]
    pub(super) fn note_error(&self, progress: &mut CheckProgress, index: u32, error: ValidateError) {
        // Only a real outage counts. Otherwise a client could skip the check by using up one of its own limits.
        let accepts_outage = self.lookups.broker.schemas().config().accepts_unchecked;
        let accepts = |name: &_| self.rules.only_counts || accepts_outage && self.lookups.is_outage(name);
        let mut refuse = |refusal| {
            if progress.refused.len() < REFUSALS_MAX {
                progress.refused.push(RefusedMessage { index, refusal });
            }
        };

        let result = match error {
            ValidateError::Mismatch(reason) if self.rules.only_counts => {
                progress.counted.get_or_insert(reason);
                CheckResult::Counted
            }
            ValidateError::Mismatch(reason) => {
                refuse(PublishError::Schema { reason });
                CheckResult::Refused
            }
            ValidateError::NeedsLookup(name) => match self.lookups.failure(&name) {
                Some(_) if accepts(&name) => CheckResult::Unchecked,
                Some(reason) => {
                    refuse(PublishError::SchemaUnknown { reason: reason.into() });
                    CheckResult::Unavailable
                }
                None => {
                    if progress.needs.len() < NAMES_MAX {
                        progress.needs.insert(name);
                    }
                    return;
                }
            },
        };
        progress.counts[result as usize] += 1;
    }

    /// Adds the final verdicts to the stream's metrics. A dry run that passes is counted when it is published.
    pub(super) fn count(&self, progress: &mut CheckProgress) {
        if self.is_dry_run && progress.refused.is_empty() {
            return;
        }
        let totals = &self.rules.counts;
        for (total, count) in totals.results.iter().zip(progress.counts).filter(|(_, count)| *count > 0) {
            total.fetch_add(count, Ordering::Relaxed);
        }

        let stream = &self.rules.stream;
        if let Some(reason) = progress.counted.take()
            && self.may_log()
        {
            tracing::warn!(%stream, "a message is stored although it does not fit: {reason}");
        }
        if let Some(first) = progress.refused.first()
            && self.logs_refusals
        {
            self.log_refusal(&first.refusal);
        }
    }

    fn log_refusal(&self, reason: impl std::fmt::Display) {
        if self.may_log() {
            tracing::warn!(stream = %self.rules.stream, "a message from the stream's subject is not stored: {reason}");
        }
    }

    /// True once in each [`LOG_PAUSE`].
    fn may_log(&self) -> bool {
        let mut logged_at = self.rules.counts.logged_at.lock();
        let is_due = logged_at.is_none_or(|at| at.elapsed() >= LOG_PAUSE);
        if is_due {
            *logged_at = Some(Instant::now());
        }
        is_due
    }
}
