//! Gets the next messages of a partition, and notices when its log is no longer the one that the table has read.

use std::time::Duration;

use liftbridge_broker::{FetchGoal, Fetched, SourceReader};
use liftbridge_types::{Offset, PartitionId};

use crate::rules::state::Position;
use crate::tenure::Draft;

/// How often a partition is asked in vain before it is left for a later round.
const TRIES_MAX: usize = 3;
/// How long each try waits for messages from the archive. Their download goes on after that.
const WAIT: Duration = Duration::from_secs(1);

/// Messages from the table's position on. It moves that position if the log begins after it, or has lost its end.
///
/// # Errors
/// Says why the partition has to wait.
pub(super) async fn next_messages(
    reader: &SourceReader,
    draft: &mut Draft,
    partition: PartitionId,
    end: Offset,
) -> Result<Fetched, String> {
    for _ in 0..TRIES_MAX {
        let position = draft.state.position(partition);
        let next = position.next();
        let fetched = reader.fetch(partition, next, FetchGoal::Records).await?;
        let Some(leader_epoch) = fetched.leader_epoch else { continue };
        if fetched.start < next || position.leader_epoch().is_some_and(|known| known != leader_epoch) {
            compare_logs(reader, draft, partition).await?;
            continue;
        }

        let removed = draft.objects.broker.tables().count_of(&draft.objects.table, partition, next..fetched.start);
        draft.state.missed_offsets = draft.state.missed_offsets.saturating_add(removed);
        draft.state.set(partition, Position::new(fetched.start, Some(leader_epoch)));
        if fetched.is_damaged {
            return Err(damage(draft, partition, fetched.start, fetched.next));
        }
        if fetched.next > next || next >= end {
            return Ok(fetched);
        }
        reader.fetch(partition, next, FetchGoal::Wait(WAIT)).await?;
    }
    Err(format!("partition {partition} gives no messages yet: its leader is new, or they are in the archive"))
}

/// After an unclean election, or a power cut without syncs, other messages have the last offsets that the table has
/// read.
async fn compare_logs(reader: &SourceReader, draft: &mut Draft, partition: PartitionId) -> Result<(), String> {
    let position = draft.state.position(partition);
    let known = position.leader_epoch().unwrap_or(liftbridge_types::LeaderEpoch::new(u64::MAX));
    let answer = reader.fetch(partition, position.next(), FetchGoal::EndOfEpoch(known)).await?;
    if answer.is_damaged {
        return Err(damage(draft, partition, position.next(), position.next()));
    }
    if answer.leader_epoch.is_some() {
        draft.state.go_back(partition, answer.next, answer.leader_epoch);
    }
    Ok(())
}

fn damage(draft: &Draft, partition: PartitionId, start: Offset, end: Offset) -> String {
    let table = &draft.objects.table.name;
    format!(
        "partition {partition} is damaged at offset {start}. If no replica repairs that, go on with `tables seek {table} \
         --partition {partition} --to {end}`"
    )
}
