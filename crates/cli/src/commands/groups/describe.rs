//! `groups describe`: shows the members of a group and the partitions that each one reads.

use liftbridge_client::{Client, GroupMemberInfo};
use serde::Serialize;

use super::GroupArguments;
use super::list::GroupRow;
use crate::failure::Failure;
use crate::output::{Output, table};

#[derive(Debug, clap::Args)]
pub(crate) struct DescribeArguments {
    #[command(flatten)]
    named: GroupArguments,
}

#[derive(Debug, Serialize)]
struct GroupView {
    #[serde(flatten)]
    group: GroupRow,
    consumers: Vec<MemberView>,
}

#[derive(Debug, Serialize)]
struct MemberView {
    id: String,
    streams: Vec<String>,
    partitions: Vec<PartitionView>,
}

#[derive(Debug, Serialize)]
struct PartitionView {
    stream: String,
    partition: u32,
}

pub(super) async fn run(arguments: &DescribeArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let group = &arguments.named.group;
    let (row, members) = match (arguments.named.kafka_group(client).await?, client.describe_group(group).await?) {
        (Some(group), _) => (GroupRow::of_kafka(&group), group.members),
        (None, Some((group, members))) => (GroupRow::of(group), members),
        (None, None) if client.list_group_positions(group).await?.is_empty() => {
            return Err(Failure::NoSuchGroup { group: group.clone() });
        }
        (None, None) => (GroupRow::without_members(group.clone()), Vec::new()),
    };
    let view = GroupView { group: row, consumers: members.into_iter().map(MemberView::of).collect() };
    output.result(&view, || match view.consumers.is_empty() {
        true => format!("group `{group}` has no members; `groups lag {group}` shows its positions"),
        false => table(&["CONSUMER", "READS"], view.consumers.iter().map(MemberView::cells)),
    })
}

impl MemberView {
    fn of(member: GroupMemberInfo) -> Self {
        let partitions = member.partitions.into_iter();
        let partitions = partitions.map(|name| PartitionView { stream: name.stream, partition: name.partition.get() });
        Self { id: member.id, streams: member.streams, partitions: partitions.collect() }
    }

    fn cells(&self) -> Vec<String> {
        let read = self.partitions.iter().map(|read| format!("{}/{}", read.stream, read.partition));
        let read: Vec<String> = read.collect();
        vec![self.id.clone(), if read.is_empty() { "-".to_owned() } else { read.join(" ") }]
    }
}
