//! What happens in one step.

use std::time::Duration;

use liftbridge_metadata_raft::{Command, DeleteStream, ElectUnclean, PartitionName};

use super::Federation;
use super::wide_area::Route;
use crate::cluster::process::Process;
use crate::cluster::words::server;

const DELAY_MAX_MS: u64 = 3000;
const CUT_DAYS_MAX: u64 = 30;

impl Federation {
    pub(super) fn random_event(&mut self) -> Result<String, String> {
        let site = self.dice.index(self.sites.len());
        let server = self.sites[site].some_server(&mut self.dice);
        Ok(match self.dice.below(200) {
            0..20 if self.plan.removes_tombstones() => self.change_keys(),
            0..56 => self.publish(false),
            56..60 => Vec::from_iter((0..15).map(|_| self.publish(false))).join(", "),
            60..80 => self.publish(true),
            80..100 => self.commit_position(),
            100..122 => self.wait(3000)?,
            122..146 => self.fail_over(site),
            146..154 => self.apply_remedies(),
            154..160 => self.change_route(),
            160..164 => self.cut(site),
            164..172 => self.end_cuts(),
            172..176 => self.kill(site, vec![server]),
            176 => self.kill(site, self.sites[site].servers.keys().copied().collect()),
            177..180 => {
                self.sites[site].process(server).map(Process::resign);
                format!("server {server} of site {site} resigns")
            }
            180 if self.dice.percent(50) => self.let_days_pass(site)?,
            181 if self.dice.percent(50) => self.wait(70_000)?,
            182..186 if self.plan.loses_commits => self.lose_messages()?,
            _ => {
                self.start_all();
                self.poll_status();
                "all servers start".to_owned()
            }
        })
    }

    fn wait(&mut self, ms_max: u64) -> Result<String, String> {
        let pause = Duration::from_millis(self.dice.below(ms_max));
        self.pass(pause).map(|()| format!("wait {pause:?}"))
    }

    fn change_route(&mut self) -> String {
        let pairs = self.pairs();
        let (from, to) = pairs[self.dice.index(pairs.len())];
        let delay_max_ms = self.dice.below(DELAY_MAX_MS) >> self.dice.below(6);
        // 125 µs are 64 kbit/s.
        let byte_time = Duration::from_micros([0, 0, 125, 1000][self.dice.index(4)]);
        self.area.change(from, to, |route| *route = Route { delay_max_ms, byte_time, ..*route });
        format!("from site {from} to {to}: up to {delay_max_ms} ms, and {byte_time:?} for a byte")
    }

    /// Cuts a cluster off, perhaps only in one direction.
    fn cut(&mut self, site: usize) -> String {
        let (sends, receives) = [(true, false), (false, true), (false, false), (false, false)][self.dice.index(4)];
        for (from, to) in self.pairs() {
            self.area.change(from, to, |route| route.is_cut |= from == site && !sends || to == site && !receives);
        }
        format!("site {site} is cut off: sends {sends}, receives {receives}")
    }

    fn end_cuts(&mut self) -> String {
        let resets = self.dice.percent(30);
        resets.then(|| self.area.reset());
        self.pairs().into_iter().for_each(|(from, to)| self.area.change(from, to, |route| route.is_cut = false));
        format!("all cuts end, connections are reset: {resets}")
    }

    fn kill(&mut self, site: usize, servers: Vec<u64>) -> String {
        let loses_power = self.dice.percent(50);
        let told = format!("servers {servers:?} of site {site} are killed, without power: {loses_power}");
        servers.into_iter().for_each(|server| self.sites[site].kill(server, loses_power));
        told
    }

    /// The servers sleep through most of it.
    fn let_days_pass(&mut self, site: usize) -> Result<String, String> {
        let told = self.cut(site);
        let days = 1 + self.dice.below(CUT_DAYS_MAX);
        self.count("cuts of days");
        self.beat(Duration::from_hours(24 * days)).map(|()| format!("{told}, for {days} days"))
    }

    /// Site 0 loses committed messages.
    fn lose_messages(&mut self) -> Result<String, String> {
        let Some(stream) = self.sites[0].stream().cloned() else {
            self.create_stream(0);
            return Ok("the stream is created again".to_owned());
        };
        if self.dice.percent(15) {
            self.count("streams created again");
            self.propose(0, Command::DeleteStream(DeleteStream::named(stream.name.clone())));
            self.wait(2000)?;
            self.create_stream(0);
            return Ok("the stream is deleted, and created again".to_owned());
        }
        if self.sites[0].servers.len() == 1 {
            self.count("power cuts without syncs");
            self.sites[0].kill(1, true);
            return Ok("site 0 loses its power".to_owned());
        }
        // The follower falls behind, and is elected when the leader is gone.
        let Some(leader) = stream.partitions[0].leader.as_ref().map(server) else { return Ok("no leader".to_owned()) };
        let followers = stream.partitions[0].replicas.iter().map(server).filter(|it| *it != leader);
        followers.for_each(|follower| self.sites[0].kill(follower, false));
        for _ in 0..10 {
            self.publish(false);
            self.pass(Duration::from_secs(1))?;
        }
        self.start_all();
        self.sites[0].kill(leader, false);
        self.pass(Duration::from_secs(15))?;
        self.force_elections(0);
        self.pass(Duration::from_secs(1)).map(|()| format!("site 0 has lost its leader {leader}"))
    }

    /// Gives the partitions without a leader any replica as one.
    pub(super) fn force_elections(&mut self, site: usize) {
        let Some(stream) = self.sites[site].stream().cloned() else { return };
        for (partition, _) in stream.numbered_partitions().filter(|(_, it)| it.leader.is_none()) {
            let partition = PartitionName { stream: stream.name.clone(), stream_id: stream.id, partition };
            self.count("forced elections");
            self.propose(site, Command::ElectUnclean(ElectUnclean { partition, to: None }));
        }
    }
}
