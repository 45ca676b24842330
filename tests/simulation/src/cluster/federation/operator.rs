//! The operator's commands.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_metadata_raft::{Command, CreateStream, ReplicaCount};
use liftbridge_proto::v1::change_link_request::Change;
use liftbridge_proto::v1::{ChangeLinkRequest, FailoverTerms, TakeoverTerms, failover_terms};
use liftbridge_types::{SettingOverrides, StreamName, Subject};

use super::plan::{Cleaning, Failover, Kind};
use super::{Federation, SETUP_TIMEOUT, STREAM, application};
use crate::cluster::settings::removing_tombstones;

const MESSAGES_KEPT: u64 = 15;

impl Federation {
    pub(super) fn propose(&mut self, site: usize, command: Command) {
        self.serve(site, |client| client.propose(0, command));
    }

    pub(super) fn create_stream(&mut self, site: usize) {
        let cleaning = self.plan.cleaning;
        let stream = CreateStream {
            name: StreamName::new(STREAM).expect("a legal name"),
            subject: Subject::new(STREAM).expect("a legal subject"),
            group: None,
            partitions: self.plan.partitions,
            // Elections can be forced only while most servers are up.
            replicas: if self.plan.loses_commits { ReplicaCount::UpTo(2) } else { ReplicaCount::EveryBroker },
            overrides: SettingOverrides {
                min_isr: self.plan.loses_commits.then_some(1),
                compact_enabled: Some(cleaning == Cleaning::Compaction),
                retention_max_messages: Some(if cleaning == Cleaning::ShortRetention { MESSAGES_KEPT } else { 0 }),
                topic_configs: self.plan.removes_tombstones().then(removing_tombstones).unwrap_or_default(),
                ..SettingOverrides::default()
            },
            at: self.sites[site].servers[&1].wall(self.now),
        };
        self.propose(site, Command::CreateStream(stream));
    }

    pub(super) fn command(&mut self, site: usize, name: &str, change: Change) {
        let told = format!("site {site}: {change:.60?}");
        let reports = Arc::clone(&self.reports);
        let request = ChangeLinkRequest { name: name.to_owned(), is_trial: false, change: Some(change) };
        self.serve(site, |client| async move {
            let outcome = client.links.change(request).await.map(|answer| answer.lines);
            reports.lock().done_count += u64::from(outcome.is_ok());
            reports.lock().lines.push(format!("{told}: {outcome:?}"));
        });
    }

    /// Repeats a command until it succeeds.
    pub(super) fn retry_command(&mut self, site: usize, name: &str, change: &Change) -> Result<(), String> {
        let before = self.reports.lock().done_count;
        let end = self.now + SETUP_TIMEOUT;
        while self.reports.lock().done_count == before {
            (self.now < end).then_some(()).ok_or_else(|| format!("site {site} refuses {change:?}"))?;
            self.command(site, name, change.clone());
            self.pass(Duration::from_millis(500))?;
        }
        Ok(())
    }

    pub(super) fn fail_over(&mut self, site: usize) -> String {
        let failover = self.plan.failover();
        if failover == Failover::Never || self.sites[site].is_writer() {
            return "no failover".to_owned();
        }
        if failover == Failover::Switches || self.dice.percent(50) {
            let within = [300, 5000, 120_000][self.dice.index(3)];
            // Without force, a group that has committed in the mirror has the switch refused.
            let is_forced = self.dice.percent(80);
            let kind = Some(failover_terms::Kind::SwitchWithinMs(within));
            self.command(site, STREAM, Change::Failover(FailoverTerms { kind, is_forced, ..FailoverTerms::default() }));
            return format!("site {site} switches");
        }
        if failover == Failover::Takeovers && !self.knows_all_takeovers(site) {
            return "no takeover".to_owned();
        }
        self.take_over(site)
    }

    pub(super) fn take_over(&mut self, site: usize) -> String {
        self.count("takeovers");
        self.taken_over_at = self.now;
        self.command(site, STREAM, Change::Takeover(TakeoverTerms::default()));
        format!("site {site} takes over")
    }

    /// Whether all earlier changes of the writer are over, and this cluster has copied their gaps.
    fn knows_all_takeovers(&self, site: usize) -> bool {
        let own = &self.sites[site];
        let mut others = self.sites.iter().filter(|other| other.index != site);
        let is_over =
            others.all(|it| it.stored().handover.is_none() && it.stored().generation <= own.stored().generation);
        let has_gaps = self.ledger.gap_ends.iter().all(|(id, end)| self.ledger.history(own, STREAM, *id).end >= *end);
        // A command may still be on its way.
        is_over && has_gaps && self.now > self.taken_over_at + Duration::from_secs(8)
    }

    /// Does what the last status advises.
    pub(super) fn apply_remedies(&mut self) -> String {
        let status = std::mem::take(&mut self.reports.lock().status);
        for (site, row) in status.iter().flat_map(|(site, rows)| rows.iter().map(move |row| (*site, row))) {
            if application::STREAMS.contains(&row.stream.as_str()) {
                continue;
            }
            let change = match (row.state.as_str(), self.plan.kind) {
                ("missed" | "two-writers", _) | ("parted" | "recreated", Kind::Merge(_)) => Change::Accept(true),
                ("parted" | "recreated", _) => Change::Reset(true),
                ("clock", _) => {
                    self.count("stops for a clock");
                    continue;
                }
                _ => continue,
            };
            self.count(match row.state.as_str() {
                "missed" => "gaps accepted",
                "two-writers" => "rivals shown",
                _ => "partings",
            });
            self.command(site, STREAM, change);
        }
        self.poll_status();
        "the operator looks".to_owned()
    }
}
