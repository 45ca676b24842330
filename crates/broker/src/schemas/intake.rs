//! Checks messages against the schemas of their stream, on the server that has their client.
//!
//! A partition gets only what is [`Checked`], so no door can miss the check. It comes before any other receiver.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use liftbridge_commitlog::Content;
use liftbridge_partition::{Publish, PublishError, RefusedMessage, spawn_blocking};
use liftbridge_schemas::{Encoder, EncoderChoice, Judge, Judged, KEY_ID_HEADER, Part, PartRule, Stop, VALUE_ID_HEADER};
use liftbridge_types::{Message, SchemaName};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::block_in_place;
use tokio::time::Instant;

use super::lookups::{Lookups, NAMES_MAX, PATIENCE};
use crate::broker::{Broker, SchemaCalls};
use crate::requests::StreamOutline;
use crate::streams::{CheckResult, LocalStream, SchemaRules};

/// More bytes are read on a blocking thread.
const INLINE_BYTES_MAX: usize = 64 * 1024;
/// The most messages of a batch that a refusal names.
const REFUSALS_MAX: usize = 100;
/// How often the log tells of counted messages of one stream.
const LOG_PAUSE: Duration = Duration::from_secs(60);

/// Messages that their stream takes, as far as schemas go.
#[derive(Debug)]
pub struct Checked<T>(T);

impl<T> Checked<T> {
    /// For a stream without checks, and for what a server writes itself: its own records, dead letters and copies.
    pub(crate) fn exempt(messages: T) -> Self {
        Self(messages)
    }

    /// The messages.
    pub fn get(&self) -> &T {
        &self.0
    }

    pub(crate) fn into_inner(self) -> T {
        self.0
    }
}

impl Checked<()> {
    /// Joins a verdict with the request that it is about.
    pub(crate) fn for_request(self, request: Publish) -> Checked<Publish> {
        Checked(request)
    }
}

/// Why a message cannot go on now.
#[derive(Debug)]
pub(crate) enum Unready {
    Refused(PublishError),
    /// Its check has to wait: see [`Intake::check`].
    Waits,
}

/// Checks some messages in a row for one stream. It keeps the answers of the registry, so it should not live long.
#[derive(Debug)]
pub struct Intake {
    rules: Arc<SchemaRules>,
    value: Option<Judge>,
    key: Option<Judge>,
    lookups: Lookups,
    /// Whether the messages are checked again when they are published. Then only refusals are counted.
    is_rehearsal: bool,
    /// Whether a schema is too costly for the runtime's threads. From then on, all is read on a blocking one.
    has_left_out: bool,
}

/// One pass over the messages of a request.
#[derive(Debug, Default)]
pub(crate) struct Walk {
    pub(crate) refused: Vec<RefusedMessage>,
    needs: BTreeSet<SchemaName>,
    counts: [u64; CheckResult::NAMES.len()],
    /// Why the first counted message does not fit.
    counted: Option<String>,
}

impl SchemaCalls<'_> {
    /// Lets a door find bad messages before it publishes any. `None` if the stream has no checks.
    pub fn rehearsal(self, stream: &StreamOutline) -> Option<Intake> {
        Intake::rehearsing(self.broker, &*self.node.replicas.streams.get_by_id(stream.id)?)
    }
}

impl Intake {
    /// `None` if the stream has no checks.
    #[inline]
    pub(crate) fn of(broker: &Broker, stream: &LocalStream) -> Option<Self> {
        let rules = stream.schemas.as_ref()?;
        Some(Self::with(rules, Lookups::new(broker, rules.only_counts), Judge::hurried))
    }

    /// The same for messages that are checked again when they are published.
    pub(crate) fn rehearsing(broker: &Broker, stream: &LocalStream) -> Option<Self> {
        Self::of(broker, stream).map(|intake| Self { is_rehearsal: true, ..intake })
    }

    fn with(rules: &Arc<SchemaRules>, lookups: Lookups, judge: fn(Arc<PartRule>) -> Judge) -> Self {
        let [value, key] = [&rules.value, &rules.key].map(|rule| rule.clone().map(judge));
        Self { rules: Arc::clone(rules), value, key, lookups, is_rehearsal: false, has_left_out: false }
    }

    /// For messages that cannot wait long: sets `is_stalled` while the registry is slow. They do not wait for the next
    /// turn at an outside registry, so one wrong publisher does not hold up the others.
    pub(crate) fn tell_stalls_to(&mut self, is_stalled: &tokio::sync::watch::Sender<bool>) {
        self.lookups.is_stalled = Some(is_stalled.clone());
        self.lookups.trusts_recent |= self.lookups.broker.schemas().is_outside();
    }

    /// Whether a message that does not fit is stored.
    pub fn only_counts(&self) -> bool {
        self.rules.only_counts
    }

    /// Whether keys are checked.
    pub fn checks_keys(&self) -> bool {
        self.key.is_some()
    }

    /// The encoder for rows. `None` if values are not checked, or if a stream that only counts has no schema now. The
    /// registry is asked for a later version unless that was done within `age_max`. If that fails, see [`Self::doubt`].
    ///
    /// # Errors
    /// When the registry has no such schema, or does not answer.
    pub async fn encoder(
        &mut self,
        choice: &EncoderChoice,
        age_max: Duration,
    ) -> Result<Option<Encoder>, PublishError> {
        let (Some(rule), deadline) = (self.rules.value.clone(), Instant::now() + PATIENCE) else { return Ok(None) };
        if choice.version.is_none() {
            self.lookups.refresh(choice.name(&rule), age_max, deadline).await;
        }
        loop {
            let refusal = match Encoder::new(&rule, choice, &self.lookups) {
                Ok(encoder) => return Ok(Some(encoder.keeping_misfits(self.rules.only_counts))),
                Err(Stop::Misfit(reason)) => PublishError::Schema { reason },
                Err(Stop::Needs(name)) if let Some(reason) = self.lookups.failure(&name) => {
                    PublishError::SchemaUnknown { reason: reason.to_owned() }
                }
                Err(Stop::Needs(name)) => {
                    self.lookups.learn([name].into(), deadline).await;
                    continue;
                }
            };
            return if self.rules.only_counts && *choice == EncoderChoice::default() { Ok(None) } else { Err(refusal) };
        }
    }

    /// Runs `work`, which uses `encoder`. With a costly schema it waits for its turn, and holds up no other task.
    pub async fn encoding<T>(&self, encoder: &Encoder, work: impl FnOnce() -> T) -> T {
        if !encoder.is_costly() || Handle::current().runtime_flavor() != RuntimeFlavor::MultiThread {
            return work();
        }
        let _turn = self.lookups.broker.node.schemas.encodings.acquire().await;
        block_in_place(work)
    }

    /// Why the encoder may be outdated. A row that it cannot take must then get this, which clients repeat.
    pub fn doubt(&self) -> Option<PublishError> {
        self.lookups.any_failure().map(|reason| PublishError::SchemaUnknown { reason: reason.to_owned() })
    }

    /// Checks a message that is published later.
    ///
    /// # Errors
    /// What its publish would get.
    pub async fn rehearse(&mut self, message: &Message) -> Result<(), PublishError> {
        let message = message.clone();
        let (bytes, deadline) = (message.payload_bytes(), Instant::now() + PATIENCE);
        let ((), walk) = self.run(bytes, deadline, move |intake, walk| intake.look(walk, 0, (&message).into())).await;
        walk.refused.into_iter().next().map_or(Ok(()), |first| Err(first.refusal))
    }

    /// Checks a request, unless that would have to wait.
    #[inline]
    pub(crate) fn check_now(intake: Option<&mut Self>, request: &Publish) -> Result<Checked<()>, Unready> {
        let Some(intake) = intake else { return Ok(Checked(())) };
        if intake.is_slow(request.payload_bytes()) {
            return Err(Unready::Waits);
        }
        let mut walk = Walk::default();
        intake.look_at_all(&mut walk, request);
        if !walk.is_final() || intake.has_left_out {
            return Err(Unready::Waits);
        }
        intake.count(&mut walk);
        walk.verdict(request).map_err(Unready::Refused)
    }

    /// Checks a request. Waits for the registry, at most until `deadline`.
    pub(crate) async fn check(
        intake: Option<&mut Self>,
        request: Publish,
        deadline: Option<Instant>,
    ) -> Result<Checked<Publish>, PublishError> {
        let Some(intake) = intake else { return Ok(Checked(request)) };
        match Self::check_now(Some(intake), &request) {
            Ok(passed) => return Ok(passed.for_request(request)),
            Err(Unready::Refused(refusal)) => return Err(refusal),
            Err(Unready::Waits) => {}
        }
        let (copy, deadline) = (request.clone(), deadline.unwrap_or_else(|| Instant::now() + PATIENCE));
        // Boxed, because every publish would carry the large future of this rare case.
        let running =
            intake.run(request.payload_bytes(), deadline, move |intake, walk| intake.look_at_all(walk, &copy));
        Ok(Box::pin(running).await.1.verdict(&request)?.for_request(request))
    }

    /// Checks a batch of so many bytes. `read` shows each of its messages to [`Self::look`].
    pub(crate) async fn check_batch<T: Send + 'static, E: Send + 'static>(
        mut self,
        bytes: usize,
        read: impl Fn(&mut Self, &mut Walk) -> Result<T, E> + Send + 'static,
        refusal: impl FnOnce(Vec<RefusedMessage>) -> E,
    ) -> Result<Checked<T>, E> {
        let read =
            move |intake: &mut Self, walk: &mut Walk| read(intake, walk).inspect_err(|_| *walk = Walk::default());
        let (batch, walk) = self.run(bytes, Instant::now() + PATIENCE, read).await;
        if walk.refused.is_empty() { batch.map(Checked) } else { Err(refusal(walk.refused)) }
    }

    fn is_slow(&self, bytes: usize) -> bool {
        let reads_all = || [&self.rules.value, &self.rules.key].into_iter().flatten().any(|it| it.reads_all());
        bytes > INLINE_BYTES_MAX && reads_all() || self.has_left_out
    }

    /// Repeats `read` until it lacks no schema.
    async fn run<T: Send + 'static>(
        &mut self,
        bytes: usize,
        deadline: Instant,
        mut read: impl FnMut(&mut Self, &mut Walk) -> T + Send + 'static,
    ) -> (T, Walk) {
        loop {
            let mut walk = Walk::default();
            let result;
            if self.is_slow(bytes) {
                let mut twin = Self::with(&self.rules, self.lookups.clone(), Judge::new);
                (result, read, walk) = match spawn_blocking(move || (read(&mut twin, &mut walk), read, walk)).await {
                    Ok(done) => done,
                    Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                    // The runtime is ending, and this task with it.
                    Err(_) => std::future::pending().await,
                };
            } else {
                result = read(self, &mut walk);
                if self.has_left_out {
                    continue;
                }
            }
            if walk.is_final() {
                self.count(&mut walk);
                return (result, walk);
            }
            self.lookups.learn(walk.needs, deadline).await;
        }
    }

    fn look_at_all(&mut self, walk: &mut Walk, request: &Publish) {
        request.messages().zip(0..).for_each(|(message, index)| self.look(walk, index, message.into()));
    }

    /// Judges the message at this position of its request.
    #[inline]
    pub(crate) fn look(&mut self, walk: &mut Walk, index: u32, content: Content<'_>) {
        match self.judge(content) {
            Ok(Judged::Passed) => walk.counts[CheckResult::Passed as usize] += 1,
            Ok(Judged::LeftOut) => self.has_left_out = true,
            Err(stop) => self.note_stop(walk, index, stop),
        }
    }

    #[inline]
    fn judge(&mut self, content: Content<'_>) -> Result<Judged, Stop> {
        let part = |bytes, header: &str| Part { bytes, header: content.last_header(header.as_bytes()) };
        if let Some((judge, key)) = self.key.as_mut().zip(content.key())
            && judge.judge(part(key, KEY_ID_HEADER), &self.lookups)? == Judged::LeftOut
        {
            return Ok(Judged::LeftOut);
        }
        match self.value.as_mut().filter(|_| !content.is_tombstone()) {
            Some(judge) => judge.judge(part(content.value(), VALUE_ID_HEADER), &self.lookups),
            None => Ok(Judged::Passed),
        }
    }

    #[cold]
    fn note_stop(&self, walk: &mut Walk, index: u32, stop: Stop) {
        let accepts = self.rules.only_counts || self.lookups.broker.schemas().config().accepts_unjudged;
        let (result, refusal) = match stop {
            Stop::Misfit(reason) if self.rules.only_counts => {
                walk.counted.get_or_insert(reason);
                (CheckResult::Counted, None)
            }
            Stop::Misfit(reason) => (CheckResult::Refused, Some(PublishError::Schema { reason })),
            Stop::Needs(name) => match self.lookups.failure(&name) {
                Some(_) if accepts => (CheckResult::Unjudged, None),
                Some(reason) => (CheckResult::Unavailable, Some(PublishError::SchemaUnknown { reason: reason.into() })),
                None => return walk.needs.extend((walk.needs.len() < NAMES_MAX).then_some(name)),
            },
        };
        walk.counts[result as usize] += 1;
        let named = refusal.filter(|_| walk.refused.len() < REFUSALS_MAX);
        walk.refused.extend(named.map(|refusal| RefusedMessage { index, refusal }));
    }

    fn count(&self, walk: &mut Walk) {
        if self.is_rehearsal && walk.refused.is_empty() {
            return;
        }
        let totals = &self.rules.counts;
        for (total, count) in totals.results.iter().zip(walk.counts).filter(|(_, count)| *count > 0) {
            total.fetch_add(count, Ordering::Relaxed);
        }
        let Some(reason) = walk.counted.take() else { return };
        let mut logged_at = totals.logged_at.lock();
        if logged_at.is_none_or(|at| at.elapsed() >= LOG_PAUSE) {
            *logged_at = Some(Instant::now());
            tracing::warn!(stream = %self.rules.stream, "a message is stored although it does not fit: {reason}");
        }
    }
}

impl Walk {
    /// One refusal refuses the whole request.
    fn is_final(&self) -> bool {
        self.needs.is_empty() || !self.refused.is_empty()
    }

    fn verdict(self, request: &Publish) -> Result<Checked<()>, PublishError> {
        match self.refused.into_iter().next() {
            None => Ok(Checked(())),
            Some(first @ RefusedMessage { refusal: PublishError::Schema { .. }, .. }) if request.rest.is_some() => {
                Err(PublishError::Schema { reason: first.to_string() })
            }
            Some(first) => Err(first.refusal),
        }
    }
}
