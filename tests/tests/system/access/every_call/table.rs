//! Reads the table of calls. The head of its file explains the columns.

use std::collections::BTreeMap;

use serde_json::{Value, json};

pub(super) const FILE: &str = "tests/tests/system/access/every_call/calls.txt";

pub(super) struct Table {
    /// The first column of a row in the pages about limits, by the short name that the calls use.
    pub(super) bounds: BTreeMap<String, String>,
    rows: Vec<Row>,
}

pub(super) struct Row {
    section: String,
    pub(super) call: String,
    pub(super) right: Right,
    /// The values that the call needs instead of the generic ones.
    pub(super) input: Value,
}

#[derive(Debug)]
pub(super) enum Right {
    /// An action and the kind of its resource, such as `Publish stream`.
    Needed(String),
    /// The server records no denial. It leaves out or refuses what the user may not see.
    Filtered,
    /// The call concerns no data of other users.
    None,
}

impl Table {
    pub(super) fn read() -> Self {
        let mut table = Self { bounds: BTreeMap::new(), rows: Vec::new() };
        let text = super::read(FILE);
        let mut section = "";
        for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            if line.starts_with('[') {
                section = line.trim_matches(['[', ']']);
            } else if section == "bounds" {
                let (name, limit) = line.split_once(" = ").unwrap_or_else(|| panic!("`{line}` is no bound"));
                table.bounds.insert(name.trim().to_owned(), limit.to_owned());
            } else {
                table.rows.push(table.parse_row(section, line));
            }
        }
        table
    }

    pub(super) fn rows_of(self, section: &'static str) -> impl Iterator<Item = Row> {
        self.rows.into_iter().filter(move |row| row.section == section)
    }

    fn parse_row(&self, section: &str, line: &str) -> Row {
        let columns = Vec::from_iter(line.splitn(5, '|').map(str::trim));
        let [call, right, memory, work, ref input @ ..] = columns[..] else {
            panic!("`{line}` needs a call, a right, a bound on memory and a bound on work");
        };
        let is_for_operators = work == "operator" && right.ends_with(" cluster");
        for bound in memory.split(", ").chain(work.split(", ").filter(|_| !is_for_operators)) {
            assert!(self.bounds.contains_key(bound), "`{call}` has the bound `{bound}`, which is not in `[bounds]`");
        }
        let right = match right {
            "filtered" => Right::Filtered,
            "none" => Right::None,
            needed => Right::Needed(needed.to_owned()),
        };
        let input = match input.first() {
            Some(text) => serde_json::from_str(text).unwrap_or_else(|error| panic!("the input of `{call}`: {error}")),
            None => json!({}),
        };
        Row { section: section.to_owned(), call: call.to_owned(), right, input }
    }
}
