//! Changes the registry. Any server decides on its own copy, and appends the records only at the end of that copy. If
//! another server was faster, it reads on and decides again.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::{Authorized, Owner};
use liftbridge_boxed::boxed;
use liftbridge_commitlog::kafka_offset;
use liftbridge_metadata_raft::SUBJECT_SETTINGS_LEVEL;
use liftbridge_partition::{Classified, Publish, PublishError, PublishReply};
use liftbridge_schemas::{Change, Code, Decision, Outcome, Record, RegistryError};
use liftbridge_types::internal_streams::SCHEMAS;
use liftbridge_types::{AckPolicy, Offset};
use tokio::time::{Instant, sleep, timeout_at};

use super::following::RETRY_PAUSE;
use crate::broker::SchemaCalls;
use crate::schema_state::{AppliedRecords, MEMORY};

/// How long a change may go without progress.
const TIMEOUT: Duration = Duration::from_secs(10);

/// A change of the registry.
#[derive(Clone, Debug)]
pub struct ChangeSchemas {
    /// What the client asks for.
    pub change: Change,
    /// See [`SchemasConfig::only_managers_register`](crate::SchemasConfig::only_managers_register).
    pub only_managers_register: bool,
}

/// A decision, and the end of the copy that it was made on.
struct Plan {
    decision: Decision,
    end: Offset,
}

impl SchemaCalls<'_> {
    /// Makes a change. Every server knows it once this returns.
    ///
    /// # Errors
    /// When it is refused. After [`Code::Late`] it may have been made.
    #[boxed]
    pub async fn change(self, request: Authorized<ChangeSchemas>) -> Result<Outcome, RegistryError> {
        let (owner, ChangeSchemas { change, .. }) = request.into_parts();
        let change = Arc::new(change);
        let mut deadline = Instant::now() + TIMEOUT;

        // Each serializer registers its schema when it starts. That mostly changes nothing, and need not wait for a
        // turn.
        let mut plan = self.plan(&change, None, owner.as_ref()).await?;
        if plan.decision.records.is_empty() {
            return Ok(plan.decision.outcome);
        }

        if change.has_newer_settings() {
            self.broker.check_level(SUBJECT_SETTINGS_LEVEL).map_err(|error| Code::BadLevel.because(error))?;
        }
        // This comes before the turn, which the change that skips the ids needs.
        self.wait_until_writable(&change, deadline).await?;
        let mut turn = self.node.schemas.writing.claim(owner.as_ref());
        timeout_at(deadline, turn.resize(1)).await.map_err(|_| late(&turn.refuse().to_string()))?;

        let mut deleted = Vec::new();
        // The outcome of the last append, if that has failed and may have been stored all the same.
        let mut in_doubt = None;
        let mut failure = "`__schemas` does not answer".to_owned();
        while Instant::now() < deadline {
            // Other users wait for the turn, so this job must not wait behind the other jobs of its user.
            plan = match (self.plan(&change, Some(plan), None).await, in_doubt.take()) {
                (Ok(plan), _) => plan,
                (Err(error), Some(_)) if error.code == Code::Unavailable => return Err(late(&error.text)),
                // The try with the unknown outcome has deleted it.
                (Err(error), Some(outcome @ Outcome::Deleted(_))) if error.code.status() == 404 => return Ok(outcome),
                (Err(error), _) => return Err(error),
            };
            let Decision { records, outcome, has_more } = &plan.decision;
            self.check_room(&change, records, owner.as_ref())?;
            match timeout_at(deadline, self.append(records, plan.end, owner.as_ref())).await {
                Ok(Ok(())) if *has_more => {
                    if let Outcome::Deleted(versions) = outcome {
                        deleted.extend_from_slice(versions);
                    }
                    deadline = Instant::now() + TIMEOUT;
                }
                Ok(Ok(())) => {
                    // Then this server's checks follow the change at once.
                    let _ = self.catch_up().await;
                    return Ok(with_deleted(outcome.clone(), deleted));
                }
                Ok(Err(error)) => {
                    in_doubt = error.class().may_be_stored.then(|| with_deleted(outcome.clone(), deleted.clone()));
                    failure = error.to_string();
                    if !matches!(error, PublishError::IncorrectOffset { .. }) {
                        sleep(RETRY_PAUSE).await;
                    }
                }
                Err(_) => {}
            }
        }
        Err(late(&failure))
    }

    /// Refuses a change of a mirror, and waits for a takeover to skip the ids that the old source may have given out.
    /// In both cases two clusters could otherwise give one id to different schemas.
    async fn wait_until_writable(self, change: &Change, deadline: Instant) -> Result<(), RegistryError> {
        if self.broker.agreed(SCHEMAS.name).is_some_and(|stream| stream.overrides.topic_configs.has_inflow()) {
            return Err(Code::Mirrored.because("the registry mirrors that of another cluster: change it there"));
        }
        while !matches!(change, Change::SkipIds) && self.node.has_to_skip_schema_ids() {
            if Instant::now() >= deadline {
                return Err(Code::Unavailable.because("the takeover of the registry has not ended: see `links status`"));
            }
            sleep(RETRY_PAUSE).await;
        }
        Ok(())
    }

    /// Decides on the present state, unless `before` was decided on it.
    async fn plan(
        self,
        change: &Arc<Change>,
        before: Option<Plan>,
        owner: Option<&Owner>,
    ) -> Result<Plan, RegistryError> {
        self.catch_up().await?;
        let registry;
        let end;
        {
            let followed = self.node.schemas.copy.followed.lock();
            registry = Arc::clone(&followed.registry);
            end = followed.end;
        }

        if let Some(before) = before.filter(|before| before.end == end) {
            return Ok(before);
        }
        let change = Arc::clone(change);
        self.compute(owner, move || Ok(Plan { decision: registry.decide(&change)?, end })).await
    }

    /// Refuses records that exceed the memory for schemas, or the client's share. Deleting must always work, because it
    /// is the way to free memory.
    fn check_room(self, change: &Change, records: &[Record], owner: Option<&Owner>) -> Result<(), RegistryError> {
        let followed = self.node.schemas.copy.followed.lock();
        let growth = followed.growth_by(records);
        let share = followed.holdings.share(owner, self.config().bytes_max);
        let fits = if owner.is_some() { share.allows(growth) } else { share.used + growth <= share.size };
        if growth == 0 || fits || matches!(change, Change::Delete { .. }) {
            return Ok(());
        }
        drop(followed);
        self.node.shared_tables.refused(&MEMORY, owner);
        Err(Code::Full.because(format_args!("{} is full, or this client's share: {}", MEMORY.name, MEMORY.remedy)))
    }

    /// Stores the records as one atomic batch at the offset `at`, and waits until they are committed.
    async fn append(self, records: &[Record], at: Offset, owner: Option<&Owner>) -> Result<(), PublishError> {
        let mut messages = records.iter().map(|record| AppliedRecords::message_of(record.clone(), owner));
        let Some(first) = messages.next() else { return Ok(()) };
        self.make_stream().await.map_err(|_| PublishError::StreamNotFound { stream: SCHEMAS.name.to_owned() })?;
        let request = Publish {
            rest: (messages.len() > 0).then(|| messages.collect()),
            // Without this, two servers that decide at the same time could give one id to different schemas.
            expected_offset: kafka_offset(at),
            is_from_server: true,
            ..Publish::new(SCHEMAS.name.into(), 0, first, AckPolicy::All)
        };
        let (reply, outcome) = PublishReply::one();
        self.broker.publishing().publish(Authorized::internal(request), reply).await;
        outcome.await.unwrap_or(Err(PublishError::Closed)).map(drop)
    }
}

/// Adds the versions that earlier parts of a change have deleted.
fn with_deleted(outcome: Outcome, mut earlier: Vec<u32>) -> Outcome {
    let Outcome::Deleted(versions) = outcome else { return outcome };
    earlier.extend(versions);
    earlier.sort_unstable();
    Outcome::Deleted(earlier)
}

fn late(why: &str) -> RegistryError {
    Code::Late.because(format_args!("the change was not confirmed in time: {why}. Repeat it"))
}
