//! `groups list`: lists all consumer groups.

use liftbridge_client::{Client, GroupInfo};
use serde::Serialize;

use crate::failure::Failure;
use crate::output::{Output, table};

#[derive(Debug, Serialize)]
pub(super) struct GroupRow {
    id: String,
    members: u32,
    coordinator: Option<String>,
    /// `None` if the group has no members.
    epoch: Option<u64>,
}

pub(super) async fn run(client: &Client, output: &mut Output) -> Result<(), Failure> {
    let mut rows: Vec<GroupRow> = client.list_groups().await?.into_iter().map(GroupRow::of).collect();
    let with_positions = client.list_groups_with_positions().await?;
    let left = with_positions.into_iter().filter(|id| rows.iter().all(|row| row.id != *id));
    let left: Vec<GroupRow> = left.map(GroupRow::without_members).collect();
    rows.extend(left);
    rows.sort_by(|one, other| one.id.cmp(&other.id));
    output.result(&rows, || table(&["GROUP", "MEMBERS", "COORDINATOR", "EPOCH"], rows.iter().map(GroupRow::cells)))
}

impl GroupRow {
    pub(super) fn of(group: GroupInfo) -> Self {
        Self { id: group.id, members: group.member_count, coordinator: group.coordinator, epoch: Some(group.epoch) }
    }

    pub(super) fn without_members(id: String) -> Self {
        Self { id, members: 0, coordinator: None, epoch: None }
    }

    fn cells(&self) -> Vec<String> {
        let or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
        let epoch = self.epoch.map(|epoch| epoch.to_string());
        vec![self.id.clone(), self.members.to_string(), or_dash(self.coordinator.clone()), or_dash(epoch)]
    }
}
