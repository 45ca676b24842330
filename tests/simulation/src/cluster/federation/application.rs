//! An application that moves between sites 0 and 1 as a whole: a transactional job that copies its input to its
//! output, and a queue with its dead letter stream. It runs beside the linked stream, in the worlds with failovers.

mod rules;
mod workers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use liftbridge_metadata_raft::{Command, CreateStream, ReplicaCount};
use liftbridge_proto::v1::change_link_request::Change;
use liftbridge_proto::v1::failover_terms::Kind;
use liftbridge_proto::v1::{FailoverTerms, LinkPattern, TakeoverTerms};
use liftbridge_types::{Offset, SettingOverrides, StreamName, Subject};
use parking_lot::Mutex;

use self::workers::Pace;
use super::plan::Failover;
use super::site::Site;
use super::wide_area::Route;
use super::{Federation, name_of};

const INPUT: &str = "app-input";
const OUTPUT: &str = "app-output";
const JOBS: &str = "app-jobs";
const LETTERS: &str = "app-letters";
/// Each has one partition.
pub(super) const STREAMS: [&str; 4] = [INPUT, OUTPUT, JOBS, LETTERS];
const PATTERN: &str = "app-*";
const QUEUE: &str = "app-queue";
/// The transactional name of the copy job, and its cursor.
const COPIER: &str = "copier";
const SITES: [usize; 2] = [0, 1];
const RUSH_EVENTS: usize = 80;

#[derive(Debug, Default)]
pub(super) struct Application {
    is_running: bool,
    /// The site in which all streams were last writable.
    home: usize,
    /// The site that was told to take the application over. It stays there, so that site never has strays.
    heir: Option<usize>,
    /// Inputs and jobs are numbered together. A result has the number of its input.
    message_count: u64,
    switch_count: u64,
    /// The jobs whose acks were confirmed while no switch was under way.
    done_jobs: BTreeSet<u64>,
    /// Each run of the copy job holds a clone, until it ends or its server does.
    copy_runs: Arc<()>,
    told: Arc<Mutex<Told>>,
}

/// What the clients of the application have done, and were told.
#[derive(Debug, Default)]
struct Told {
    /// The acknowledged inputs and jobs, by stream.
    published: BTreeMap<&'static str, BTreeSet<u64>>,
    commit_count: u64,
    /// The jobs for which a worker has sent an ack, whatever came of it.
    finished_jobs: BTreeSet<u64>,
    /// Since the last beat, by site.
    confirmed_jobs: BTreeMap<usize, Vec<u64>>,
    /// Jobs that were among the done ones when a worker asked, and that it got.
    repeated_jobs: Vec<u64>,
    /// The last input that a copied position has passed. Since the last beat, by site.
    copied_positions: BTreeMap<usize, Offset>,
}

impl Application {
    pub(super) fn counts(&self) -> [(&'static str, u64); 4] {
        [
            ("application switches", self.switch_count),
            ("application takeovers", u64::from(self.heir.is_some())),
            ("application commits", self.told.lock().commit_count),
            ("application jobs done", self.done_jobs.len() as u64),
        ]
    }
}

impl Site {
    fn writable_streams(&self) -> Vec<&'static str> {
        STREAMS.into_iter().filter(|name| self.is_writer_of(name)).collect()
    }

    fn has_handover(&self) -> bool {
        STREAMS.iter().any(|name| self.stored_of(name).handover.is_some())
    }

    fn has_queue(&self) -> bool {
        self.state.as_ref().is_some_and(|state| state.queues().get(QUEUE).is_some())
    }
}

impl Federation {
    pub(super) fn found_application(&mut self) -> Result<(), String> {
        if self.plan.failover() == Failover::Never {
            return Ok(());
        }
        for name in STREAMS {
            let stream = CreateStream {
                name: StreamName::new(name).expect("a legal name"),
                subject: Subject::new(name).expect("a legal subject"),
                group: None,
                partitions: 1,
                replicas: ReplicaCount::EveryBroker,
                overrides: SettingOverrides {
                    compact_enabled: Some(false),
                    retention_max_messages: Some(0),
                    ..SettingOverrides::default()
                },
                at: self.sites[0].servers[&1].wall(self.now),
            };
            self.propose(0, Command::CreateStream(stream));
            self.until("a stream of the application is created", |world| world.sites[0].is_writer_of(name))?;
        }
        self.until("the queue is created", |world| {
            let exists = world.sites[0].has_queue();
            if !exists {
                world.serve(0, workers::create_queue);
            }
            exists
        })?;

        let pattern = LinkPattern { pattern: PATTERN.to_owned(), ..LinkPattern::default() };
        self.retry_command(1, &name_of(0), &Change::Mirror(pattern))?;
        self.until("the application is copied", |world| {
            world.sites[1].has_queue() && STREAMS.iter().all(|name| world.sites[1].stream_named(name).is_some())
        })?;
        self.application.is_running = true;
        Ok(())
    }

    pub(super) fn step_application(&mut self) -> Result<(), String> {
        if !self.application.is_running {
            return Ok(());
        }
        if self.dice.percent(2) {
            return self.rush();
        }
        self.act_in_application();
        Ok(())
    }

    /// Some busy seconds on a good network. Among the usual faults, few switches end while clients are at work.
    fn rush(&mut self) -> Result<(), String> {
        self.start_all();
        let mut routes = [Route { delay_max_ms: self.dice.below(100), ..Route::default() }; 2];
        self.swap_routes(&mut routes);
        for _ in 0..RUSH_EVENTS {
            self.act_in_application();
            let pause = Duration::from_millis(1 + self.dice.below(200));
            self.pass(pause)?;
        }
        self.swap_routes(&mut routes);
        Ok(())
    }

    fn swap_routes(&self, routes: &mut [Route; 2]) {
        for site in SITES {
            self.area.change(site, 1 - site, |route| std::mem::swap(route, &mut routes[site]));
        }
    }

    fn act_in_application(&mut self) {
        if let Some(told) = self.application_event() {
            self.trace.tell(format!("{:?} application: {told}", self.now));
        }
    }

    /// Clients try both sites, so they also meet each one while its role changes.
    fn application_event(&mut self) -> Option<String> {
        self.poll_copied_positions();
        let away = 1 - self.application.home;
        let site = if self.dice.percent(75) { self.application.home } else { away };
        match self.dice.below(100) {
            0..15 => self.publish_to(site, INPUT),
            15..30 => self.publish_to(site, JOBS),
            30..42 => self.copy_inputs(site, Pace::Erratic),
            42 => self.hold_output_back(site),
            43..65 => self.work_on_jobs(site, Pace::Erratic),
            65..68 => self.move_application(away),
            _ => None,
        }
    }

    fn move_application(&mut self, site: usize) -> Option<String> {
        if self.application.heir.is_some() {
            return self.finish_takeover();
        }
        if self.plan.failover() >= Failover::Takeovers && self.dice.percent(6) {
            self.application.heir = Some(site);
            return self.finish_takeover();
        }
        let within_ms = [300, 5000, 120_000][self.dice.index(3)];
        self.fail_application_over(site, Kind::SwitchWithinMs(within_ms));
        Some(format!("site {site} switches within {within_ms} ms"))
    }

    /// A crash can cut the command short, so the operator repeats it.
    fn finish_takeover(&mut self) -> Option<String> {
        let heir = self.application.heir.filter(|heir| self.sites[*heir].writable_streams() != STREAMS)?;
        self.fail_application_over(heir, Kind::Takeover(TakeoverTerms::default()));
        Some(format!("site {heir} takes over"))
    }

    fn fail_application_over(&mut self, site: usize, kind: Kind) {
        self.command(site, PATTERN, Change::Failover(FailoverTerms { kind: Some(kind), ..FailoverTerms::default() }));
    }

    /// After the last step, the workers do what is left. No switch is repeated: each has to end by itself.
    pub(super) fn drain_application(&mut self) {
        if self.application.is_running {
            self.finish_takeover();
            self.poll_copied_positions();
            self.copy_inputs(self.application.home, Pace::Steady);
            self.work_on_jobs(self.application.home, Pace::Steady);
        }
    }
}
