//! The table of requests: the rights that each one needs, and what the audit log says about a change.

use liftbridge_auth::{Action, Resource};
use liftbridge_broker::{
    AddPartitions, AlterStream, AppendBatches, BeginImport, CancelMoves, ChangeArchive, ChangeKeys, CreateStream,
    CursorName, DeleteStream, DiscardCopies, ElectLeader, Fetch, FetchAssignments, FetchCursor, FinalizeUpgrade,
    ImportBatches, JoinGroup, LeaveGroup, MoveReplicas, PauseStream, PreferLeader, Publish, PublishToSubject,
    ReleaseNames, RemoveMember, RemoveMessages, ReplicaChange, ReplicationFactor, ReportCoordinator, Restore,
    SetBalancing, SetCursor, SetMaintenance, SetStreamReadonly, SubjectMessage, Subscribe, TrimPartition, TrimPoint,
    TrimStream,
};
use liftbridge_types::{
    JetStreamSettings, LogPosition, SchemaSettings, SettingOverrides, StreamSettings, TimeText, TopicConfigs,
    group_of_cursor,
};

use crate::partition_subjects::PartitionSubjects;

/// A right that a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Need<'a> {
    /// What the request does.
    pub action: Action,
    /// What it acts on.
    pub resource: Resource<'a>,
}

impl<'a> Need<'a> {
    /// The action on the resource with this name. The action says of which kind the resource is.
    pub const fn on(action: Action, name: &'a str) -> Self {
        Self { action, resource: Resource { kind: action.kinds()[0], name } }
    }

    /// The action on the cluster.
    pub const fn on_cluster(action: Action) -> Self {
        Self { action, resource: Resource::CLUSTER }
    }
}

/// A request that needs rights.
pub trait NeedsRights {
    /// The right that the request is named after.
    fn need(&self) -> Need<'_>;

    /// Its name in the audit log.
    fn call(&self) -> &'static str {
        self.need().action.name()
    }

    /// All rights that it needs. A Casbin file asks for those that the Go server has checked.
    fn needs(&self, _by_file: bool) -> impl Iterator<Item = Need<'_>> {
        std::iter::once(self.need())
    }

    /// The partitions that it attaches to subjects. The rights for these depend on the other streams.
    fn attaches(&self) -> Option<PartitionSubjects<'_>> {
        None
    }
}

impl NeedsRights for Need<'_> {
    fn need(&self) -> Need<'_> {
        *self
    }
}

macro_rules! governed {
    ($($request:ty: $action:ident on |$it:ident| $name:expr;)*) => {$(
        impl NeedsRights for $request {
            #[inline]
            fn need(&self) -> Need<'_> {
                let $it = self;
                Need::on(Action::$action, $name)
            }
        }
    )*};
}

governed! {
    DeleteStream: DeleteStream on |it| &it.name;
    TrimPartition: TrimPartition on |it| &it.stream;
    TrimStream: TrimPartition on |it| &it.name;
    RemoveMessages: TrimPartition on |it| &it.name;
    PreferLeader: PreferLeader on |it| &it.stream;
    ElectLeader: ElectLeader on |it| &it.stream;
    DiscardCopies: ElectLeader on |it| &it.stream;
    PauseStream: PauseStream on |it| &it.name;
    SetStreamReadonly: SetStreamReadonly on |it| &it.name;
    Publish: Publish on |it| &it.stream;
    AppendBatches: Publish on |it| &it.stream;
    PublishToSubject: PublishToSubject on |it| &it.subject;
    SubjectMessage<'_>: PublishToSubject on |it| it.subject;
    Fetch: Subscribe on |it| it.stream.as_str();
    RemoveMember: RemoveMember on |_it| Resource::CLUSTER.name;
    ChangeKeys: MasterKeys on |_it| Resource::CLUSTER.name;
    SetMaintenance: MaintainCluster on |_it| Resource::CLUSTER.name;
    ReleaseNames: MaintainCluster on |_it| Resource::CLUSTER.name;
    FinalizeUpgrade: MaintainCluster on |_it| Resource::CLUSTER.name;
    ChangeArchive: ManageArchive on |_it| Resource::CLUSTER.name;
    Restore: ManageArchive on |_it| Resource::CLUSTER.name;
    BeginImport: ManageArchive on |_it| Resource::CLUSTER.name;
    ImportBatches: ManageArchive on |_it| Resource::CLUSTER.name;
    LeaveGroup: LeaveConsumerGroup on |it| it.group.as_str();
    FetchAssignments: FetchConsumerGroupAssignments on |it| it.group.as_str();
    ReportCoordinator: ReportConsumerGroupCoordinator on |it| it.group.as_str();
}

impl NeedsRights for MoveReplicas {
    fn need(&self) -> Need<'_> {
        self.stream().map_or(Need::on_cluster(Action::MoveReplicas), |stream| Need::on(Action::MoveReplicas, stream))
    }
}

impl NeedsRights for CancelMoves {
    fn need(&self) -> Need<'_> {
        match self {
            Self::All => Need::on_cluster(Action::MoveReplicas),
            Self::OfStream { stream } | Self::OfPartition { stream, .. } => Need::on(Action::MoveReplicas, stream),
        }
    }

    fn call(&self) -> &'static str {
        "CancelMoves"
    }
}

impl NeedsRights for SetBalancing {
    fn need(&self) -> Need<'_> {
        Need::on_cluster(Action::MoveReplicas)
    }

    fn call(&self) -> &'static str {
        "SetBalancing"
    }
}

impl NeedsRights for CreateStream {
    fn need(&self) -> Need<'_> {
        Need::on(Action::CreateStream, self.name.as_str())
    }

    // The stream gets a copy of everything that is published on its subject.
    fn needs(&self, _by_file: bool) -> impl Iterator<Item = Need<'_>> {
        let attach = Need::on(Action::AttachSubject, self.subject.as_str());
        let configs = &self.overrides.topic_configs;
        std::iter::once(self.need()).chain(configs.listens().then_some(attach)).chain(to_configure(configs))
    }

    fn attaches(&self) -> Option<PartitionSubjects<'_>> {
        let listens = self.overrides.topic_configs.listens();
        listens.then(|| PartitionSubjects::new(self.name.as_str(), self.subject.as_str(), 0..self.partitions))
    }
}

/// The stream whose rules hold for a subject of schemas.
pub fn stream_of(subject: &str) -> &str {
    subject.strip_suffix("-value").or_else(|| subject.strip_suffix("-key")).unwrap_or(subject)
}

pub(crate) fn to_read(subject: &str) -> Need<'_> {
    Need::on(Action::FetchMetadata, stream_of(subject))
}

/// The rights that these configs need. A JetStream stream gets a copy of everything on its subjects.
fn to_configure(configs: &TopicConfigs) -> impl Iterator<Item = Need<'_>> {
    let subjects = JetStreamSettings::subjects_in(configs).map(|subject| Need::on(Action::AttachSubject, subject));
    subjects.chain(to_check_by(configs))
}

/// The rights for the subjects that these configs give a stream. Its refusals name the fields of their schemas.
/// A subject with `@` follows from each message, so the broker holds it against the rights of that message's publisher.
fn to_check_by(configs: &TopicConfigs) -> impl Iterator<Item = Need<'_>> {
    let named =
        configs.iter().filter(|(name, _)| [SchemaSettings::SUBJECT, SchemaSettings::KEY_SUBJECT].contains(name));
    named.filter(|(_, subject)| !["", "%-value", "%-key", "%-@", "@"].contains(subject)).map(|(_, it)| to_read(it))
}

impl NeedsRights for AlterStream {
    fn need(&self) -> Need<'_> {
        Need::on(Action::AlterStream, &self.name)
    }

    fn needs(&self, _by_file: bool) -> impl Iterator<Item = Need<'_>> {
        std::iter::once(self.need()).chain(to_configure(&self.changes.topic_configs))
    }
}

impl NeedsRights for AddPartitions {
    fn need(&self) -> Need<'_> {
        Need::on(Action::AlterStream, &self.name)
    }

    fn attaches(&self) -> Option<PartitionSubjects<'_>> {
        let (subject, present) = self.listening.as_ref()?;
        Some(PartitionSubjects::new(&self.name, subject.as_str(), *present..self.partitions))
    }
}

impl NeedsRights for Subscribe {
    fn need(&self) -> Need<'_> {
        Need::on(Action::Subscribe, &self.stream)
    }

    // A member of a group takes the partition from the member that has read it.
    fn needs(&self, _by_file: bool) -> impl Iterator<Item = Need<'_>> {
        let group = self.group.as_ref().map(|reader| Need::on(Action::JoinConsumerGroup, reader.group.as_str()));
        std::iter::once(self.need()).chain(group)
    }
}

impl NeedsRights for JoinGroup {
    fn need(&self) -> Need<'_> {
        Need::on(Action::JoinConsumerGroup, self.group.as_str())
    }

    fn needs(&self, by_file: bool) -> impl Iterator<Item = Need<'_>> {
        let streams = self.streams.iter().filter(move |_| !by_file);
        std::iter::once(self.need()).chain(streams.map(|stream| Need::on(Action::Subscribe, stream)))
    }
}

/// Changes what one server logs, for a time.
#[derive(Clone, Copy, Debug)]
pub struct SetLogLevels<'a> {
    /// The levels as the client has given them.
    pub levels: &'a [String],
    /// How long they hold.
    pub seconds: u64,
}

impl NeedsRights for SetLogLevels<'_> {
    fn need(&self) -> Need<'_> {
        Need::on_cluster(Action::Diagnose)
    }

    fn call(&self) -> &'static str {
        "SetLogLevels"
    }
}

impl NeedsRights for SetCursor {
    fn need(&self) -> Need<'_> {
        Need::on(Action::SetCursor, &self.name.stream)
    }

    fn needs(&self, by_file: bool) -> impl Iterator<Item = Need<'_>> {
        of_cursor(self.need(), &self.name, by_file)
    }
}

impl NeedsRights for FetchCursor {
    fn need(&self) -> Need<'_> {
        Need::on(Action::FetchCursor, &self.name.stream)
    }

    fn needs(&self, by_file: bool) -> impl Iterator<Item = Need<'_>> {
        of_cursor(self.need(), &self.name, by_file)
    }
}

/// The position of a group belongs to the group's members.
fn of_cursor<'a>(own: Need<'a>, name: &'a CursorName, by_file: bool) -> impl Iterator<Item = Need<'a>> {
    let needs = match group_of_cursor(&name.cursor).filter(|_| !by_file) {
        Some(group) => {
            [Some(Need::on(Action::JoinConsumerGroup, group)), Some(Need::on(Action::Subscribe, &name.stream))]
        }
        None => [Some(own), None],
    };
    needs.into_iter().flatten()
}

/// An operator's change of links, or the request of another cluster to make a stream its mirror.
#[derive(Clone, Debug)]
pub struct ChangeLinks {
    /// The stream that is demoted. `None` for an operator's change.
    pub demoted: Option<String>,
    /// What it asks for. It has no secret: those are in files.
    pub details: String,
}

impl NeedsRights for ChangeLinks {
    fn need(&self) -> Need<'_> {
        self.demoted.as_ref().map_or(Need::on_cluster(Action::ManageArchive), |it| Need::on(Action::AlterStream, it))
    }

    fn call(&self) -> &'static str {
        if self.demoted.is_some() { "Demote" } else { "ChangeLink" }
    }
}

/// A request that changes a stream or the cluster.
pub trait Change: NeedsRights {
    /// What the request asks for besides its resource, for the audit log.
    fn details(&self) -> String;
}

macro_rules! changes {
    ($($request:ty: |$it:ident| $details:expr;)*) => {$(
        impl Change for $request {
            fn details(&self) -> String {
                let $it = self;
                $details
            }
        }
    )*};
}

changes! {
    SetLogLevels<'_>: |it| format!("seconds={} levels={}", it.seconds, it.levels.join(","));
    CreateStream: |it| {
        let replicas = match it.replication_factor {
            ReplicationFactor::Max => "max".to_owned(),
            ReplicationFactor::Count(count) => count.to_string(),
        };
        format!("subject={} partitions={} replicas={replicas}{}", it.subject, it.partitions, settings(&it.overrides))
    };
    AlterStream: |it| {
        let unset = it.unset.iter().map(|setting| format!(" {}=default", setting.name()));
        format!("{}{}", settings(&it.changes), unset.collect::<String>()).trim_start().to_owned()
    };
    AddPartitions: |it| format!("partitions={}", it.partitions);
    DeleteStream: |_it| String::new();
    PauseStream: |it| format!("partitions={:?} resume_all={}", it.partitions, it.resume_all);
    SetStreamReadonly: |it| format!("partitions={:?} readonly={}", it.partitions, it.readonly);
    TrimPartition: |it| match it.before {
        TrimPoint::Offset(offset) => format!("partition={} before={offset}", it.partition),
        TrimPoint::Time(time) => {
            format!("partition={} before={}", it.partition, String::from_utf8_lossy(TimeText::from(time).as_bytes()))
        }
    };
    TrimStream: |it| {
        let partition = it.partition.map_or_else(|| "all".to_owned(), |number| number.to_string());
        let before = if it.before == LogPosition::End { "end".to_owned() } else { it.before.to_string() };
        format!("partition={partition} before={before}")
    };
    RemoveMessages: |it| it.selection.clone();
    PreferLeader: |it| format!("partition={} leader={}", it.partition, it.leader);
    ElectLeader: |it| format!("partition={} leader={}", it.partition, it.leader.as_deref().unwrap_or("any"));
    DiscardCopies: |it| format!("partition={} server={}", it.partition, it.server);
    MoveReplicas: |it| {
        let change = match &it.change {
            ReplicaChange::OfPartition { partition, replicas, .. } => format!("partition={partition} replicas={replicas:?}"),
            ReplicaChange::OfStream { count, .. } => format!("replicas={count}"),
            ReplicaChange::OfServer { id, drained } => format!("server={id} drained={drained}"),
            ReplicaChange::OfAll => "rebalance".to_owned(),
        };
        format!("{change} trial={}", it.is_dry_run)
    };
    CancelMoves: |it| match it {
        CancelMoves::OfPartition { partition, .. } => format!("partition={partition}"),
        CancelMoves::All | CancelMoves::OfStream { .. } => "partition=all".to_owned(),
    };
    SetBalancing: |it| {
        let changed = [
            it.is_on.map(|is_on| format!("automatic={is_on}")),
            it.bytes_per_second.map(|rate| format!("bytes_per_second={rate}")),
            it.moves_per_server.map(|count| format!("moves_per_server={count}")),
        ];
        changed.into_iter().flatten().collect::<Vec<_>>().join(" ")
    };
    RemoveMember: |it| format!("server={} forced={}", it.id, it.forced);
    SetMaintenance: |it| format!("server={} maintenance={}", shortened(&it.server), it.is_on);
    ReleaseNames: |it| shortened(&format!("{it:?}")).to_owned();
    FinalizeUpgrade: |_it| "finalize upgrade".to_owned();
    ChangeArchive: |it| shortened(&format!("{it:?}")).to_owned();
    ChangeLinks: |it| shortened(&it.details).to_owned();
    Restore: |it| shortened(&format!("{it:?}")).to_owned();
    BeginImport: |it| format!("import stream={} {}", it.stream.name, it.stream.details());
    // It has the name of a key at most.
    ChangeKeys: |it| format!("{it:?}");
}

fn settings(overrides: &SettingOverrides) -> String {
    let own = StreamSettings::default().applied_to(overrides).into_iter().filter(|it| it.is_own);
    let configs = overrides.topic_configs.iter().map(|(name, value)| format!(" {name}={value}"));
    own.map(|it| format!(" {}={}", it.setting.name(), it.value)).chain(configs).collect()
}

/// A name from a request may have megabytes. No resource has a name that is longer than a subject.
pub(crate) fn shortened(name: &str) -> &str {
    &name[..name.floor_char_boundary(liftbridge_types::SUBJECT_BYTES_MAX)]
}
