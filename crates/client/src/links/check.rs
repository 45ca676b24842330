//! Whether a failover would work now.

use std::time::Duration;

use liftbridge_proto::v1;
use liftbridge_types::LinkFact;

use super::{Links, fact_from_wire};
use crate::cluster::LinksClient;
use crate::error::CallError;

/// What [`Links::check`] has found.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LinksCheck {
    /// Whether a link copies streams, and all that do are ready for both kinds of failover.
    pub is_ready: bool,
    /// The links, by name.
    pub links: Vec<CheckedLink>,
}

/// Whether the clients of one link's streams could move to this cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CheckedLink {
    /// The name of the link.
    pub link: String,
    /// By a planned switch.
    pub switch: LinkReadiness,
    /// By a takeover.
    pub takeover: LinkReadiness,
    /// What is missing, the worst first.
    pub findings: Vec<LinkFinding>,
}

/// Something that is missing. If both kinds of failover are ready in spite of it, it is a warning.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LinkFinding {
    /// What it is. The text says what mends it.
    pub fact: LinkFact,
    /// What it means for a switch.
    pub switch: LinkReadiness,
    /// What it means for a takeover.
    pub takeover: LinkReadiness,
}

/// Whether one kind of failover would work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LinkReadiness {
    /// Nothing is missing.
    Ready,
    /// It would be refused, or the clients would miss something afterwards.
    NotReady,
    /// A part could not be checked.
    Unknown,
    /// The link copies no stream now, like the link back in a source.
    Unused,
}

impl LinkReadiness {
    /// Its name in the output of `links check`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::NotReady => "not-ready",
            Self::Unknown => "unknown",
            Self::Unused => "unused",
        }
    }

    fn from_wire(wire: v1::LinkReadiness) -> Self {
        match wire {
            v1::LinkReadiness::Ready => Self::Ready,
            v1::LinkReadiness::NotReady => Self::NotReady,
            v1::LinkReadiness::Unknown => Self::Unknown,
            v1::LinkReadiness::Unused => Self::Unused,
        }
    }
}

impl Links {
    /// Finds out whether a failover of one link, or of each, would work now. It changes nothing. A link is not ready
    /// with a lag above `max_lag`, which is 30 seconds by default.
    ///
    /// # Errors
    /// When there is no such link, or the server is too old. A source that does not answer is a finding.
    pub async fn check(&self, link: Option<&str>, max_lag: Option<Duration>) -> Result<LinksCheck, CallError> {
        let request = v1::CheckLinksRequest {
            link: link.unwrap_or_default().to_owned(),
            max_lag_ms: max_lag.map(|lag| u64::try_from(lag.as_millis()).unwrap_or(u64::MAX)),
        };
        let call = |mut it: LinksClient, request| async move { it.check_links(request).await };
        let (answer, _) = self.0.router().call_any(request, call).await?;
        Ok(LinksCheck { is_ready: answer.is_ready, links: answer.links.into_iter().map(link_from_wire).collect() })
    }
}

fn link_from_wire(wire: v1::CheckedLink) -> CheckedLink {
    CheckedLink {
        switch: LinkReadiness::from_wire(wire.switch()),
        takeover: LinkReadiness::from_wire(wire.takeover()),
        link: wire.link,
        findings: wire.findings.into_iter().map(finding_from_wire).collect(),
    }
}

fn finding_from_wire(wire: v1::LinkFinding) -> LinkFinding {
    LinkFinding {
        switch: LinkReadiness::from_wire(wire.switch()),
        takeover: LinkReadiness::from_wire(wire.takeover()),
        fact: fact_from_wire(wire.fact.unwrap_or_default()),
    }
}
