//! Changes tables. Each change names the state that it was planned on, so a former writer commits nothing, and no round
//! commits under settings that an operator has replaced.

use std::sync::Arc;

use crate::cluster_state::ClusterState;
use crate::command::{WriteTable, WriterAction};
use crate::log_index::LogIndex;
use crate::rejection::Rejection;
use crate::state::{Table, TableLife};

impl ClusterState {
    /// The proposer has checked the name and the room. If they are gone now, it plans again and finds the reason.
    pub(crate) fn put_table(&mut self, index: LogIndex, table: Table) -> Result<(), Rejection> {
        let present = self.tables.with_id(table.id);
        let has_room = || self.tables.get(&table.name).is_none() && self.tables.share(table.creator.as_ref()).allows(1);
        let is_current = present.map_or_else(|| table.version == 0 && has_room(), |it| it.version == table.version);
        if !is_current {
            return Err(Rejection::Stale);
        }
        if table.life == TableLife::Gone {
            self.tables.by_id.remove(&table.id);
        } else {
            let progress = present.map(|present| present.progress.clone()).unwrap_or_default();
            self.tables.by_id.insert(table.id, Arc::new(Table { version: index.get(), progress, ..table }));
        }
        Ok(())
    }

    pub(crate) fn write_table(&mut self, index: LogIndex, command: WriteTable) -> Result<(), Rejection> {
        let WriteTable { id, epoch, action } = command;
        let table = Arc::make_mut(self.tables.by_id.get_mut(&id).ok_or(Rejection::Stale)?);
        match action {
            WriterAction::Claim if epoch > table.progress.epoch => table.progress.epoch = epoch,
            WriterAction::Report(trouble) if epoch == table.progress.epoch => table.progress.trouble = trouble,
            WriterAction::Commit { version, predecessor, contents }
                if epoch == table.progress.epoch && version == table.version && predecessor == table.metadata() =>
            {
                table.progress.contents = Some(contents);
                // A change that was planned before this commit must not bring them back.
                if !table.skips.is_empty() || !table.restored_ends.is_empty() {
                    table.skips.clear();
                    table.restored_ends.clear();
                    table.version = index.get();
                }
            }
            _ => return Err(Rejection::Stale),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_auth::Owner;

    use super::*;
    use crate::command::TABLES_MAX;
    use crate::state::{TableId, TableObject};
    use crate::test_commands::{table, table_contents};

    const ID: TableId = TableId(1);

    fn write(state: &mut ClusterState, epoch: u64, action: WriterAction) -> Result<(), Rejection> {
        state.write_table(LogIndex::new(9), WriteTable { id: ID, epoch, action })
    }

    fn commit(version: u64, predecessor: Option<TableObject>) -> WriterAction {
        WriterAction::Commit { version, predecessor, contents: table_contents() }
    }

    #[test]
    fn only_the_newest_writer_commits_and_only_on_the_state_that_it_has_read() {
        let mut state = ClusterState::founded("c".to_owned());
        state.put_table(LogIndex::new(5), table(ID, "weather")).unwrap();
        write(&mut state, 1, WriterAction::Claim).unwrap();
        write(&mut state, 2, WriterAction::Claim).unwrap();
        let before = state.clone();
        let metadata = Some(table_contents().metadata);
        for (epoch, action) in [
            (2, WriterAction::Claim),
            (1, commit(5, None)),
            (1, WriterAction::Report(Some("late".to_owned()))),
            (2, commit(4, None)),
            (2, commit(5, metadata)),
        ] {
            assert_eq!(write(&mut state, epoch, action), Err(Rejection::Stale));
            assert_eq!(state, before);
        }
        write(&mut state, 2, commit(5, None)).unwrap();
        assert_eq!(state.tables.with_id(ID).unwrap().metadata(), metadata);
    }

    #[test]
    fn a_change_keeps_the_progress_and_does_not_repeat_a_skip() {
        let mut state = ClusterState::founded("c".to_owned());
        state.put_table(LogIndex::new(5), table(ID, "weather")).unwrap();
        let planned = Table::clone(state.tables.with_id(ID).unwrap());
        write(&mut state, 1, WriterAction::Claim).unwrap();
        write(&mut state, 1, commit(5, None)).unwrap();
        assert_eq!(state.put_table(LogIndex::new(10), planned.clone()), Err(Rejection::Stale));

        state.put_table(LogIndex::new(11), Table { version: 9, life: TableLife::Deleting, ..planned }).unwrap();
        assert_eq!(state.tables.with_id(ID).unwrap().progress.contents, Some(table_contents()));
        assert_eq!(state.tables.get("weather"), None);
    }

    #[test]
    fn a_name_is_taken_once_and_one_user_gets_half_of_the_tables() {
        let mut state = ClusterState::founded("c".to_owned());
        let mut put = |id: u32, name: u32, user| {
            let table = Table { creator: Some(Owner::user(user)), ..table(TableId(id.into()), &name.to_string()) };
            state.put_table(LogIndex::new(id.into()), table)
        };
        (1..=TABLES_MAX / 2).for_each(|id| put(id, id, "ada").unwrap());
        assert_eq!(put(TABLES_MAX, TABLES_MAX, "ada"), Err(Rejection::Stale));
        assert_eq!(put(TABLES_MAX, 1, "bob"), Err(Rejection::Stale));
        assert_eq!(put(TABLES_MAX, TABLES_MAX, "bob"), Ok(()));
    }
}
