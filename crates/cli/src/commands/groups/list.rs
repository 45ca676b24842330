//! `groups list`: lists all consumer groups.

use liftbridge_client::{Client, GroupInfo, KafkaGroupInfo};
use serde::Serialize;

use crate::failure::Failure;
use crate::output::{Output, table};
use crate::row_limit::RowLimit;

#[derive(Debug, Serialize)]
pub(super) struct GroupRow {
    id: String,
    members: u32,
    coordinator: Option<String>,
    /// `None` if the group has no members. For a Kafka group, its generation.
    epoch: Option<u64>,
    /// `liftbridge` or `kafka`.
    protocol: &'static str,
}

pub(super) async fn run(limit: RowLimit, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let mut rows: Vec<GroupRow> = client.list_groups().await?.into_iter().map(GroupRow::of).collect();
    let with_positions = client.list_groups_with_positions().await?;
    let left = with_positions.into_iter().filter(|id| rows.iter().all(|row| row.id != *id));
    let left: Vec<GroupRow> = left.map(GroupRow::without_members).collect();
    rows.extend(left);
    rows.extend(client.list_kafka_groups().await?.iter().map(GroupRow::of_kafka));
    rows.sort_by(|one, other| one.id.cmp(&other.id));
    let rows = limit.apply(rows);
    output.result(&rows, || {
        table(&["GROUP", "MEMBERS", "COORDINATOR", "EPOCH", "PROTOCOL"], rows.iter().map(GroupRow::cells))
    })
}

impl GroupRow {
    pub(super) fn of(group: GroupInfo) -> Self {
        let GroupInfo { id, epoch, coordinator, member_count } = group;
        Self { members: member_count, coordinator, epoch: Some(epoch), ..Self::without_members(id) }
    }

    pub(super) fn of_kafka(group: &KafkaGroupInfo) -> Self {
        let (coordinator, epoch) = (Some(group.coordinator.clone()), Some(group.generation));
        Self { id: group.id.clone(), members: group.member_count, coordinator, epoch, protocol: "kafka" }
    }

    pub(super) fn without_members(id: String) -> Self {
        Self { id, members: 0, coordinator: None, epoch: None, protocol: "liftbridge" }
    }

    fn cells(&self) -> Vec<String> {
        let or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
        let epoch = self.epoch.map(|epoch| epoch.to_string());
        vec![
            self.id.clone(),
            self.members.to_string(),
            or_dash(self.coordinator.clone()),
            or_dash(epoch),
            self.protocol.to_owned(),
        ]
    }
}
