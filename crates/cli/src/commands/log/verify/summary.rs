//! The output of `log verify` for many logs: a line for each log, details of the damaged ones, and a total.

use liftbridge_log_tools::{FoundLog, Verdict};

use crate::commands::log::shown::{OfLog, row};
use crate::commands::log::verify::verdict::damage_text;
use crate::failure::Failure;
use crate::output::{Format, Output, table};

const COLUMNS: [&str; 6] = ["STREAM", "PARTITION", "OFFSETS", "RECORDS", "BYTES", "RESULT"];

/// The sum over the logs so far.
#[derive(Debug, Default)]
pub(super) struct Summary {
    rows: Vec<Vec<String>>,
    details: Vec<String>,
    is_in_use: bool,
    records: u64,
    bytes: u64,
    damaged_logs: usize,
    damaged_ranges: usize,
    unread_logs: usize,
    logs_without_producers: usize,
}

impl Summary {
    pub(super) fn add(&mut self, log: &FoundLog, verdict: Verdict, output: &mut Output) -> Result<(), Failure> {
        let ranges = verdict.damaged_ranges;
        self.is_in_use |= verdict.in_use;
        self.records += verdict.records;
        self.bytes += verdict.bytes;
        self.damaged_logs += usize::from(ranges > 0);
        self.damaged_ranges += ranges;
        self.logs_without_producers += usize::from(verdict.producers_damaged);
        if output.format() == Format::Json {
            output.json(&OfLog::new(log, &verdict))?;
            return output.flush();
        }
        let result = match ranges {
            0 if verdict.producers_damaged => "the file `producers` is damaged or lost".to_owned(),
            0 => "ok".to_owned(),
            _ => format!("damaged places: {ranges}"),
        };
        let Verdict { start, end, records, bytes, .. } = verdict;
        self.rows.push(row(log, [format!("{start}..{end}"), records.to_string(), bytes.to_string(), result]));
        if ranges > 0 {
            self.details.push(format!("{}, in `{}`:\n{}", log.title(), log.directory.display(), damage_text(&verdict)));
        }
        Ok(())
    }

    pub(super) fn add_damaged_journal_files(&mut self, count: usize) {
        self.damaged_ranges += count;
    }

    /// Counts a log that could not be read. The error is already reported.
    pub(super) fn add_unread(&mut self, log: &FoundLog) {
        self.unread_logs += 1;
        self.rows.push(row(log, ["?", "?", "?", "cannot be read"].map(str::to_owned)));
    }

    /// Prints the details and the total. Returns the number of damaged ranges.
    pub(super) fn finish(self, output: &mut Output) -> Result<usize, Failure> {
        if output.format() == Format::Table {
            output.line(&self.text())?;
        }
        output.flush()?;
        match self.unread_logs {
            0 => Ok(self.damaged_ranges),
            broken_off => {
                Err(Failure::NotAllRead { damaged: self.damaged_ranges as u64, broken_off: broken_off as u64 })
            }
        }
    }

    fn text(&self) -> String {
        let log_count = self.rows.len();
        let mut parts = vec![table(&COLUMNS, self.rows.iter().cloned())];
        parts.extend(self.details.iter().cloned());
        let mut result = match self.damaged_logs {
            0 if self.damaged_ranges == 0 && self.unread_logs == 0 && self.logs_without_producers == 0 => {
                "every checksum is right".to_owned()
            }
            damaged => format!("damaged logs: {damaged}, damaged places: {}", self.damaged_ranges),
        };
        if self.unread_logs > 0 {
            result += &format!(", logs that cannot be read: {}", self.unread_logs);
        }
        if self.logs_without_producers > 0 {
            result += &format!(", damaged or lost files `producers`: {}", self.logs_without_producers);
        }
        let in_use =
            if self.is_in_use { "a server is using this directory: this is how it was at one moment\n" } else { "" };
        parts.push(format!("{in_use}{log_count} logs, {} records, {} bytes: {result}", self.records, self.bytes));
        parts.join("\n\n")
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_log_tools::LogName;

    use super::*;

    #[test]
    fn a_data_directory_has_a_line_for_each_log_details_of_the_damaged_ones_and_a_total() {
        let mut summary = Summary::default();
        for (name, damaged_ranges) in
            [(LogName::Metadata, 0), (LogName::Partition { stream: "orders-eu".to_owned(), partition: 3 }, 1)]
        {
            let verdict = Verdict { end: 40, records: 39, damaged_ranges, ..Verdict::default() };
            summary.add(&FoundLog { directory: "d".into(), name }, verdict, &mut Output::new(Format::Table)).unwrap();
        }
        let text = summary.text();
        let rows = Vec::from_iter(text.lines().map(|line| Vec::from_iter(line.split_whitespace()).join(" ")));
        assert_eq!(rows[1..3], ["(metadata) - 0..40 39 0 ok", "orders-eu 3 0..40 39 0 damaged places: 1"]);
        assert!(text.contains("partition 3 of stream `orders-eu`, in `d`") && text.contains("GOOD AGAIN AT"), "{text}");
        assert!(text.ends_with("2 logs, 78 records, 0 bytes: damaged logs: 1, damaged places: 1"), "{text}");
    }

    #[test]
    fn a_damaged_journal_is_counted() {
        let mut summary = Summary::default();
        summary.add_damaged_journal_files(1);
        let text = summary.text();
        assert!(text.ends_with("damaged places: 1"), "{text}");
    }

    #[test]
    fn a_lost_file_of_producers_is_named_in_its_line_and_in_the_total() {
        let mut summary = Summary::default();
        let log = FoundLog { directory: "d".into(), name: LogName::Metadata };
        let verdict = Verdict { producers_damaged: true, ..Verdict::default() };
        summary.add(&log, verdict, &mut Output::new(Format::Table)).unwrap();
        let text = summary.text();
        assert!(text.contains("the file `producers` is damaged or lost"), "{text}");
        assert!(text.ends_with("damaged places: 0, damaged or lost files `producers`: 1"), "{text}");
    }
}
