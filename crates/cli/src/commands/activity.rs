//! `activity`: shows the events that the cluster publishes about itself.

use clap::Subcommand;
use liftbridge_client::{
    Activity, ActivityEvent, Client, Offset, PartitionId, PartitionInfoError, ReassignedPartition, RouteError, Start,
    Stop, SubscribeError,
};
use serde::Serialize;

use crate::failure::Failure;
use crate::output::{Format, Output, printable};
use crate::values;

/// The stream with these events.
const ACTIVITY: &str = "__activity";

#[derive(Debug, Subcommand)]
pub(crate) enum ActivityCommand {
    /// Show the latest events, the newest last.
    Tail(TailArguments),
}

#[derive(Debug, clap::Args)]
pub(crate) struct TailArguments {
    /// How many.
    #[arg(long, visible_alias = "limit", value_name = "COUNT", default_value = "20")]
    last: u64,
    /// Keep showing new events.
    #[arg(long)]
    follow: bool,
}

#[derive(Debug, Serialize)]
struct EventView<'a> {
    id: u64,
    /// The time in RFC 3339, in UTC, to the nanosecond.
    time: String,
    #[serde(flatten)]
    what: What<'a>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    reassigned: Vec<ReassignedView<'a>>,
    #[serde(skip_serializing_if = "is_zero")]
    reassigned_unnamed: u64,
    #[serde(skip_serializing_if = "is_zero")]
    missed: u64,
}

#[derive(Debug, Default, Serialize)]
struct What<'a> {
    /// The kind of event, in one word.
    event: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    stream: Option<&'a str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    partitions: Vec<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    group: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    consumer: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    broker: Option<&'a str>,
}

#[derive(Debug, Serialize)]
struct ReassignedView<'a> {
    partition: String,
    leader: Option<&'a str>,
    in_sync: &'a [String],
}

pub(crate) async fn run(command: &ActivityCommand, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let ActivityCommand::Tail(TailArguments { last, follow }) = command;
    let end = match client.fetch_partition_metadata(ACTIVITY, PartitionId::default()).await {
        Ok(info) => info.high_watermark,
        Err(PartitionInfoError::Route(RouteError::UnknownStream { .. })) => return Err(Failure::NoActivity),
        Err(error) => return Err(error.into()),
    };
    let start = Start::Offset(Offset::new(end.get().saturating_sub(*last)));
    let stop = if *follow { Stop::OnCancel } else { Stop::Latest };
    let mut feed = match client.activity(start, stop).await {
        Ok(feed) => feed,
        Err(SubscribeError::NothingToRead { .. }) => return Ok(()),
        Err(error) => return Err(error.into()),
    };
    while let Some(event) = feed.next().await {
        let event = event?;
        let view = EventView::of(&event);
        match output.format() {
            Format::Json => output.json(&view)?,
            Format::Table => output.line(&view.text())?,
        }
        output.flush()?;
    }
    Ok(())
}

impl<'a> EventView<'a> {
    fn of(event: &'a ActivityEvent) -> Self {
        Self {
            id: event.id,
            time: values::time_text(event.time),
            what: What::of(&event.activity),
            reassigned: event.reassigned.iter().map(ReassignedView::of).collect(),
            reassigned_unnamed: event.reassigned_unnamed.into(),
            missed: event.missed,
        }
    }

    /// The event in one line.
    fn text(&self) -> String {
        let mut text = format!("{} {} {}", self.time, self.id, self.what.text());
        for ReassignedView { partition, leader, in_sync } in &self.reassigned {
            text += &format!("; {partition} led by {}, in sync {}", leader.unwrap_or("no server"), in_sync.join(","));
        }
        if self.reassigned_unnamed > 0 {
            text += &format!("; and {} partitions more", self.reassigned_unnamed);
        }
        if self.missed > 0 {
            text += &format!("; {} events before this one are missing", self.missed);
        }
        printable(&text)
    }
}

impl<'a> What<'a> {
    fn of(activity: &'a Activity) -> Self {
        match activity {
            Activity::StreamCreated(stream, partitions) => Self::of_stream("stream-created", stream, partitions),
            Activity::StreamDeleted(stream) => Self::of_stream("stream-deleted", stream, &[]),
            Activity::PartitionsPaused(stream, partitions) => Self::of_stream("paused", stream, partitions),
            Activity::PartitionsResumed(stream, partitions) => Self::of_stream("resumed", stream, partitions),
            Activity::PartitionsReadonly(stream, partitions) => Self::of_stream("read-only", stream, partitions),
            Activity::PartitionsWritable(stream, partitions) => Self::of_stream("writable", stream, partitions),
            Activity::ConsumerJoined { group, consumer, .. } => Self::of_consumer("consumer-joined", group, consumer),
            Activity::ConsumerLeft { group, consumer, expired: false } => {
                Self::of_consumer("consumer-left", group, consumer)
            }
            Activity::ConsumerLeft { group, consumer, expired: true } => {
                Self::of_consumer("consumer-expired", group, consumer)
            }
            Activity::BrokerStarted(broker) => Self::of_broker("broker-started", broker),
            Activity::BrokerServing(broker) => Self::of_broker("broker-serving", broker),
            Activity::BrokerLeft(broker) => Self::of_broker("broker-left", broker),
            Activity::BrokerRemoved(broker) => Self::of_broker("broker-removed", broker),
            Activity::PartitionsReassigned => Self { event: "reassigned", ..Self::default() },
            Activity::Other { .. } => Self { event: "unknown", ..Self::default() },
        }
    }

    fn of_stream(event: &'static str, stream: &'a str, partitions: &[PartitionId]) -> Self {
        let partitions = partitions.iter().map(|partition| partition.get()).collect();
        Self { event, stream: Some(stream), partitions, ..Self::default() }
    }

    fn of_consumer(event: &'static str, group: &'a str, consumer: &'a str) -> Self {
        Self { event, group: Some(group), consumer: Some(consumer), ..Self::default() }
    }

    fn of_broker(event: &'static str, broker: &'a str) -> Self {
        Self { event, broker: Some(broker), ..Self::default() }
    }

    fn text(&self) -> String {
        let partitions: Vec<String> = self.partitions.iter().map(u32::to_string).collect();
        let partitions = (!partitions.is_empty()).then(|| format!("partitions {}", partitions.join(",")));
        let group = self.group.map(|group| format!("of group {group}"));
        let names = [self.stream, partitions.as_deref(), self.consumer, group.as_deref(), self.broker];
        [Some(self.event)].into_iter().chain(names).flatten().collect::<Vec<_>>().join(" ")
    }
}

impl<'a> ReassignedView<'a> {
    fn of(reassigned: &'a ReassignedPartition) -> Self {
        let ReassignedPartition { partition, leader, in_sync } = reassigned;
        Self { partition: partition.to_string(), leader: leader.as_deref(), in_sync }
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde asks by reference")]
fn is_zero(number: &u64) -> bool {
    *number == 0
}
