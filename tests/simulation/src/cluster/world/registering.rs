//! Clients that register schemas through all servers, ask for them, and publish to a stream with a full check.

use std::collections::BTreeSet;
use std::time::Duration;

use liftbridge_metadata_raft::{Command, CreateStream, ReplicaCount};
use liftbridge_types::internal_streams::SCHEMAS;
use liftbridge_types::{SchemaSettings, SettingOverrides, StreamName, Subject};

use super::World;
use crate::cluster::checkers::{Change, Draft, FLEETING, SUBJECTS, Schemas, Verdict};
use crate::cluster::excuse::Excuse;
use crate::cluster::server::Server;
use crate::cluster::words::{CHECKED, SchemaTold};

/// How many schemas are drafted before a wider type is usual.
const DRAFTS_PER_WIDTH: u64 = 80;
/// How long all servers may need to answer after the faults have ended, and how often they are asked meanwhile.
const LISTING_MAX: Duration = Duration::from_secs(60);
const LISTING_BEAT: Duration = Duration::from_millis(50);

/// The registry of a world.
#[derive(Debug, Default)]
pub(super) struct Registering {
    pub(super) is_on: bool,
    drafts: u64,
    /// The servers that have listed the versions since the end of the faults.
    listed_by: BTreeSet<u64>,
}

impl Registering {
    /// A sixth of the seeds has a registry. They have neither transactions nor a queue.
    pub(super) fn of_seed(seed: u64) -> Self {
        Self { is_on: seed % 6 == 4, ..Self::default() }
    }
}

impl World {
    pub(super) fn create_checked_stream(&mut self) -> Result<(), String> {
        let mut overrides =
            SettingOverrides { optimistic_concurrency_control: Some(false), ..SettingOverrides::default() };
        overrides.topic_configs.set(SchemaSettings::CHECK, "full");
        let create = CreateStream {
            name: StreamName::new(CHECKED).expect("a legal name"),
            subject: Subject::new(CHECKED).expect("a legal subject"),
            group: None,
            partitions: 1,
            replicas: ReplicaCount::Exactly(3),
            overrides,
            at: self.servers[&1].wall(self.now),
        };
        self.ask(Command::CreateStream(create), Some(Change::Create(CHECKED.to_owned()))).map(drop)
    }

    pub(super) fn use_registry(&mut self) -> Result<(), String> {
        if !self.registering.is_on || self.steps == 0 || self.healing {
            return Ok(());
        }
        match self.dice.below(200) {
            0..10 => self.register(),
            10 => self.serve_anywhere(|client| client.delete_subject(FLEETING)),
            11..25 => {
                // The newest ids are those that a server may lack.
                let Some(&id) = self.rules.schemas.lasting_ids().iter().max() else { return Ok(()) };
                self.serve_anywhere(|client| client.look_up(id))
            }
            25..28 => self.one_of(Server::serves).map_or(Ok(()), |number| self.list_versions(number)),
            28..40 => {
                let sample = |_| self.rules.schemas.sample(self.dice.index(3), self.dice.percent(75));
                let samples = Vec::from_iter((0..4).filter_map(sample));
                self.serve_anywhere(|client| client.publish_samples(samples))
            }
            _ => Ok(()),
        }
    }

    /// Sends two schemas at once, so that servers compete. Some were registered before, and some are too narrow.
    fn register(&mut self) -> Result<(), String> {
        let subject = SUBJECTS[self.dice.index(SUBJECTS.len())];
        for _ in 0..2 {
            self.registering.drafts += 1;
            let number = self.registering.drafts.saturating_sub(self.dice.below(3));
            let width = (number / DRAFTS_PER_WIDTH + self.dice.below(2)).try_into().unwrap_or(usize::MAX);
            self.serve_anywhere(|client| client.register(subject, Draft { width, number }))?;
        }
        Ok(())
    }

    fn list_versions(&mut self, number: u64) -> Result<(), String> {
        let now = self.now;
        self.serve(number, |client| client.list_versions(number, now))
    }

    fn has_given_up_schemas(&self) -> bool {
        let is_lost = self.given_up.iter().any(|key| [SCHEMAS.name, CHECKED].contains(&self.stream_of(*key)));
        self.excuses(Excuse::GivenUp, is_lost)
    }

    pub(super) fn on_schema_told(&mut self, told: SchemaTold) -> Verdict {
        if self.has_given_up_schemas() {
            return Ok(());
        }
        match told {
            SchemaTold::Registered(version) => {
                self.count("schemas registered");
                self.rules.schemas.on_version(version, self.now)
            }
            SchemaTold::Incompatible => {
                self.count("schemas refused");
                Ok(())
            }
            SchemaTold::Found { id, text } => {
                self.count("answers about schemas");
                self.rules.schemas.on_found(id, text.as_deref())
            }
            SchemaTold::Listed { server, sent_at, versions } => {
                self.registering.listed_by.insert(server);
                // A damaged registry still serves what it has.
                if self.has_rot_in(SCHEMAS.name) {
                    Ok(())
                } else {
                    self.rules.schemas.on_listed(versions, sent_at, self.now)
                }
            }
            SchemaTold::Published(outcomes) => {
                outcomes.iter().filter(|(_, outcome)| outcome.is_ok()).for_each(|_| self.count("checked messages"));
                Schemas::on_published(&outcomes)
            }
        }
    }

    /// Rule: when faults end, every server answers.
    pub(super) fn list_versions_everywhere(&mut self) -> Result<(), String> {
        let began = self.now;
        self.registering.listed_by.clear();
        loop {
            let mut silent = self.numbers(Server::serves);
            silent.retain(|number| !self.registering.listed_by.contains(number));
            if silent.is_empty() || self.has_given_up_schemas() || self.has_rot_in(SCHEMAS.name) {
                return Ok(());
            }
            if self.now > began + LISTING_MAX {
                return Err(format!("the registry does not answer on the servers {silent:?}"));
            }
            silent.into_iter().try_for_each(|number| self.list_versions(number))?;
            self.beat(LISTING_BEAT)?;
            self.keep_running()?;
        }
    }
}
