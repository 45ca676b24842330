//! The rules of the application. Each message about a broken one begins with its number in
//! `docs/internals/simulation.md`.

use super::{INPUT, JOBS, LETTERS, OUTPUT, SITES, STREAMS};
use crate::cluster::federation::Federation;
use crate::cluster::federation::history::History;

impl Federation {
    pub(super) fn log_of(&self, site: usize, stream: &str) -> &History {
        self.ledger.history(&self.sites[site], stream, 0)
    }

    /// The rules that hold at each moment.
    pub(in crate::cluster::federation) fn check_application(&mut self) -> Result<(), String> {
        if !self.application.is_running {
            return Ok(());
        }
        self.check_position_behind_output()?;
        if let Some(heir) = self.application.heir {
            if self.sites[heir].writable_streams() == STREAMS {
                self.application.home = heir;
            }
            return Ok(());
        }

        let writable = SITES.map(|site| self.sites[site].writable_streams());
        if writable.iter().all(|streams| !streams.is_empty()) {
            return Err(format!("10: both sites have writable streams of the application: {writable:?}"));
        }
        let away = 1 - self.application.home;
        if writable[away] == STREAMS {
            self.application.home = away;
            self.application.switch_count += 1;
        }
        for site in SITES {
            let output = self.log_of(site, OUTPUT);
            if output.numbers.len() < output.messages.len() {
                let results = Vec::from_iter(output.messages.values().map(|result| result.number));
                return Err(format!("11: site {site} has two results of one input: {results:?}"));
            }
        }

        let mut told = self.application.told.lock();
        for (site, jobs) in std::mem::take(&mut told.confirmed_jobs) {
            if self.sites[site].is_writer_of(JOBS) && !self.sites[1 - site].has_handover() {
                self.application.done_jobs.extend(jobs);
            }
        }
        match told.repeated_jobs.first() {
            Some(job) => Err(format!("14: job {job} was acknowledged before a switch began, and has run again")),
            None => Ok(()),
        }
    }

    fn check_position_behind_output(&mut self) -> Result<(), String> {
        let positions = std::mem::take(&mut self.application.told.lock().copied_positions);
        for (site, position) in positions {
            self.count("application positions copied");
            // A former source also has strays, which the job in the new one never gets.
            let is_stray =
                |number| self.application.heir.is_some_and(|it| !self.log_of(it, INPUT).numbers.contains(number));
            let results = &self.log_of(site, OUTPUT).numbers;
            for (_, input) in self.log_of(site, INPUT).messages.range(..=position) {
                if !results.contains(&input.number) && !is_stray(&input.number) {
                    return Err(format!(
                        "12: site {site} has the copied position {position}, and no result of {input:?}"
                    ));
                }
            }
        }
        Ok(())
    }

    /// The rules that hold once the workers have nothing more to do.
    pub(in crate::cluster::federation) fn check_application_end(&self) -> Result<(), String> {
        if !self.application.is_running {
            return Ok(());
        }
        let home = self.application.heir.unwrap_or(self.application.home);
        let writable = SITES.map(|site| self.sites[site].writable_streams());
        let is_moving = SITES.iter().any(|site| self.sites[*site].has_handover());
        if is_moving || writable[home] != STREAMS || !writable[1 - home].is_empty() {
            return Err(format!("10: the application does not settle in one site. Writable are {writable:?}"));
        }

        let told = self.application.told.lock();
        let has_only_switched = self.application.heir.is_none();
        for (stream, acked) in &told.published {
            if has_only_switched && let Some(lost) = acked.difference(&self.log_of(home, stream).numbers).next() {
                return Err(format!("4: site {home} lacks message {lost} of `{stream}`, which was acknowledged"));
            }
        }
        if let Some(input) = self.log_of(home, INPUT).numbers.difference(&self.log_of(home, OUTPUT).numbers).next() {
            return Err(format!("11: input {input} has no result in site {home}"));
        }
        for job in self.log_of(home, JOBS).numbers.difference(&told.finished_jobs) {
            let has_letter = |site| self.log_of(site, LETTERS).numbers.contains(job);
            // After a takeover, the letter may be a stray.
            let is_dead = has_letter(home) || !has_only_switched && has_letter(1 - home);
            if !is_dead {
                return Err(format!("13: job {job} was never finished, and site {home} has no dead letter of it"));
            }
        }
        Ok(())
    }
}
