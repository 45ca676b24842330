//! The world `tables`: a cluster with the usual accidents and a failing store, which keeps a table of one stream.
//!
//! Its clocks begin shortly before midnight, and its rounds, sweeps and limits take seconds.

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_broker::{Publish, PublishReply};
use liftbridge_metadata_raft::{
    Command, CreateStream, LogIndex, ReplicaCount, Table, TableContents, TableId, TableLife, TableObject,
    TableSettings, WriteTable, WriterAction,
};
use liftbridge_tables::iceberg::Day;
use liftbridge_types::{AckPolicy, Message, PartitionId, SettingOverrides, StreamName, Subject};
use serde_json::json;

use super::one_protocol::SETTLING_MAX;
use super::{Step, World};
use crate::cluster::accident::Accident;
use crate::cluster::bucket::{Bucket, URL};
use crate::cluster::checkers::tables::{
    Committed, TableRules, check_bounded, check_caught_up, check_objects, check_swept,
};
use crate::cluster::checkers::{Change, Verdict};
use crate::cluster::excuse::Excuse;
use crate::cluster::run::Simulated;
use crate::cluster::tables::{Reader, STREAM, Saboteur, TableFault, TableView, WRITERS};
use crate::cluster::words::PartitionKey;
use crate::summary::Summary;
use crate::trace::Trace;

const ID: TableId = TableId(7);
const PARTITIONS: u32 = 2;
const EVERY: Duration = Duration::from_millis(200);
/// After the faults, there are enough rounds for a day to need a rewrite.
const CALM_ROUNDS: u32 = 70;
/// The time for coming to rest in a run without accidents.
const CALM_SETTLING_MAX: Duration = Duration::from_secs(50);

/// The world of one seed.
pub(in crate::cluster) struct TablesWorld {
    world: World,
    bucket: Bucket,
    keep: Option<Duration>,
    fault: Option<TableFault>,
    published: u64,
    rules: TableRules,
    reader: Reader,
    /// The newest state of the table that a server has shown, with that server's index.
    table: Option<Table>,
    seen: LogIndex,
    view: Option<TableView>,
    /// How many snapshots of each operation were judged.
    counts: BTreeMap<String, u64>,
}

impl Simulated for TablesWorld {
    fn new(seed: u64) -> Self {
        let bucket = Bucket::new(seed);
        let mut world = World { bucket: Some(bucket.clone()), ..World::without_clients(seed) };
        world.servers.values_mut().for_each(|server| server.settings.has_tables = true);
        Self {
            world,
            bucket,
            keep: (seed % 3 == 1).then_some(Duration::from_secs(15)),
            fault: None,
            published: 0,
            rules: TableRules::default(),
            reader: Reader::default(),
            table: None,
            seen: LogIndex::default(),
            view: None,
            counts: BTreeMap::new(),
        }
    }

    fn found(&mut self) -> Verdict {
        self.world.form_cluster()?;
        self.world.await_all_in_sync()?;
        while self.table.is_none() {
            if self.world.now > SETTLING_MAX {
                return Err("the table is not created".to_owned());
            }
            self.create()?;
            self.pass(EVERY)?;
        }
        Ok(())
    }

    fn step(&mut self, step: u64) -> Verdict {
        // A round needs about ten requests to the store.
        for _ in 0..5 {
            self.world.short_beat()?;
            self.judge()?;
        }
        self.world.disturb_clocks();
        self.world.disturb_balancing()?;
        let told = match Accident::roll(&mut self.world.dice) {
            Accident::Publish => self.publish()?,
            Accident::Read | Accident::Create | Accident::DisturbConsumer => String::new(),
            Accident::Delete => self.alter()?,
            accident => self.world.disturb_cluster(accident)?,
        };
        self.world.steps = step;
        self.world.trace.tell(format!("{step} {:?} {told}", self.world.now));
        Ok(())
    }

    fn heal(&mut self) -> Verdict {
        self.world.end_faults()?;
        self.bucket.objects().is_mended = true;
        self.world.become_well()?;
        for _ in 0..CALM_ROUNDS {
            self.publish()?;
            self.pass(EVERY)?;
        }
        if self.fault == Some(TableFault::FormerWriterCommits) {
            self.commit_as_former_writer()?;
        }
        self.come_to_rest()?;
        self.world.become_well()?;
        self.world.check_end()
    }

    fn trace(&self) -> &Trace {
        &self.world.trace
    }

    fn summary(&self) -> Summary {
        let progress = self.table.as_ref().map(|table| &table.progress);
        let contents = progress.and_then(|progress| progress.contents.as_ref());
        let mut summary = self.world.counted();
        summary.counts.extend(self.counts.clone());
        summary.counts.extend(
            [
                ("table rows", contents.map_or(0, |it| it.rows)),
                ("table offsets missed", contents.map_or(0, |it| it.missed_offsets)),
                ("table epochs", progress.map_or(0, |it| it.epoch)),
                (
                    "table objects deleted",
                    self.bucket.objects().deleted.iter().filter(|it| it.contains("/tables/")).count() as u64,
                ),
            ]
            .map(|(name, count)| (name.to_owned(), count)),
        );
        summary
    }
}

impl TablesWorld {
    pub(in crate::cluster) fn with_fault(mut self, fault: Option<TableFault>) -> Self {
        self.fault = fault;
        self.bucket.objects().saboteur = fault.map(Saboteur::new);
        self
    }

    /// Asks for the stream, and then for its table. No client could ask for such short times.
    fn create(&mut self) -> Step {
        let Some(state) = self.world.furthest_state() else { return Ok(String::new()) };
        let at = self.world.servers[&1].wall(self.world.now);
        let (Some(stream), Some(archive)) = (state.streams().get(STREAM), state.archive_location()) else {
            let create = CreateStream {
                name: StreamName::new(STREAM).expect("a legal name"),
                subject: Subject::new(STREAM).expect("a legal subject"),
                group: None,
                partitions: PARTITIONS,
                replicas: ReplicaCount::Exactly(3),
                overrides: SettingOverrides {
                    compact_enabled: Some(false),
                    optimistic_concurrency_control: Some(false),
                    ..SettingOverrides::default()
                },
                at,
            };
            return self.world.ask(Command::CreateStream(create), Some(Change::Create(STREAM.to_owned())));
        };
        let snapshots = Duration::from_secs(2);
        let table = Table {
            id: ID,
            version: 0,
            name: STREAM.to_owned(),
            stream: stream.name.clone(),
            stream_id: stream.id,
            created_at: at,
            location: format!("{URL}/{}/tables/{ID}", archive.cluster_id),
            archive: archive.clone(),
            creator: None,
            owner: None,
            settings: TableSettings {
                every: EVERY,
                keep: self.keep,
                snapshots,
                allows_unencrypted: true,
                columns: [].into(),
            },
            skips: stream.numbered_partitions().map(|(id, _)| (id, Default::default())).collect(),
            restored_ends: BTreeMap::new(),
            life: TableLife::Alive,
            progress: Default::default(),
        };
        self.world.ask(Command::PutTable(Box::new(table)), None)
    }

    /// A change of the definition makes the running round fail.
    fn alter(&mut self) -> Step {
        let Some(mut table) = self.table.clone() else { return Ok(String::new()) };
        table.settings.every = EVERY * (1 + u32::from(self.world.dice.percent(50)));
        self.world.ask(Command::PutTable(Box::new(table)), None)
    }

    /// Publishes a few readings. Now and then one has a new field.
    fn publish(&mut self) -> Step {
        let partition = self.world.dice.below(PARTITIONS.into()).try_into().expect("they are few");
        let mut requests = Vec::new();
        for _ in 0..=self.world.dice.below(3) {
            self.published += 1;
            let mut value = json!({ "serial": (1 << 60) + self.published, "temp": self.published as f64 + 0.5 });
            if self.world.dice.percent(20) {
                value[format!("note{}", self.published / 150)] = "a".into();
            }
            let message = Message { key: None, value: value.to_string().into(), headers: Vec::new() };
            requests.push(Publish::new(STREAM.into(), partition, message, AckPolicy::All));
        }
        self.world.serve_anywhere(|client| async move {
            for request in requests {
                let (reply, outcome) = PublishReply::one();
                client.broker.publishing().publish(client.admit(request), reply).await;
                // The rules go by the log, whatever the answer is.
                drop(outcome.await);
            }
        })?;
        Ok(format!("readings up to {} for partition {partition}", self.published))
    }

    fn commit_as_former_writer(&mut self) -> Verdict {
        let table = self.table.clone().ok_or("there is no table")?;
        let contents = table.progress.contents.ok_or("the table has no commit")?;
        let metadata = TableObject { epoch: table.progress.epoch - 1, number: u64::MAX, ..contents.metadata };
        let predecessor = Some(contents.metadata);
        let action = WriterAction::Commit {
            version: table.version,
            predecessor,
            contents: TableContents { metadata, ..contents },
        };
        self.world
            .ask(Command::WriteTable(Box::new(WriteTable { id: ID, epoch: table.progress.epoch, action })), None)
            .map(drop)
    }

    fn pass(&mut self, time: Duration) -> Verdict {
        let end = self.world.now + time;
        while self.world.now < end {
            self.world.calm_beat()?;
            self.judge()?;
        }
        Ok(())
    }

    /// Waits until the rules for a table at rest hold, or until that is overdue.
    fn come_to_rest(&mut self) -> Verdict {
        let end = self.world.now + if self.world.steps == 0 { CALM_SETTLING_MAX } else { SETTLING_MAX };
        loop {
            self.pass(WRITERS.sweep_interval / 3)?;
            let (table, view) = self.table.as_ref().zip(self.view.as_ref()).ok_or("the table has no commit")?;
            let logs = self.logs(table);
            let today = Day::of(self.world.servers[&1].wall(self.world.now).minus(Duration::from_secs(35)));
            let is_damaged = self.keys(table).any(|key| self.world.transacting.rotted.iter().any(|(_, it)| *it == key));
            let caught_up = check_caught_up(table, view, &logs);
            let verdicts = [check_swept(view, &self.bucket.objects()), check_bounded(table, view, today)];
            let mut broken = Vec::from_iter(verdicts.into_iter().filter_map(Result::err));
            // A table waits for ever at messages that no replica can read.
            if let Err(lag) = caught_up
                && !(self.world.now > end && (self.is_given_up(table) || self.world.excuses(Excuse::Rot, is_damaged)))
            {
                broken.push(lag);
            }
            if broken.is_empty() {
                return self.check_rows();
            }
            if self.world.now > end {
                return Err(broken.join("\n"));
            }
        }
    }

    /// Holds the newest state that a server shows against the rules.
    fn judge(&mut self) -> Verdict {
        let servers = self.world.servers.values().filter(|it| it.process.as_ref().is_some_and(|it| it.has_metadata()));
        let furthest = servers.max_by_key(|server| server.applied()).filter(|server| server.applied() > self.seen);
        if let Some(server) = furthest {
            self.seen = server.applied();
            self.table = server.state().and_then(|state| state.tables().with_id(ID).map(|table| Table::clone(table)));
        }
        let Some(table) = &self.table else { return Ok(()) };
        if let Some(object) = self.rules.on_state(table)? {
            check_objects(None, &self.bucket.objects())?;
            let view = self.reader.table(&self.bucket.objects(), table, object)?;
            self.rules.on_commit(table, &view)?;
            let known =
                self.view.as_ref().and_then(|it| it.snapshots.last()).map_or(0, |it| it.snapshot.sequence_number);
            for new in view.snapshots.iter().filter(|it| it.snapshot.sequence_number > known) {
                *self.counts.entry(format!("table snapshots: {}", new.snapshot.summary["operation"])).or_default() += 1;
            }
            self.view = Some(view);
            self.check_rows()?;
        }
        check_objects(self.view.as_ref(), &self.bucket.objects())
    }

    fn check_rows(&self) -> Verdict {
        let Some((table, view)) = self.table.as_ref().zip(self.view.as_ref()) else { return Ok(()) };
        if self.is_given_up(table) { Ok(()) } else { self.rules.check_rows(view, &self.logs(table)) }
    }

    fn keys(&self, table: &Table) -> impl Iterator<Item = PartitionKey> {
        let partitions = (0..PARTITIONS.cast_signed()).filter_map(PartitionId::from_wire);
        partitions.map(|partition| PartitionKey { stream: table.stream_id, partition })
    }

    fn is_given_up(&self, table: &Table) -> bool {
        self.keys(table).any(|key| self.world.is_given_up(key))
    }

    fn logs(&self, table: &Table) -> Vec<Committed<'_>> {
        let log_of = |key| Committed {
            values: self.world.rules.replicas.values(key).collect(),
            removed_end: self.world.log_starts.get(&key).copied().unwrap_or_default(),
            times: self.world.rules.message_times.get(&key).cloned().unwrap_or_default(),
        };
        self.keys(table).map(log_of).collect()
    }
}
