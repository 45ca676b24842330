//! Checks messages against the schemas of their stream, on the server that has their client.
//!
//! A partition gets only what is [`Checked`], so no listener can miss the check. It comes before any other receiver.

mod verdicts;

use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::Owner;
use liftbridge_boxed::boxed;
use liftbridge_partition::{Publish, PublishError, RefusedMessage};
use liftbridge_schemas::{Encoder, EncoderChoice, PartRule, ValidateError, Validator};
use liftbridge_types::Message;
use tokio::time::Instant;

use super::lookups::{Freshness, Lookups, TIMEOUT};
use super::progress::{CheckProgress, PassBudget};
use super::rights;
use crate::broker::{Broker, SchemaCalls};
use crate::requests::StreamOutline;
use crate::streams::{LocalStream, SchemaRules};

/// More bytes are checked in the compute pool.
const INLINE_BYTES_MAX: usize = 64 * 1024;

/// A compressed batch can be larger than it seems. After this many bytes its check leaves the runtime's thread, too.
const INLINE_UNPACKED_BYTES_MAX: usize = 4 * INLINE_BYTES_MAX;

/// The most bytes that one job checks without a look at the clock.
const JOB_BYTES_MAX: usize = 4 * 1024 * 1024;

/// How long the jobs of one request may take together, and how much longer for each of its bytes.
const TIME_MAX: Duration = Duration::from_secs(10);
const TIME_PER_BYTE: Duration = Duration::from_micros(2);
const TOO_COSTLY: &str = "the checks of this request take more than the limit of 10 s, and 2 s for each MB: \
    send fewer messages at a time, or simplify the schema";

/// One job counts for at most this long, so that a pause of the machine refuses no message.
const COUNTED_JOB_TIME_MAX: Duration = Duration::from_secs(2);

/// Messages that their stream takes, as far as schemas go.
#[derive(Debug)]
pub struct Checked<T>(T);

impl<T> Checked<T> {
    /// For a stream without checks, and for what a server writes itself: its own records, and copies of logs.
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
pub(crate) enum NotPassed {
    Refused(PublishError),
    /// Its check has to wait: see [`SchemaChecker::check`].
    MustWait,
}

/// Checks some messages in a row for one stream. It keeps the answers of the registry, so it should not live long.
#[derive(Debug)]
pub struct SchemaChecker {
    rules: Arc<SchemaRules>,
    value: Option<Validator>,
    key: Option<Validator>,
    lookups: Lookups,
    /// Why all messages of this client fail, whatever they contain.
    denial: Option<String>,
    /// Whether the messages are checked again when they are published. Then only refusals are counted.
    is_dry_run: bool,
    logs_refusals: bool,
    /// Whether a check has been too costly for its pass. From then on, all checks run in time slices.
    is_costly: bool,
    /// How long its jobs have taken, and how long they may take.
    time_used: Duration,
    time_max: Duration,
}

impl SchemaCalls<'_> {
    /// Lets a listener find bad messages before it publishes any. `None` if the stream has no checks.
    pub fn dry_run_checker(self, stream: &StreamOutline, client: &Owner) -> Option<SchemaChecker> {
        let checker = SchemaChecker::of(self.broker, &*self.node.replicas.streams.get_by_id(stream.id)?, Some(client))?;
        Some(SchemaChecker { is_dry_run: true, ..checker })
    }
}

impl SchemaChecker {
    /// `None` if the stream has no checks.
    #[inline]
    pub(crate) fn of(broker: &Broker, stream: &LocalStream, client: Option<&Owner>) -> Option<Self> {
        let rules = stream.schemas.as_ref()?;
        // A stream that only counts mismatches loses no message by an answer that is a moment old.
        let freshness = if rules.only_counts { Freshness::Recent } else { Freshness::ThisRequest };
        let lookups = Lookups::new(broker, client, freshness);
        Some(Self {
            denial: rights::denial(broker, rules, client),
            ..Self::with(rules, lookups, Validator::cheap_only)
        })
    }

    /// The same for messages that came by a NATS subject. The log names refusals, which a publisher may not hear.
    pub(crate) fn by_subject(broker: &Broker, stream: &LocalStream, client: Option<&Owner>) -> Option<Self> {
        let mut checker = Self::of(broker, stream, client)?;
        checker.lookups.usable = rights::usable_by_subject(broker, &checker.rules, client);
        checker.logs_refusals = true;
        Some(checker)
    }

    fn with(rules: &Arc<SchemaRules>, lookups: Lookups, validator: fn(Arc<PartRule>) -> Validator) -> Self {
        let [value, key] = [&rules.value, &rules.key].map(|rule| rule.clone().map(validator));
        Self {
            rules: Arc::clone(rules),
            value,
            key,
            lookups,
            denial: None,
            is_dry_run: false,
            logs_refusals: false,
            is_costly: false,
            time_used: Duration::ZERO,
            time_max: TIME_MAX,
        }
    }

    /// For messages that cannot wait long: sets `is_stalled` while the registry is slow. They do not wait for the next
    /// turn at an outside registry, so one wrong publisher does not hold up the others.
    pub(crate) fn report_stalls_to(&mut self, is_stalled: &tokio::sync::watch::Sender<bool>) {
        self.lookups.is_stalled = Some(is_stalled.clone());
        if self.lookups.broker.schemas().is_outside() {
            self.lookups.freshness = Freshness::Recent;
        }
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
    /// registry is asked for a later version unless that was done within `age_max`. See also [`Self::lookup_failure`].
    ///
    /// # Errors
    /// When the registry has no such schema, or does not answer.
    #[boxed]
    pub async fn encoder(
        &mut self,
        choice: &EncoderChoice,
        age_max: Duration,
    ) -> Result<Option<Encoder>, PublishError> {
        let Some(rule) = self.rules.value.clone() else { return Ok(None) };
        let deadline = Instant::now() + TIMEOUT;
        if choice.version.is_none() {
            self.lookups.refresh(choice.name(&rule), age_max, deadline).await;
        }

        loop {
            let made =
                self.check_right().and_then(|()| Encoder::new(&rule, choice, &self.lookups.for_publisher(Some(&rule))));
            let refusal = match made {
                Ok(encoder) => return Ok(Some(encoder.keeping_mismatches(self.rules.only_counts))),
                Err(ValidateError::Mismatch(reason)) => PublishError::Schema { reason },
                Err(ValidateError::NeedsLookup(name)) if let Some(reason) = self.lookups.failure(&name) => {
                    PublishError::SchemaUnknown { reason: reason.to_owned() }
                }
                Err(ValidateError::NeedsLookup(name)) => {
                    self.lookups.look_up([name].into(), deadline).await;
                    continue;
                }
            };
            return if self.rules.only_counts && *choice == EncoderChoice::default() { Ok(None) } else { Err(refusal) };
        }
    }

    /// Runs a job in the compute pool, and counts its time for the request.
    pub async fn compute<T: Send + 'static>(&mut self, job: impl FnOnce() -> T + Send + 'static) -> T {
        let timed = move || {
            let began = Instant::now();
            (job(), began.elapsed())
        };
        let (result, time) = self.lookups.broker.compute().run(self.lookups.owner.as_ref(), timed).await;
        self.time_used += time.min(COUNTED_JOB_TIME_MAX);
        result
    }

    /// Gives the request the time for so many further bytes.
    ///
    /// # Errors
    /// When its jobs have used that time already.
    pub fn allow_time_for(&mut self, bytes: usize) -> Result<(), &'static str> {
        self.time_max += TIME_PER_BYTE * u32::try_from(bytes).unwrap_or(u32::MAX);
        if self.time_used > self.time_max { Err(TOO_COSTLY) } else { Ok(()) }
    }

    /// The error of a failed lookup, after which the encoder may be outdated. A row that does not fit may then be
    /// right. So it must get this error, after which clients try again.
    pub fn lookup_failure(&self) -> Option<PublishError> {
        self.lookups.any_failure().map(|reason| PublishError::SchemaUnknown { reason: reason.to_owned() })
    }

    /// Checks a message that is published later.
    ///
    /// # Errors
    /// What its publish would get.
    #[boxed]
    pub async fn dry_run(&mut self, message: &Message) -> Result<(), PublishError> {
        let message = message.clone();
        let bytes = message.payload_bytes();
        let deadline = Instant::now() + TIMEOUT;
        let ((), progress) = self
            .run(bytes, deadline, move |checker, progress| checker.check_message(progress, 0, (&message).into()))
            .await;
        progress.refused.into_iter().next().map_or(Ok(()), |first| Err(first.refusal))
    }

    /// Checks a message that was a request of its own in another cluster.
    ///
    /// # Errors
    /// What its publish would get here.
    #[boxed]
    pub async fn check_copy(&mut self, message: &Message) -> Result<(), PublishError> {
        self.time_max = self.time_used + TIME_MAX;
        self.dry_run(message).await
    }

    /// Checks a request, unless that would have to wait.
    #[inline]
    pub(crate) fn check_now(checker: Option<&mut Self>, request: &Publish) -> Result<Checked<()>, NotPassed> {
        let Some(checker) = checker else { return Ok(Checked(())) };
        if checker.is_slow(request.payload_bytes()) {
            return Err(NotPassed::MustWait);
        }
        let mut progress = CheckProgress::default();
        checker.check_messages(&mut progress, request);
        if !progress.is_final() || progress.stopped_at.is_some() {
            return Err(NotPassed::MustWait);
        }
        checker.count(&mut progress);
        progress.verdict(request).map_err(NotPassed::Refused)
    }

    /// Checks a request. Waits for the registry, at most until `deadline`.
    pub(crate) async fn check(
        checker: Option<&mut Self>,
        request: Publish,
        deadline: Option<Instant>,
    ) -> Result<Checked<Publish>, PublishError> {
        let Some(checker) = checker else { return Ok(Checked(request)) };
        match Self::check_now(Some(checker), &request) {
            Ok(passed) => Ok(passed.for_request(request)),
            Err(NotPassed::Refused(refusal)) => Err(refusal),
            Err(NotPassed::MustWait) => checker.check_with_waiting(request, deadline).await,
        }
    }

    /// Checks a request that needs a schema from the registry, or a thread of the compute pool.
    #[boxed]
    async fn check_with_waiting(
        &mut self,
        request: Publish,
        deadline: Option<Instant>,
    ) -> Result<Checked<Publish>, PublishError> {
        let copy = request.clone();
        let deadline = deadline.unwrap_or_else(|| Instant::now() + TIMEOUT);
        // The earlier messages of this checker were requests of their own.
        self.time_max = self.time_used + TIME_MAX;
        let running = self
            .run(request.payload_bytes(), deadline, move |checker, progress| checker.check_messages(progress, &copy));
        let ((), progress) = running.await;
        Ok(progress.verdict(&request)?.for_request(request))
    }

    /// Checks a batch of so many bytes. `read` shows each of its messages to [`Self::check_message`].
    pub(crate) async fn check_batch<T: Send + 'static, E: Send + 'static>(
        mut self,
        bytes: usize,
        read: impl Fn(&mut Self, &mut CheckProgress) -> Result<T, E> + Send + 'static,
        refusal: impl FnOnce(Vec<RefusedMessage>) -> E,
    ) -> Result<Checked<T>, E> {
        let read = move |checker: &mut Self, progress: &mut CheckProgress| {
            let batch = read(checker, progress);
            if batch.is_err() {
                // The fault of the batch itself is the answer, so its messages are neither counted nor looked up.
                *progress = CheckProgress::default();
            }
            batch
        };
        let (batch, progress) = self.run(bytes, Instant::now() + TIMEOUT, read).await;
        if progress.refused.is_empty() { batch.map(Checked) } else { Err(refusal(progress.refused)) }
    }

    fn reads_all(&self) -> bool {
        [&self.rules.value, &self.rules.key].into_iter().flatten().any(|rule| rule.reads_all())
    }

    /// Whether the check of so many bytes would hold up the runtime's thread, and belongs in the compute pool.
    fn is_slow(&self, bytes: usize) -> bool {
        bytes > INLINE_BYTES_MAX && self.reads_all() || self.is_costly
    }

    /// How much one job in the compute pool may check.
    fn job_budget(&self) -> PassBudget {
        if self.is_costly { PassBudget::Time(None) } else { PassBudget::Bytes(JOB_BYTES_MAX) }
    }

    /// Repeats `read` until it has reached the last message, and lacks no schema.
    async fn run<T: Send + 'static>(
        &mut self,
        bytes: usize,
        mut deadline: Instant,
        mut read: impl FnMut(&mut Self, &mut CheckProgress) -> T + Send + 'static,
    ) -> (T, CheckProgress) {
        let mut progress = CheckProgress::default();
        let mut has_time = self.allow_time_for(bytes).is_ok();
        loop {
            let result;
            if self.is_slow(bytes) {
                progress.begin_pass(if has_time { self.job_budget() } else { PassBudget::Bytes(0) });

                // A job cannot borrow this checker, so it gets a copy.
                let validator = if self.is_costly { Validator::new } else { Validator::cheap_only };
                let mut job_checker =
                    Self { denial: self.denial.clone(), ..Self::with(&self.rules, self.lookups.clone(), validator) };
                let began = Instant::now();
                (result, read, progress) =
                    self.compute(move || (read(&mut job_checker, &mut progress), read, progress)).await;
                // The deadline is only for the registry.
                deadline += began.elapsed();
            } else {
                progress.begin_pass(if self.reads_all() {
                    PassBudget::Bytes(INLINE_UNPACKED_BYTES_MAX)
                } else {
                    PassBudget::All
                });
                result = read(self, &mut progress);
            }
            has_time = self.time_used <= self.time_max;
            match progress.stopped_at {
                Some(_) if has_time => {
                    self.is_costly = true;
                    continue;
                }
                Some(index) => self.note_error(&mut progress, index, ValidateError::Mismatch(TOO_COSTLY.to_owned())),
                None => {}
            }
            if progress.is_final() {
                self.count(&mut progress);
                return (result, progress);
            }
            self.lookups.look_up(std::mem::take(&mut progress).needs, deadline).await;
        }
    }
}

impl CheckProgress {
    /// The first refusal. In an atomic batch, a mismatch also names the position of its message.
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
