//! Tables and pools that all users share: who holds how much of one, and how operators learn that it is full.
//!
//! The code that keeps a table describes it as a [`SharedTable`], calls [`SharedTables::watch`] once, and
//! [`SharedTables::refused`] for each refusal. Health, the console, the metrics and the log follow from that. A table
//! is asked for its use at each look, so it is no longer shown as soon as it has room.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use liftbridge_auth::{Owner, Share};
use parking_lot::Mutex;
use tokio::time::Instant;

const TABLE_USED: &str = "liftbridge_table_used_ratio";
const TABLE_FULL: &str = "liftbridge_table_full";
const TABLE_REFUSED: &str = "liftbridge_table_refused_total";

/// Begins a line about a server that is no reason to call the cluster degraded. `liftbridge-admin` knows it, too.
pub const WARNING_PREFIX: &str = "warning: ";
/// The log has at most one refusal of each table in this time.
const LOG_PAUSE: Duration = Duration::from_secs(60);
/// An owner is at the end of its share when it cannot take this part of the table any more. Entries differ in size,
/// so a share is seldom used to the last byte.
const RESERVE_DIVISOR: u64 = 64;

/// What operators are told about a table.
#[derive(Debug, PartialEq, Eq)]
pub struct SharedTable {
    /// Its value of the label `table`, such as `cursors`.
    pub label: &'static str,
    /// Its name in a sentence, such as `the memory for cursors`.
    pub name: &'static str,
    /// What its size counts, such as `bytes`.
    pub unit: &'static str,
    /// What an operator can do to free room.
    pub remedy: &'static str,
}

/// How full a table is, or one part of a table whose parts have a size each.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableUse {
    /// The owner that holds the most. `None` = no entry has an owner.
    pub owner: Option<Owner>,
    /// The size, the use, and what that owner holds.
    pub share: Share,
}

impl TableUse {
    fn reserve(&self) -> u64 {
        self.share.size.div_ceil(RESERVE_DIVISOR)
    }

    fn is_share_used_up(&self) -> bool {
        !self.share.allows(self.reserve())
    }

    /// Whether an owner that holds nothing is refused soon.
    fn is_full(&self) -> bool {
        !Share { held: 0, ..self.share }.allows(self.reserve())
    }

    /// One user at the end of its share harms no other user. So that is a warning: otherwise any user could hold up
    /// a rolling restart, which waits for a healthy cluster.
    fn line(&self, SharedTable { name, unit, remedy, .. }: &SharedTable) -> Option<String> {
        let Share { size, used, held } = self.share;
        let owner = self.owner.as_ref().map_or_else(|| "a client".to_owned(), Owner::to_string);
        if self.is_full() {
            let holder = self.owner.as_ref().map(|_| format!(", and {owner} holds {held}")).unwrap_or_default();
            return Some(format!("{name} is full: {used} of {size} {unit} are used{holder}; {remedy}"));
        }
        let warning = format!("{owner} is at the end of its share of {name}, with {held} {unit}; {remedy}");
        self.is_share_used_up().then(|| format!("{WARNING_PREFIX}{warning}"))
    }
}

/// What each owner holds of one table. Entries without an owner, such as those of earlier releases, count only
/// towards the use of the table.
#[derive(Clone, Debug, Default)]
pub struct Holdings {
    used: u64,
    held: BTreeMap<Owner, u64>,
}

impl Holdings {
    /// Counts an entry, without any check.
    pub fn add(&mut self, owner: Option<&Owner>, amount: u64) {
        self.used += amount;
        if let Some(owner) = owner.filter(|_| amount > 0) {
            *self.held.entry(owner.clone()).or_default() += amount;
        }
    }

    /// Takes back what [`Self::add`] has counted.
    pub fn remove(&mut self, owner: Option<&Owner>, amount: u64) {
        self.used = self.used.saturating_sub(amount);
        let Some((owner, held)) = owner.and_then(|owner| Some((owner, self.held.get_mut(owner)?))) else { return };
        *held = held.saturating_sub(amount);
        if *held == 0 {
            self.held.remove(owner);
        }
    }

    /// Counts the entries of a part of the table.
    pub fn add_all(&mut self, part: &Self) {
        part.held.iter().for_each(|(owner, held)| self.add(Some(owner), *held));
        self.add(None, part.without_owner());
    }

    /// Takes back what [`Self::add_all`] has counted.
    pub fn remove_all(&mut self, part: &Self) {
        part.held.iter().for_each(|(owner, held)| self.remove(Some(owner), *held));
        self.remove(None, part.without_owner());
    }

    fn without_owner(&self) -> u64 {
        self.used.saturating_sub(self.held.values().sum())
    }

    /// The same owner, in memory that its other entries use already.
    pub fn shared(&self, owner: Owner) -> Owner {
        self.held.get_key_value(&owner).map_or(owner, |(known, _)| known.clone())
    }

    /// An owner's part of a table of this size.
    pub fn share(&self, owner: Option<&Owner>, size: u64) -> Share {
        Share { size, used: self.used, held: owner.and_then(|owner| self.held.get(owner)).copied().unwrap_or(0) }
    }

    /// The use of a table of this size.
    pub fn table_use(&self, size: u64) -> TableUse {
        let owner = self.held.iter().max_by_key(|(_, held)| **held).map(|(owner, _)| owner);
        TableUse { share: self.share(owner, size), owner: owner.cloned() }
    }
}

type Look = Box<dyn Fn() -> Vec<TableUse> + Send + Sync>;

/// The shared tables of one server.
#[derive(Default)]
pub struct SharedTables {
    watched: Mutex<BTreeMap<&'static str, (&'static SharedTable, Look)>>,
    logged_at: Mutex<BTreeMap<&'static str, Instant>>,
}

impl SharedTables {
    /// Shows a table from now on. `look` returns the use of each of its parts that this server answers for. It must
    /// be quick, and must not keep the broker alive.
    pub fn watch(&self, table: &'static SharedTable, look: impl Fn() -> Vec<TableUse> + Send + Sync + 'static) {
        self.watched.lock().insert(table.label, (table, Box::new(look)));
    }

    /// Counts a request that a table has refused, and logs it unless the log has a recent one.
    pub fn refused(&self, table: &SharedTable, owner: Option<&Owner>) {
        count_table_refusal(table.label);
        let (now, mut logged_at) = (Instant::now(), self.logged_at.lock());
        if logged_at.get(table.label).is_none_or(|at| now >= *at + LOG_PAUSE) {
            logged_at.insert(table.label, now);
            let owner = owner.map_or_else(|| "a client".to_owned(), Owner::to_string);
            tracing::warn!("{owner} is refused more of {}: {}", table.name, table.remedy);
        }
    }

    /// One line for each table that is full, and for each owner at the end of its share.
    pub fn lines(&self) -> Vec<String> {
        let lines_of = |(table, look): &(&SharedTable, Look)| {
            Vec::from_iter(worst_of_each_owner(look()).iter().filter_map(|part| part.line(table)))
        };
        self.watched.lock().values().flat_map(lines_of).collect()
    }

    /// Shows all tables to the recorder of one scrape.
    pub fn show(&self) {
        for (table, look) in self.watched.lock().values() {
            let parts = look();
            let ratios = parts.iter().map(|part| part.share.used as f64 / part.share.size.max(1) as f64);
            let ratio = ratios.fold(0.0, f64::max);
            show_table(table.label, ratio, worst_of_each_owner(parts).iter().map(|part| part.owner.as_ref()));
        }
    }
}

/// Of the parts in which an owner is at the end of its share, the fullest one.
fn worst_of_each_owner(mut parts: Vec<TableUse>) -> Vec<TableUse> {
    parts.retain(TableUse::is_share_used_up);
    parts.sort_by(|a, b| a.owner.cmp(&b.owner).then(b.share.used.cmp(&a.share.used)));
    parts.dedup_by(|a, b| a.owner == b.owner);
    parts
}

impl fmt::Debug for SharedTables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharedTables").finish_non_exhaustive()
    }
}

/// Shows the use of a shared table, and the owners at the end of their share, to the recorder of one scrape.
fn show_table<'a>(table: &'static str, used_ratio: f64, fillers: impl Iterator<Item = Option<&'a Owner>>) {
    metrics::describe_gauge!(TABLE_USED, "The used part of a table that all users share, from 0 to 1.");
    metrics::describe_gauge!(TABLE_FULL, "1 while an owner is at the end of its share of a table, or it is full.");
    metrics::gauge!(TABLE_USED, "table" => table).set(used_ratio);
    metrics::gauge!(TABLE_FULL, "table" => table, "owner" => "none").set(0.0);
    for owner in fillers {
        let owner = owner.map_or("none", Owner::as_str).to_owned();
        metrics::gauge!(TABLE_FULL, "table" => table, "owner" => owner).set(1.0);
    }
}

/// Counts a request that a shared table has refused.
fn count_table_refusal(table: &'static str) {
    metrics::describe_counter!(
        TABLE_REFUSED,
        metrics::Unit::Count,
        "Requests that a table of all users has refused, by table."
    );
    metrics::counter!(TABLE_REFUSED, "table" => table).increment(1);
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEATS: SharedTable = SharedTable { label: "seats", name: "the hall", unit: "seats", remedy: "open a door" };

    /// The lines for a table with two equal parts of 100 seats. An empty name is no owner.
    fn lines(entries: &[(&str, u64)]) -> Vec<String> {
        let (tables, mut holdings) = (SharedTables::default(), Holdings::default());
        for (name, amount) in entries {
            holdings.add((!name.is_empty()).then(|| Owner::user(name)).as_ref(), *amount);
        }
        tables.watch(&SEATS, move || vec![holdings.table_use(100); 2]);
        tables.lines()
    }

    #[test]
    fn a_used_up_share_is_a_warning_and_a_full_table_is_a_trouble() {
        assert_eq!(lines(&[("ada", 40), ("bob", 5)]), [""; 0]);
        let warning = "warning: the user `ada` is at the end of its share of the hall, with 47 seats; open a door";
        assert_eq!(lines(&[("ada", 47), ("bob", 5)]), [warning]);
        let full = "the hall is full: 99 of 100 seats are used, and the user `ada` holds 9; open a door";
        assert_eq!(lines(&[("ada", 9), ("", 90)]), [full]);
        assert_eq!(lines(&[("", 100)]), ["the hall is full: 100 of 100 seats are used; open a door"]);
    }

    #[test]
    fn an_owner_that_holds_nothing_is_forgotten() {
        let (mut holdings, ada) = (Holdings::default(), Owner::user("ada"));
        holdings.add(Some(&ada), 3);
        holdings.remove(Some(&ada), 3);
        assert_eq!(holdings.table_use(9), TableUse { owner: None, share: Share { size: 9, used: 0, held: 0 } });
    }
}
