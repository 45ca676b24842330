//! The part of a check about data: states and lag, the problems of a failover's plan, and the schema registry.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::FutureExt;
use liftbridge_broker::{LinkError, LinkRefusal};
use liftbridge_gate::stream_of;
use liftbridge_proto::v1::failover_terms::Kind;
use liftbridge_proto::v1::{FailoverTerms, LinkFact, LinkedStreamStatus, SourceDescription, TakeoverTerms};
use liftbridge_types::internal_streams::SCHEMAS;

use super::LinkCheck;
use super::findings::{Finding, Verdict};
use crate::Links;
use crate::facts::{FactKind, fact};
use crate::failover::plan::{Effect, Plan, Problem, registry_not_mirrored};
use crate::registry_kind::RegistryKind;
use crate::reset::SINCE_OF_RESET;
use crate::state::{RowKind, State};
use crate::stored::needs_source_registry;

/// The default of `links switch --within`.
const SWITCH_WITHIN_MS: u64 = 120_000;

impl Links {
    /// Whether one of these streams may need the schemas in this cluster's `__schemas`.
    pub(crate) async fn uses_own_registry(&self, streams: &BTreeSet<String>) -> bool {
        if RegistryKind::of(&self.local().schema_registry()) != RegistryKind::Own {
            return false;
        }
        // Any stream may use a subject that is named after a record.
        let subjects = self.local().subjects().await.unwrap_or_default();
        subjects.all.iter().any(|subject| stream_of(subject) == subject) || self.local().uses_schemas(streams).await
    }
}

impl LinkCheck<'_> {
    /// Streams that were taken over are left out: they are here already.
    pub(super) fn state_findings(&self) -> Vec<Finding> {
        let rows =
            self.rows.iter().filter(|row| row.link == self.link.name && RowKind::of(row) != Some(RowKind::Source));
        rows.filter_map(|row| finding_of_row(row, self.terms.lag_max)).collect()
    }

    /// A former source gets its mirrors without a pattern, and so would not copy the streams that are created later.
    pub(super) fn pattern_finding(&self) -> Option<Finding> {
        let has_mirrors = self.streams.iter().any(|it| it.stored.mirrored.is_some() && it.name() != SCHEMAS.name);
        let mut of_operator = self.link.stored.mirrors.iter().filter(|it| it.since != SINCE_OF_RESET);
        if !has_mirrors || of_operator.any(|it| it.pattern != SCHEMAS.name) {
            return None;
        }
        let link = &self.link.name;
        let text = format!("new streams of the source get no mirror here: run `links mirror {link} PATTERN`");
        Some(Finding::public(fact(FactKind::NoPattern, text), Verdict::READY))
    }

    /// The plan of a switch has the problems of a takeover too, and those that only the source knows.
    pub(super) async fn plan_findings(&self) -> Vec<Finding> {
        if self.streams.iter().all(|stream| stream.stored.mirrored.is_none()) {
            return Vec::new();
        }
        let mut findings = Vec::new();
        let mut plan = self.plan(Kind::SwitchWithinMs(SWITCH_WITHIN_MS)).await;
        if let Err(error) = &plan {
            let text = format!("a switch cannot be planned, see `links status`: {error}");
            findings.push(Finding::public(fact(FactKind::SwitchNotPlanned, text), Verdict::NO_SWITCH));
            plan = self.plan(Kind::Takeover(TakeoverTerms::default())).await;
        }
        match plan {
            Ok(plan) => {
                findings.extend(plan.problems.into_iter().filter_map(finding_of_problem));
                findings.extend(plan.awaited_queues.into_iter().map(finding_of_awaited_queue));
            }
            Err(error) => findings.push(Finding::unchecked("the copied positions", error)),
        }
        findings
    }

    async fn plan(&self, kind: Kind) -> Result<Plan, LinkError> {
        let terms = FailoverTerms { kind: Some(kind), link: self.link.name.clone(), ..FailoverTerms::default() };
        self.in_time(self.links.plan_failover("*", &terms).boxed()).await
    }

    /// Whether the ids in the copied messages would mean the same schemas here.
    pub(super) fn registry_finding(&self, source: &SourceDescription) -> Option<Finding> {
        let Some(uses_schemas) = source.uses_schemas else {
            let cause = "the source's release does not tell them: upgrade it";
            return Some(Finding::unchecked("the link back, dead letter streams, outputs and schemas", cause));
        };
        let is_outside = RegistryKind::of(&source.schema_registry) == RegistryKind::Outside;
        if is_outside && source.schema_registry != self.links.local().schema_registry() {
            let text = "the source uses an outside registry that this cluster does not: compare `schemas.registry`";
            return Some(Finding::public(fact(FactKind::OtherRegistry, text), Verdict::READY));
        }
        if self.links.shares_registry_with(source) {
            return if uses_schemas { self.finding_of_mirrored_registry() } else { None };
        }
        let mut sources = self.streams.iter().flat_map(|stream| stream.sources_in(&self.link.stored.cluster_id));
        let needs_registry = sources.any(needs_source_registry);
        if uses_schemas {
            let verdict = if needs_registry { Verdict::NOT_READY } else { Verdict::READY };
            return Some(Finding::public(registry_not_mirrored(&self.link.name), verdict));
        }

        // Only its messages could tell whether a stream without a check or a subject of its own uses the registry.
        let link = &self.link.name;
        let text =
            format!("the source has a registry of its own. If the streams use it, run `links mirror {link} __schemas`");
        let is_unshared = needs_registry && self.links.has_other_registry(source);
        is_unshared.then(|| Finding::public(fact(FactKind::OtherRegistry, text), Verdict::READY))
    }

    /// However young a missing schema is, no message with it could be decoded. A switch waits for it.
    fn finding_of_mirrored_registry(&self) -> Option<Finding> {
        let row =
            self.rows.iter().find(|row| row.stream == SCHEMAS.name && RowKind::of(row) == Some(RowKind::Mirror))?;
        if row.lag_messages == 0 && State::from_name(&row.state) == State::Copying {
            return None;
        }
        let text = "the mirror of the registry may lack schemas: see `__schemas` in `links status`";
        let count = if row.lag_messages > 0 { Some(row.lag_messages) } else { None };
        let behind = LinkFact { state: row.state.clone(), count, ..fact(FactKind::RegistryBehind, text) };
        Some(Finding::public(behind, Verdict::NO_TAKEOVER))
    }
}

fn finding_of_row(row: &LinkedStreamStatus, lag_max: Duration) -> Option<Finding> {
    let name = if row.stream.is_empty() { "the link".to_owned() } else { format!("`{}`", row.stream) };
    let lag = Duration::from_millis(row.lag_ms);
    let found = if State::from_name(&row.state) > State::Copying {
        fact(FactKind::NotCopying, format_args!("{name} is `{}`: {}", row.state, row.detail))
    } else if lag > lag_max {
        let text = format!(
            "{name} is {} behind, and {} is allowed: see its rate and open transactions in `links status`",
            humantime::format_duration(lag),
            humantime::format_duration(lag_max)
        );
        let count = if row.is_lag_partial && row.lag_messages == 0 { None } else { Some(row.lag_messages) };
        LinkFact { lag_ms: Some(row.lag_ms), count, ..fact(FactKind::Lag, text) }
    } else {
        return None;
    };
    let found = LinkFact { stream: row.stream.clone(), state: row.state.clone(), ..found };
    Some(Finding::public(found, Verdict::NOT_READY))
}

/// A switch copies the queue before it finishes. After a takeover, its workers would find none.
fn finding_of_awaited_queue(group: String) -> Finding {
    let text = format!("`{group}` has no copy here yet: check again in 10 seconds");
    Finding::new(LinkFact { group, ..fact(FactKind::QueueNotCopied, text) }, Verdict::NO_TAKEOVER)
}

fn finding_of_problem(Problem { fact, effect }: Problem) -> Option<Finding> {
    let verdict = match (FactKind::of(&fact), effect) {
        // Other parts of the check have told that.
        (Some(FactKind::NotCopying | FactKind::GroupsHidden | FactKind::RegistryNotMirrored), _) => return None,
        (Some(FactKind::PositionsUnknown), _) => Verdict::UNKNOWN,
        (Some(FactKind::FarBehind), _) => Verdict::NO_SWITCH,
        // After a switch, those letters can still be read in the former source. With a lost source they are gone.
        (Some(FactKind::DeadLettersNotMirrored), Effect::Warns) => Verdict::NO_TAKEOVER,
        // Members keep a position from being copied. And what a switch refuses to leave behind, a takeover does leave.
        (Some(FactKind::GroupHasMembers), _) | (_, Effect::NeedsForce | Effect::Refuses(LinkRefusal::SourceGone)) => {
            Verdict::NOT_READY
        }
        (_, Effect::Refuses(_)) => Verdict::NO_SWITCH,
        (_, Effect::Warns) => Verdict::READY,
    };
    // The others may name groups, and streams that only the source has.
    let is_public = matches!(effect, Effect::Refuses(_));
    Some(if is_public { Finding::public(fact, verdict) } else { Finding::new(fact, verdict) })
}
