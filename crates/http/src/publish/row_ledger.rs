//! Which rows of a request are stored. Partitions answer at their own pace, so these need not be the first rows.

use std::collections::VecDeque;

use crate::refusal::RowLists;

/// The most ranges that an answer lists exactly.
const RANGES_MAX: usize = 10_000;
/// How many rows may be taken after one that has no outcome yet.
const OPEN_ROWS_MAX: usize = 256 * 1024;

/// What is known about a good row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RowOutcome {
    /// The broker does not have it yet.
    Gathered,
    /// The broker has it, and has not answered.
    UnderWay,
    Stored,
    Refused,
    Unknown,
}

/// The fates of the rows. A ticket counts the good rows from 0, and a row's number counts all rows from 1.
#[derive(Debug, Default)]
pub(super) struct RowLedger {
    /// The rows from the first one without an outcome.
    open: VecDeque<OpenRow>,
    first_open_ticket: usize,
    lists: RowLists,
    /// The rows that did not fit into the lists.
    unlisted: Option<[u64; 2]>,
}

#[derive(Debug)]
struct OpenRow {
    number: u64,
    fate: RowOutcome,
}

impl RowLedger {
    /// Takes the row with the next ticket.
    pub(super) fn add(&mut self, number: u64) {
        self.open.push_back(OpenRow { number, fate: RowOutcome::Gathered });
    }

    pub(super) fn note(&mut self, ticket: usize, fate: RowOutcome) {
        if let Some(row) = ticket.checked_sub(self.first_open_ticket).and_then(|at| self.open.get_mut(at)) {
            row.fate = fate;
        }
        while let Some(row) =
            self.open.pop_front_if(|row| !matches!(row.fate, RowOutcome::Gathered | RowOutcome::UnderWay))
        {
            self.first_open_ticket += 1;
            self.list(&row);
        }
    }

    /// Whether further rows must wait for the outcome of the oldest one.
    pub(super) fn is_full(&self) -> bool {
        self.open.len() > OPEN_ROWS_MAX
    }

    pub(super) fn finish(mut self) -> RowLists {
        while let Some(row) = self.open.pop_front() {
            self.list(&row);
        }
        self.lists.unknown_rows.extend(self.unlisted);
        self.lists
    }

    fn list(&mut self, &OpenRow { number, fate }: &OpenRow) {
        let has_room = self.lists.stored_rows.len() + self.lists.unknown_rows.len() < RANGES_MAX;
        let ranges = match fate {
            RowOutcome::Gathered | RowOutcome::Refused => return,
            RowOutcome::Stored => &mut self.lists.stored_rows,
            RowOutcome::UnderWay | RowOutcome::Unknown => &mut self.lists.unknown_rows,
        };
        match ranges.last_mut() {
            Some([_, last]) if *last + 1 == number => *last = number,
            _ if has_room => ranges.push([number, number]),
            _ => self.unlisted.get_or_insert([number, number])[1] = number,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outcomes_in_any_order_give_ranges_of_rows() {
        let mut ledger = RowLedger::default();
        // Row 3 is bad, and row 8 is never handed over.
        [1, 2, 4, 5, 6, 7, 8].into_iter().for_each(|number| ledger.add(number));
        let fates = [
            RowOutcome::Stored,
            RowOutcome::Stored,
            RowOutcome::Refused,
            RowOutcome::Stored,
            RowOutcome::Unknown,
            RowOutcome::UnderWay,
        ];
        fates.into_iter().enumerate().rev().for_each(|(ticket, fate)| ledger.note(ticket, fate));
        assert_eq!(ledger.finish(), RowLists { stored_rows: vec![[1, 2], [5, 5]], unknown_rows: vec![[6, 7]] });
    }

    #[test]
    fn rows_beyond_the_limit_of_ranges_are_one_unknown_range() {
        let mut ledger = RowLedger::default();
        for ticket in 0..30_000 {
            ledger.add(ticket as u64 + 1);
            ledger.note(ticket, if ticket % 2 == 0 { RowOutcome::Stored } else { RowOutcome::Refused });
        }
        let lists = ledger.finish();
        assert_eq!((lists.stored_rows.len(), lists.unknown_rows), (RANGES_MAX, vec![[20_001, 29_999]]));
    }
}
