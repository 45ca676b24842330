//! Two or three clusters with links between all of them. They mirror or merge one stream, while the network between
//! them is late, slow and cut, servers crash, and an operator moves the writer. `docs/internals/simulation.md` has the
//! rules.

mod application;
mod clients;
mod deleted_keys;
mod faults;
mod healing;
mod history;
mod merge_rules;
mod mirror_rules;
mod operator;
mod plan;
mod site;
mod wide_area;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_dice::Dice;
use liftbridge_metadata_raft::ClusterState;
use liftbridge_proto::v1::change_link_request::Change;
use liftbridge_proto::v1::{LinkAddress, LinkPattern};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use self::application::Application;
use self::clients::{Published, Reports};
use self::history::Ledger;
use self::plan::{Kind, Plan};
use self::site::Site;
use self::wide_area::{Payload, WideArea, address};
use super::process::Client;
use super::replica::Replica;
use super::run::Simulated;
use crate::summary::Summary;
use crate::trace::Trace;

/// The stream that is linked, and the one for its losers.
const STREAM: &str = "orders";
const CONFLICTS: &str = "orders.conflicts";
/// How long a step may take that nothing disturbs.
const SETUP_TIMEOUT: Duration = Duration::from_mins(1);

/// The world of one seed.
pub(super) struct Federation {
    dice: Dice,
    plan: Plan,
    now: Duration,
    sites: Vec<Site>,
    area: Arc<WideArea>,
    /// Message `n` is at `n`.
    published: Vec<Published>,
    /// How many keys were set that may be deleted.
    key_count: u64,
    reports: Arc<Mutex<Reports>>,
    ledger: Ledger,
    application: Application,
    taken_over_at: Duration,
    /// Open transactions. Each goes on at its time, when its sender is dropped.
    pauses: Vec<(Duration, oneshot::Sender<()>)>,
    trace: Trace,
    counts: BTreeMap<&'static str, u64>,
}

fn name_of(site: usize) -> String {
    format!("site-{site}")
}

impl Simulated for Federation {
    fn new(seed: u64) -> Self {
        let mut dice = Dice::new(seed);
        let plan = Plan::roll(seed, &mut dice);
        let area = WideArea::new(dice.number());
        let sites = (0..plan.sites).map(|index| Site::new(index, &plan, &area, &mut dice)).collect();
        Self {
            dice,
            plan,
            now: Default::default(),
            sites,
            area,
            published: Default::default(),
            key_count: 0,
            reports: Default::default(),
            ledger: Default::default(),
            application: Application::default(),
            taken_over_at: Default::default(),
            pauses: Default::default(),
            trace: Default::default(),
            counts: Default::default(),
        }
    }

    fn found(&mut self) -> Result<(), String> {
        self.trace.tell(format!("{:?}", self.plan));
        self.start_all();
        self.until("the clusters start", |world| world.sites.iter().all(Site::is_fully_up))?;
        for (site, other) in self.pairs() {
            let servers = self.sites[other].servers.keys().map(|server| address(other, *server)).collect();
            self.retry_command(site, &name_of(other), &Change::Add(LinkAddress { servers, ..LinkAddress::default() }))?;
        }
        self.create_stream(0);
        self.until("the stream is created", |world| world.sites[0].stream().is_some())?;
        let pattern =
            LinkPattern { pattern: STREAM.to_owned(), stops_at_gap: self.plan.stops_at_gap, ..LinkPattern::default() };
        match self.plan.kind {
            Kind::Mirror(_) => (1..self.plan.sites).try_for_each(|site| {
                let source = name_of(self.dice.index(site));
                self.retry_command(site, &source, &Change::Mirror(pattern.clone()))
            })?,
            Kind::Merge(rule) => self.pairs().into_iter().rev().try_for_each(|(site, other)| {
                self.retry_command(
                    site,
                    &name_of(other),
                    &Change::Merge(LinkPattern { conflicts: rule.to_owned(), ..pattern.clone() }),
                )
            })?,
        }
        // What a source loses before the first contact is not missed.
        self.until("the links copy", Self::are_all_copying)?;
        self.found_application()
    }

    fn step(&mut self, step: u64) -> Result<(), String> {
        let pause = Duration::from_millis(1 + self.dice.below(60));
        self.pass(pause)?;
        let told = self.random_event()?;
        self.trace.tell(format!("{step} {:?} {told}", self.now));
        self.step_application()
    }

    fn heal(&mut self) -> Result<(), String> {
        self.recover().map_err(|broken| format!("{broken}\n{}", self.shown()))
    }

    fn trace(&self) -> &Trace {
        &self.trace
    }

    fn summary(&self) -> Summary {
        let counts = self
            .counts
            .iter()
            .map(|(name, count)| (*name, *count))
            .chain([("clusters that removed tombstones", self.removing_site_count())])
            .chain(self.ledger.counts())
            .chain(self.application.counts());
        let counts = counts.map(|(name, count)| (name.to_owned(), count)).collect();
        Summary { fingerprint: self.trace.fingerprint(), counts }
    }
}

impl Federation {
    fn count(&mut self, name: &'static str) {
        *self.counts.entry(name).or_default() += 1;
    }

    /// Each cluster with each other one.
    fn pairs(&self) -> Vec<(usize, usize)> {
        let all = 0..self.sites.len();
        all.clone()
            .flat_map(|site| all.clone().map(move |other| (site, other)))
            .filter(|(site, other)| site != other)
            .collect()
    }

    fn start_all(&mut self) {
        self.sites.iter_mut().for_each(|site| site.start_all(self.now, &mut self.dice));
    }

    /// Runs a request on any server of a cluster. One that is down never gets it.
    fn serve<F: Future<Output = ()> + Send + 'static>(&mut self, site: usize, request: impl FnOnce(Client) -> F) {
        let server = self.sites[site].some_server(&mut self.dice);
        self.sites[site].serve(server, request);
    }

    fn until(&mut self, goal: &str, is_reached: impl Fn(&mut Self) -> bool) -> Result<(), String> {
        let end = self.now + SETUP_TIMEOUT;
        while !is_reached(self) {
            self.pass(Duration::from_millis(100))?;
            if self.now > end {
                return Err(format!("nothing disturbs, but this does not happen: {goal}\n{}", self.shown()));
            }
        }
        Ok(())
    }

    fn pass(&mut self, time: Duration) -> Result<(), String> {
        let end = self.now + time;
        while self.now < end {
            let pause = Duration::from_millis(5 + self.dice.below(40));
            self.beat(pause.min(end.saturating_sub(self.now)))?;
        }
        Ok(())
    }

    /// Lets some time pass on all servers, and looks at what they have committed.
    fn beat(&mut self, pause: Duration) -> Result<(), String> {
        self.now += pause;
        self.pauses.retain(|(end, _)| *end > self.now);
        for payload in self.area.arrivals(self.now) {
            match payload {
                Payload::Call { site, server, serve } => self.sites[site].serve(server, serve),
                Payload::Data(deliver) => deliver(),
            }
        }
        for index in 0..self.sites.len() {
            self.sites[index].beat(self.now, &mut self.dice);
            self.trace.note_hash(&self.sites[index].applied);
            self.observe(index)?;
        }
        for line in std::mem::take(&mut self.reports.lock().lines) {
            self.trace.tell(format!("{:?} {line}", self.now));
        }
        self.check_writers()?;
        self.check_application().map_err(|broken| format!("{broken}\n{}", self.shown()))?;
        self.check_copied_positions()
    }

    /// The state of all clusters, for the report of a failure.
    fn shown(&self) -> String {
        let status = &self.reports.lock().status;
        let shown = self.sites.iter().map(|site| {
            let rows = status
                .get(&site.index)
                .into_iter()
                .flatten()
                .filter(|row| !row.stream.is_empty() || !row.detail.is_empty());
            let rows = Vec::from_iter(
                rows.map(|row| format!("{}/{} {} {} {:?}", row.link, row.stream, row.state, row.detail, row.notes)),
            );
            let id = site.state.as_ref().map(ClusterState::cluster_id);
            let leaders =
                Vec::from_iter(site.leaders().filter(|it| it.target().name.as_str() == STREAM).map(Replica::shown));
            format!(
                "site {} {id:?}: {rows:?}\n  {leaders:?}\n  {:?}\n  {:?}",
                site.index,
                site.stored(),
                site.partition_states()
            )
        });
        Vec::from_iter(shown).join("\n")
    }
}
