//! After the last step all is repaired, and the operator does what the status advises. Then the clusters have to
//! agree, and their traffic has to end.

use std::time::Duration;

use liftbridge_proto::v1::change_link_request::Change;

use super::plan::{Failover, Kind};
use super::wide_area::Route;
use super::{Federation, STREAM};

const RECOVERY_TIMEOUT: Duration = Duration::from_mins(6);
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The operator gives the links this long to do their own work.
const OPERATOR_DELAY: Duration = Duration::from_secs(30);
/// How long all has to stay as it is. Open transactions end within this time.
const QUIET_PERIOD: Duration = Duration::from_secs(12);

impl Federation {
    pub(super) fn recover(&mut self) -> Result<(), String> {
        self.pairs().into_iter().for_each(|(from, to)| self.area.change(from, to, |route| *route = Route::default()));
        if self.plan.has_wrong_clock {
            let right = self.sites[0].servers[&1].clock_off;
            self.sites
                .iter_mut()
                .flat_map(|site| site.servers.values_mut())
                .for_each(|server| server.clock_off = right);
        }
        let end = self.now + RECOVERY_TIMEOUT;
        let mut quiet_since = self.now;
        let mut helped_at = self.now;
        while self.now < quiet_since + QUIET_PERIOD {
            let sent_bytes = self.area.batch_bytes();
            self.start_all();
            self.poll_status();
            self.drain_application();
            self.pass(CHECK_INTERVAL)?;
            let is_silent = (sent_bytes == self.area.batch_bytes())
                .then_some(())
                .ok_or_else(|| "8: the traffic does not end".to_owned());
            let Err(amiss) = is_silent.and_then(|()| self.check_end()) else { continue };
            if self.now > end {
                return Err(amiss);
            }
            quiet_since = self.now;
            if self.now > helped_at + OPERATOR_DELAY {
                helped_at = self.now;
                self.intervene();
            }
        }
        Ok(())
    }

    fn intervene(&mut self) {
        self.apply_remedies();
        if self.plan.loses_commits {
            // A mirror that is ahead of another mirror waits until that one has passed it.
            (0..40).for_each(|_| drop(self.publish(false)));
            self.force_elections(0);
            self.sites[0].stream().is_none().then(|| self.create_stream(0));
        }
        if self.plan.failover() < Failover::Takeovers {
            return;
        }
        let writers = self.sites.iter().filter(|site| site.is_writer());
        let mut writers = Vec::from_iter(writers.map(|site| (site.stored().generation, site.index)));
        writers.sort_unstable();
        if writers.pop().is_none() && self.sites.iter().all(|site| site.stored().handover.is_none()) {
            self.count("takeovers without a writer");
            self.take_over(0);
        }
        // Two that rejoin at once could choose each other.
        writers.into_iter().take(1).for_each(|(_, site)| self.command(site, STREAM, Change::Rejoin(true)));
    }

    pub(super) fn are_all_copying(&mut self) -> bool {
        self.poll_status();
        self.check_states().is_ok()
    }

    fn check_states(&self) -> Result<(), String> {
        let status = &self.reports.lock().status;
        for site in &self.sites {
            let rows = Vec::from_iter(status.get(&site.index).into_iter().flatten().filter(|row| row.stream == STREAM));
            let wanted = match self.plan.kind {
                Kind::Mirror(_) => usize::from(!site.is_writer()),
                Kind::Merge(_) => self.sites.len() - 1,
            };
            let copying = rows.iter().filter(|row| row.state == "copying" && row.lag_messages == 0).count();
            if copying != wanted || rows.iter().any(|row| !["copying", "writable"].contains(&row.state.as_str())) {
                return Err(format!("site {} does not copy", site.index));
            }
        }
        Ok(())
    }

    fn check_end(&mut self) -> Result<(), String> {
        self.check_states()?;
        if self.plan.loses_commits {
            self.ledger.forget_logs();
            (0..self.sites.len()).try_for_each(|site| self.observe(site))?;
        }
        match self.plan.kind {
            Kind::Mirror(_) => self.check_mirrors().and_then(|()| self.check_application_end()),
            Kind::Merge(rule) => self.check_merges(rule),
        }
    }
}
