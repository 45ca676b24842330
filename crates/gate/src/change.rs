//! Lets a change pass, and records it with its outcome before the client gets the answer.

use std::fmt::Display;
use std::time::Duration;

use liftbridge_audit::{Class, Event};
use liftbridge_auth::{Action, Authorized, Kind, Limit, Resource, Source};

use crate::caller::Caller;
use crate::needs::{Change, Need, NeedsRights, shortened};
use crate::refusal::Refusal;

/// How long the quota `changes` may delay a change before it refuses it.
const DELAY_MAX: Duration = Duration::from_secs(1);

/// The audit record of a change that is under way. If it is dropped, the client has left or its deadline has passed.
/// The change may still happen, so the record says `unknown`.
pub(crate) struct ChangeRecord<'a> {
    caller: &'a Caller,
    call: &'static str,
    on: (Kind, String),
    pub(crate) before: String,
    pub(crate) after: String,
    outcome: &'static str,
    reason: String,
}

impl Caller {
    /// Lets a change pass, carries it out, and records it. The inner result is that of `carry_out`.
    ///
    /// # Errors
    /// When the client lacks a right or is over its quota, or the audit log refuses changes.
    pub async fn change<T: Change, R, E: Display, F: Future<Output = Result<R, E>>>(
        &self,
        request: T,
        carry_out: impl FnOnce(Authorized<T>) -> F,
    ) -> Result<Result<R, E>, Refusal> {
        let need = request.need();
        self.admit_change(&request)?;
        if matches!(need.resource.kind, Kind::Stream | Kind::Group)
            && !self.wait_for_turn(Limit::Changes, 1, Some(DELAY_MAX)).await?.is_zero()
        {
            self.confirm(&request)?;
        }
        let mut record = self.begin_record(request.call(), need.resource);
        (record.before, record.after) = (self.settings_before(need), request.details());
        let warning = request.attaches().and_then(|new| self.gate().sharing_warning(&new));
        let outcome = carry_out(Authorized::by_gate(request, self.owner())).await;
        if let Some(warning) = warning.filter(|_| outcome.is_ok()) {
            tracing::warn!("{warning}");
        }
        record.finish(outcome.as_ref().err().map(ToString::to_string)).await;
        Ok(outcome)
    }

    /// Records a request that has passed as data, and may have been an operator's change. It is never delayed or
    /// refused for that, so beyond the quota `changes` it gets no record.
    pub fn record_as_change(&self, request: &impl Change) {
        let mut changes = self.meter(Limit::Changes);
        if changes.settle().is_none() {
            changes.owe(1);
            let mut record = self.begin_record(request.call(), request.need().resource);
            record.after = request.details();
            record.succeed();
        }
    }

    /// The local socket stays usable without an audit log, because a repair may need it.
    pub(crate) fn admit_change(&self, request: &impl NeedsRights) -> Result<(), Refusal> {
        // The record of the change stands for this decision, so it is not counted as `data`.
        self.decide(&self.permissions(), request)?.count_denial();
        if self.identity().source == Source::Local { Ok(()) } else { self.gate().check_audit() }
    }

    pub(crate) fn begin_record(&self, call: &'static str, on: Resource<'_>) -> ChangeRecord<'_> {
        let (on, (before, after, reason)) = ((on.kind, shortened(on.name).to_owned()), Default::default());
        ChangeRecord { caller: self, call, on, before, after, outcome: "unknown", reason }
    }

    /// The own settings of a stream that is about to be altered.
    fn settings_before(&self, need: Need<'_>) -> String {
        let broker = self.gate().broker().ok().filter(|_| need.action == Action::AlterStream);
        let settings =
            broker.and_then(|broker| broker.admin().stream_settings(&Authorized::internal(()), need.resource.name));
        let own = settings.into_iter().flatten().filter(|it| it.is_own);
        own.map(|it| format!("{}={}", it.definition.name, it.value)).collect::<Vec<_>>().join(" ")
    }
}

impl ChangeRecord<'_> {
    /// Records that the change was made.
    pub(crate) fn succeed(mut self) {
        self.outcome = "ok";
    }

    /// Records the outcome, and waits until the record is durable.
    pub(crate) async fn finish(mut self, failure: Option<String>) {
        (self.outcome, self.reason) = failure.map_or(("ok", String::new()), |reason| ("failed", reason));
        let audit = self.caller.gate().audit().filter(|audit| audit.records(Class::Change));
        drop(self);
        if let Some(audit) = audit {
            audit.synced().await;
        }
    }
}

impl Drop for ChangeRecord<'_> {
    fn drop(&mut self) {
        let [before, after, reason] =
            [&self.before, &self.after, &self.reason].map(|it| Some(it.as_str()).filter(|it| !it.is_empty()));
        let (actor, on) = (Some(&self.caller.0.actor), Some(Resource { kind: self.on.0, name: &self.on.1 }));
        let event =
            Event { actor, on, before, after, reason, outcome: self.outcome, ..Event::new(Class::Change, self.call) };
        self.caller.gate().record(&event);
    }
}
