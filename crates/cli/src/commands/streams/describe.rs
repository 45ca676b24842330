//! `streams describe`: shows a stream with its partitions, as their leaders report them.

use liftbridge_client::{Client, ClusterSurvey, DescribedSetting, EventTimes, PartitionInfo, StreamInfo, TroubledPage};
use serde::Serialize;

use super::checks::ChecksView;
use super::name::StreamNameArguments;
use crate::failure::Failure;
use crate::output::{Output, table};
use crate::values;

/// A server lists at most this many partitions with problems at once.
const EVERYTHING: TroubledPage = TroubledPage { skipped: 0, max: 1000 };

#[derive(Debug, clap::Args)]
pub(crate) struct DescribeArguments {
    #[command(flatten)]
    name: StreamNameArguments,
}

#[derive(Debug, Serialize)]
struct DescriptionView {
    name: String,
    subject: String,
    created: Option<String>,
    partitions: Vec<PartitionView>,
    /// `None` if the server does not answer this question.
    settings: Option<Vec<SettingView>>,
    /// The same.
    schemas: Option<ChecksView>,
}

#[derive(Debug, Serialize)]
struct SettingView {
    name: &'static str,
    /// The exact value, in the form that `streams alter` accepts.
    value: String,
    /// The value for people, which may be rounded.
    #[serde(skip)]
    readable: String,
    /// Whether the stream sets the value itself. If not, it is from the server's configuration.
    own: bool,
}

#[derive(Debug, Serialize)]
struct PartitionView {
    partition: u32,
    leader: Option<String>,
    replicas: Vec<String>,
    isr: Vec<String>,
    /// Offset after the newest committed message.
    high_watermark: u64,
    /// Offset that the next message gets.
    log_end: u64,
    paused: bool,
    readonly: bool,
    /// The reason why the leader cannot store messages. `None` if it can.
    offline: Option<String>,
    messages_received: TimesView,
    pause_changes: TimesView,
    readonly_changes: TimesView,
}

#[derive(Debug, Serialize)]
struct TimesView {
    first: Option<String>,
    latest: Option<String>,
}

pub(super) async fn run(arguments: &DescribeArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let name = arguments.name.get();
    let metadata = client.fetch_metadata(&[name]).await?;
    let Some(stream) = metadata.streams.into_iter().find(|stream| stream.name == name) else {
        return Err(Failure::NoSuchStream { name: name.to_owned() });
    };
    let stream = from_leaders(stream, client).await;
    // A user who may read the stream may lack the permission for this.
    let survey = client.survey_cluster(EVERYTHING).await.ok();
    // A server of an older version does not support these requests.
    let settings = client.describe_stream_settings(name).await.ok();
    let schemas = client.stream_checks(name).await.ok().map(ChecksView::of);
    let description = DescriptionView { schemas, ..DescriptionView::of(stream, survey.as_ref(), settings) };
    output.result(&description, || description.text())
}

/// The stream with the numbers from each partition's leader, if the leader can be reached. The numbers of other
/// brokers may be older.
async fn from_leaders(mut stream: StreamInfo, client: &Client) -> StreamInfo {
    for partition in stream.partitions.iter_mut().filter(|partition| partition.leader.is_some()) {
        if !partition.paused
            && let Ok(fresh) = client.fetch_partition_metadata(&stream.name, partition.id).await
        {
            *partition = fresh;
        }
        // Those numbers end before an open transaction. For a paused partition, the leader answers only this call.
        if let Ok(Some(ends)) = client.message_ends(&stream.name, partition.id).await {
            partition.high_watermark = partition.high_watermark.max(ends.message_end);
            partition.log_end = partition.log_end.max(ends.message_end);
        }
    }
    stream
}

/// The reason why the leader of a partition cannot store messages, if the leader reports one.
fn offline(survey: &ClusterSurvey, stream: &str, partition: &PartitionInfo) -> Option<String> {
    let leader = survey.servers.iter().find(|server| Some(&server.id) == partition.leader.as_ref())?;
    let troubles = leader.storage.as_ref().ok()?;
    let mut replicas = troubles.replicas.iter();
    let replica = replicas.find(|replica| replica.stream == stream && replica.partition == partition.id)?;
    replica.storage.offline.clone()
}

impl DescriptionView {
    fn of(stream: StreamInfo, survey: Option<&ClusterSurvey>, settings: Option<Vec<DescribedSetting>>) -> Self {
        let offline = |partition: &PartitionInfo| survey.and_then(|survey| offline(survey, &stream.name, partition));
        let partitions = stream.partitions.iter().map(|partition| (partition.clone(), offline(partition)));
        let partitions = partitions.map(|(partition, offline)| PartitionView::of(partition, offline)).collect();
        Self {
            name: stream.name,
            subject: stream.subject,
            created: stream.created_at.map(values::time_text),
            partitions,
            settings: settings.map(|settings| settings.into_iter().map(SettingView::of).collect()),
            schemas: None,
        }
    }

    fn text(&self) -> String {
        let header =
            ["PARTITION", "LEADER", "FOLLOWERS", "IN SYNC", "HIGH WATERMARK", "LOG END", "STATE", "LAST MESSAGE"];
        let partitions = table(&header, self.partitions.iter().map(PartitionView::cells));
        let created = self.created.as_deref().unwrap_or("-");
        let text = format!("stream   {}\nsubject  {}\ncreated  {created}\n\n{partitions}", self.name, self.subject);
        let text =
            Vec::from_iter([text].into_iter().chain(self.schemas.as_ref().and_then(ChecksView::text))).join("\n\n");
        let Some(settings) = &self.settings else { return text };
        let settings = table(&["SETTING", "VALUE", "SET BY"], settings.iter().map(SettingView::cells));
        format!("{text}\n\n{settings}")
    }
}

impl SettingView {
    fn of(applied: DescribedSetting) -> Self {
        let readable = applied.readable();
        Self { name: applied.definition.name, value: applied.value, readable, own: applied.is_own }
    }

    fn cells(&self) -> Vec<String> {
        let set_by = if self.own { "stream" } else { "server" };
        vec![self.name.to_owned(), self.readable.clone(), set_by.to_owned()]
    }
}

impl PartitionView {
    fn of(partition: PartitionInfo, offline: Option<String>) -> Self {
        Self {
            partition: partition.id.get(),
            leader: partition.leader,
            replicas: partition.replicas,
            isr: partition.isr,
            high_watermark: partition.high_watermark.get(),
            log_end: partition.log_end.get(),
            paused: partition.paused,
            readonly: partition.readonly,
            offline,
            messages_received: TimesView::of(partition.messages_received),
            pause_changes: TimesView::of(partition.pause_changes),
            readonly_changes: TimesView::of(partition.readonly_changes),
        }
    }

    fn state(&self) -> &'static str {
        match (self.paused, self.readonly) {
            (false, _) if self.offline.is_some() => "offline",
            (false, false) => "active",
            (true, false) => "paused",
            (false, true) => "read-only",
            (true, true) => "paused, read-only",
        }
    }

    /// Each id appears only once in a row, because the ids that servers choose for themselves may be long.
    fn cells(&self) -> Vec<String> {
        let or_dash = |text: &Option<String>| text.clone().unwrap_or_else(|| "-".to_owned());
        let followers = self.replicas.iter().filter(|id| Some(*id) != self.leader.as_ref());
        let followers: Vec<&str> = followers.map(String::as_str).collect();
        let in_sync = if self.isr.len() == self.replicas.len() { "all".to_owned() } else { self.isr.join(",") };
        vec![
            self.partition.to_string(),
            or_dash(&self.leader),
            or_dash(&Some(followers.join(",")).filter(|followers| !followers.is_empty())),
            in_sync,
            self.high_watermark.to_string(),
            self.log_end.to_string(),
            self.state().to_owned(),
            or_dash(&self.messages_received.latest),
        ]
    }
}

impl TimesView {
    fn of(times: EventTimes) -> Self {
        Self { first: times.first.map(values::time_text), latest: times.latest.map(values::time_text) }
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_client::{
        ClusterStatus, Offset, PartitionCounts, PartitionId, ReplicaStorage, StorageTroubles, SurveyedServer,
        TroubledReplica,
    };

    use super::*;

    fn partition(number: u32, leader: Option<&str>) -> PartitionInfo {
        PartitionInfo {
            id: PartitionId::new(number).unwrap(),
            leader: leader.map(ToOwned::to_owned),
            replicas: vec!["a".to_owned(), "b".to_owned()],
            isr: vec!["a".to_owned(), "b".to_owned()],
            high_watermark: Offset::ZERO,
            log_end: Offset::ZERO,
            paused: false,
            readonly: false,
            messages_received: EventTimes::default(),
            pause_changes: EventTimes::default(),
            readonly_changes: EventTimes::default(),
        }
    }

    /// Server `a` reports that partition 1 is offline there.
    fn survey() -> ClusterSurvey {
        let storage = ReplicaStorage { offline: Some("sync failed".to_owned()), ..ReplicaStorage::default() };
        let replica = TroubledReplica { stream: "orders".to_owned(), partition: PartitionId::new(1).unwrap(), storage };
        let troubles = StorageTroubles { offline: 1, replicas: vec![replica], ..StorageTroubles::default() };
        let status = ClusterStatus {
            cluster_id: "c".to_owned(),
            feature_level: 2,
            answered_by: "a".to_owned(),
            controller: None,
            cut_off: false,
            members: Vec::new(),
            counts: PartitionCounts::default(),
            troubled: Vec::new(),
            storage: troubles.clone(),
            warnings: Vec::new(),
        };
        let servers = vec![SurveyedServer { id: "a".to_owned(), storage: Ok(troubles) }];
        ClusterSurvey { status, servers, strangers: Vec::new() }
    }

    #[track_caller]
    fn check(number: u32, leader: Option<&str>, survey: Option<&ClusterSurvey>, expected: &str) {
        let partition = partition(number, leader);
        let offline = survey.and_then(|survey| offline(survey, "orders", &partition));
        assert_eq!(PartitionView::of(partition, offline).state(), expected);
    }

    #[test]
    fn a_partition_is_offline_when_its_leader_says_so() {
        let survey = survey();
        check(1, Some("a"), Some(&survey), "offline");
        check(0, Some("a"), Some(&survey), "active");
        check(1, Some("b"), Some(&survey), "active");
        check(1, None, Some(&survey), "active");
        check(1, Some("a"), None, "active");
    }
}
