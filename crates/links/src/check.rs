//! Whether a failover would work now. `links check` and the metric get the same findings, and nothing is changed.

mod clients;
mod findings;
mod streams;

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join, join_all};
use liftbridge_boxed::boxed;
use liftbridge_broker::{FailoverReadiness, LinkError};
use liftbridge_gate::Caller;
use liftbridge_proto::v1::{CheckLinksRequest, CheckLinksResponse, CheckedLink, LinkReadiness, LinkedStreamStatus};
use tokio::time::{Instant, sleep, timeout_at};

use self::findings::{Finding, Verdict};
use crate::Links;
use crate::access::Asker;
use crate::stored::{Link, Stream};

const LAG_MAX_DEFAULT: Duration = Duration::from_secs(30);
/// A silent source has to become a finding before the command line gives up, which is after 10 seconds.
const CHECK_TIMEOUT: Duration = Duration::from_secs(8);
/// How often the metric is refreshed while the metadata here changes, and while it does not.
const REFRESH_INTERVAL_MIN: Duration = Duration::from_secs(5);
const REFRESH_INTERVAL_MAX: Duration = Duration::from_secs(30);

#[derive(Clone, Copy)]
struct Terms {
    lag_max: Duration,
    asker: Asker,
}

/// The check of one link.
struct LinkCheck<'a> {
    links: &'a Links,
    link: &'a Link,
    /// Its mirrors and merges.
    streams: Vec<Stream>,
    /// The status of all links.
    rows: &'a [LinkedStreamStatus],
    terms: Terms,
    deadline: Instant,
}

/// What the check of one link has found.
struct Report {
    link: String,
    verdict: Verdict,
    findings: Vec<Finding>,
}

impl Links {
    /// Checks one link, or all. The verdicts are the same for each caller, but it gets only the findings that it may
    /// see.
    ///
    /// # Errors
    /// When there is no such link.
    #[boxed]
    pub async fn check(&self, caller: &Caller, request: CheckLinksRequest) -> Result<CheckLinksResponse, LinkError> {
        self.check_ready()?;
        let links = if request.link.is_empty() { self.links() } else { vec![self.link(&request.link)?] };
        let lag_max = request.max_lag_ms.map_or(LAG_MAX_DEFAULT, Duration::from_millis);
        let reports = self.reports(&links, Terms { lag_max, asker: Asker::Operator }).await;

        let is_ready = reports.iter().any(|report| report.verdict == Verdict::READY)
            && reports.iter().all(|report| [Verdict::READY, Verdict::UNUSED].contains(&report.verdict));
        let links = reports.into_iter().map(|Report { link, verdict, findings }| CheckedLink {
            switch: verdict.switch.into(),
            takeover: verdict.takeover.into(),
            findings: findings::shown_to(caller, &link, findings),
            link,
        });
        Ok(CheckLinksResponse { links: links.collect(), is_ready })
    }

    /// Refreshes the metric for as long as it runs, whenever this server is the controller.
    pub(crate) async fn watch_readiness(self: Arc<Self>) {
        let mut checked_version = None;
        let mut checked_at = Instant::now();
        loop {
            sleep(REFRESH_INTERVAL_MIN).await;
            if !self.local().is_controller() {
                self.readiness.lock().clear();
                checked_version = None;
                continue;
            }
            let version = Some(self.local().version());
            if version != checked_version || checked_at.elapsed() >= REFRESH_INTERVAL_MAX {
                let readiness = self.readiness_of_mirrors().await;
                *self.readiness.lock() = readiness;
                checked_version = version;
                checked_at = Instant::now();
            }
        }
    }

    async fn readiness_of_mirrors(&self) -> Vec<FailoverReadiness> {
        let mut links = self.links();
        links.retain(|link| self.streams_copied_by(link).iter().any(|stream| stream.stored.mirrored.is_some()));
        let as_gauge = |readiness| match readiness {
            LinkReadiness::Ready => Some(true),
            LinkReadiness::NotReady => Some(false),
            LinkReadiness::Unknown | LinkReadiness::Unused => None,
        };
        let reports = self.reports(&links, Terms { lag_max: LAG_MAX_DEFAULT, asker: Asker::Metric }).await;
        Vec::from_iter(reports.into_iter().map(|Report { link, verdict, .. }| FailoverReadiness {
            link,
            can_switch: as_gauge(verdict.switch),
            can_take_over: as_gauge(verdict.takeover),
        }))
    }

    /// The links are checked side by side, so one silent source holds up no other.
    async fn reports(&self, links: &[Link], terms: Terms) -> Vec<Report> {
        if links.is_empty() {
            return Vec::new();
        }
        let deadline = Instant::now() + CHECK_TIMEOUT;
        let rows = self.status().await;
        let mut checks: Vec<BoxFuture<'_, Report>> = Vec::new();
        for link in links {
            let streams = self.streams_copied_by(link);
            checks.push(LinkCheck { links: self, link, streams, rows: &rows, terms, deadline }.run().boxed());
        }
        join_all(checks).await
    }
}

impl LinkCheck<'_> {
    async fn run(self) -> Report {
        let link = self.link.name.clone();
        let mut findings = self.state_findings();
        if self.streams.is_empty() && findings.iter().all(|finding| finding.fact.stream.is_empty()) {
            return Report { link, verdict: Verdict::UNUSED, findings: Vec::new() };
        }
        let (of_plan, of_source) = join(self.plan_findings().boxed(), self.source_findings().boxed()).await;
        findings.extend(of_plan);
        findings.extend(of_source);
        findings.extend(self.pattern_finding());
        findings.extend(self.queue_owner_findings().await);
        Report { link, verdict: Verdict::worst_of(&findings), findings }
    }

    /// What only the source can tell about the clients of the streams.
    async fn source_findings(&self) -> Vec<Finding> {
        let survey = match self.in_time(self.links.survey_source(self.link, &self.streams).boxed()).await {
            Ok(survey) => survey,
            Err(error) => return vec![Finding::unchecked("groups, schemas, rules, users and quotas", error)],
        };
        let mut findings = Vec::from_iter(self.registry_finding(&survey.description));
        match self.in_time(self.access_findings(&survey).boxed()).await {
            Ok(found) => findings.extend(found),
            Err(error) => findings.push(Finding::unchecked("rules, users and quotas", error)),
        }
        findings
    }

    async fn in_time<T>(&self, step: BoxFuture<'_, Result<T, LinkError>>) -> Result<T, LinkError> {
        timeout_at(self.deadline, step).await.map_err(|_| LinkError::unavailable("there was no answer in time"))?
    }
}
