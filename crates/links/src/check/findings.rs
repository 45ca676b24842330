//! The findings of a check: what they mean for a failover, and which of them a caller gets.

use std::cmp::{Reverse, max_by_key};
use std::collections::BTreeMap;
use std::fmt::Display;

use liftbridge_auth::{Action, Resource};
use liftbridge_gate::{Caller, Need};
use liftbridge_proto::v1::LinkReadiness::{NotReady, Ready, Unknown, Unused};
use liftbridge_proto::v1::{LinkFact, LinkFinding, LinkReadiness};

use crate::facts::{FactKind, fact};

/// The most findings of one kind that a link shows.
const FINDINGS_OF_KIND_MAX: usize = 50;

/// Whether each kind of failover would work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Verdict {
    pub(super) switch: LinkReadiness,
    pub(super) takeover: LinkReadiness,
}

impl Verdict {
    /// In a finding, this makes it a warning.
    pub(super) const READY: Self = Self { switch: Ready, takeover: Ready };
    pub(super) const NOT_READY: Self = Self { switch: NotReady, takeover: NotReady };
    pub(super) const NO_SWITCH: Self = Self { switch: NotReady, takeover: Ready };
    pub(super) const NO_TAKEOVER: Self = Self { switch: Ready, takeover: NotReady };
    pub(super) const UNKNOWN: Self = Self { switch: Unknown, takeover: Unknown };
    pub(super) const UNUSED: Self = Self { switch: Unused, takeover: Unused };

    pub(super) fn worst_of(findings: &[Finding]) -> Self {
        let mut worst = Self::READY;
        for Finding { verdict, .. } in findings {
            worst.switch = max_by_key(worst.switch, verdict.switch, |it| badness(*it));
            worst.takeover = max_by_key(worst.takeover, verdict.takeover, |it| badness(*it));
        }
        worst
    }
}

fn badness(readiness: LinkReadiness) -> u8 {
    match readiness {
        Ready | Unused => 0,
        Unknown => 1,
        NotReady => 3,
    }
}

/// Who may read a finding.
#[derive(Clone, Copy, Debug)]
enum Audience {
    /// The callers that see its stream. They can read as much in `links status`.
    Status,
    /// The callers with `ManageAccess`, as for `links rules`. Its text may have any name of either cluster.
    AccessManagers,
}

#[derive(Debug)]
pub(super) struct Finding {
    pub(super) fact: LinkFact,
    verdict: Verdict,
    audience: Audience,
}

impl Finding {
    pub(super) fn new(fact: LinkFact, verdict: Verdict) -> Self {
        Self { fact, verdict, audience: Audience::AccessManagers }
    }

    /// A finding whose text names no user, no group, and no stream but that of the fact.
    pub(super) fn public(fact: LinkFact, verdict: Verdict) -> Self {
        Self { fact, verdict, audience: Audience::Status }
    }

    pub(super) fn unchecked(parts: &str, cause: impl Display) -> Self {
        Self::new(fact(FactKind::Unknown, format!("{parts} are unknown: {cause}")), Verdict::UNKNOWN)
    }

    /// One finding that stands for several, so that the shown ones still explain the verdict.
    fn summary(kind: FactKind, findings: &[Self], why: &str) -> Option<Self> {
        if findings.is_empty() {
            return None;
        }
        let count = findings.len() as u64;
        let summary = LinkFact { count: Some(count), ..fact(kind, format!("{count} more: {why}")) };
        Some(Self::public(summary, Verdict::worst_of(findings)))
    }
}

/// The findings for an answer, the worst first.
pub(super) fn shown_to(caller: &Caller, link: &str, mut findings: Vec<Finding>) -> Vec<LinkFinding> {
    findings.sort_by_key(|Finding { verdict, .. }| Reverse(badness(verdict.switch) + badness(verdict.takeover)));
    let manages_access = caller.may(Need::on_cluster(Action::ManageAccess));
    let mut shown = Vec::new();
    let mut hidden = Vec::new();
    let mut surplus = Vec::new();
    let mut counts = BTreeMap::<String, usize>::new();
    for finding in findings {
        let stream = &finding.fact.stream;
        let is_visible = match finding.audience {
            Audience::Status => manages_access || stream.is_empty() || caller.sees(Resource::stream(stream)),
            Audience::AccessManagers => manages_access,
        };
        let count = counts.entry(finding.fact.kind.clone()).or_default();
        if !is_visible {
            hidden.push(finding);
        } else if *count == FINDINGS_OF_KIND_MAX {
            surplus.push(finding);
        } else {
            *count += 1;
            shown.push(finding);
        }
    }
    shown.extend(Finding::summary(FactKind::More, &surplus, "they are of the same kinds"));
    shown.extend(Finding::summary(
        FactKind::Hidden,
        &hidden,
        "run the check as a user with `ManageAccess` to see them",
    ));
    Vec::from_iter(shown.into_iter().map(|Finding { fact, verdict, .. }| LinkFinding {
        fact: Some(LinkFact { link: link.to_owned(), ..fact }),
        switch: verdict.switch.into(),
        takeover: verdict.takeover.into(),
    }))
}
