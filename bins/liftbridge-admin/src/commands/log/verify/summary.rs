//! The output of `log verify` for many logs: a line for each log, details of the damaged ones, and a total.

use serde::Serialize;

use crate::commands::log::directory::FoundLog;
use crate::commands::log::verify::verdict::Verdict;
use crate::failure::Failure;
use crate::output::{Format, Output, table};

const COLUMNS: [&str; 6] = ["STREAM", "PARTITION", "OFFSETS", "RECORDS", "BYTES", "RESULT"];

/// The result for one log with the name of the log, as JSON.
#[derive(Debug, Serialize)]
pub(super) struct VerifiedLog<'a> {
    directory: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    stream: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    partition: Option<u32>,
    #[serde(flatten)]
    verdict: &'a Verdict,
}

impl<'a> VerifiedLog<'a> {
    pub(super) fn new(log: &'a FoundLog, verdict: &'a Verdict) -> Self {
        let directory = log.directory.display().to_string();
        Self { directory, stream: log.name.stream(), partition: log.name.partition(), verdict }
    }
}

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
}

impl Summary {
    pub(super) fn add(&mut self, log: &FoundLog, verdict: Verdict, output: &mut Output) -> Result<(), Failure> {
        let ranges = verdict.damaged_ranges();
        self.is_in_use |= verdict.is_in_use();
        self.records += verdict.records();
        self.bytes += verdict.bytes();
        self.damaged_logs += usize::from(ranges > 0);
        self.damaged_ranges += ranges;
        if output.format() == Format::Json {
            output.json(&VerifiedLog::new(log, &verdict))?;
            return output.flush();
        }
        let result = if ranges == 0 { "ok".to_owned() } else { format!("damaged places: {ranges}") };
        let (offsets, records, bytes) = (verdict.offsets_text(), verdict.records(), verdict.bytes());
        self.add_row(log, [offsets, records.to_string(), bytes.to_string(), result]);
        if ranges > 0 {
            self.details.push(format!("{}, in `{}`:\n{}", log.title(), log.directory.display(), verdict.damage_text()));
        }
        Ok(())
    }

    /// Counts a log that could not be read. The error is already reported.
    pub(super) fn add_unread(&mut self, log: &FoundLog) {
        self.unread_logs += 1;
        let [unknown, result] = ["?", "cannot be read"].map(str::to_owned);
        self.add_row(log, [unknown.clone(), unknown.clone(), unknown, result]);
    }

    fn add_row(&mut self, log: &FoundLog, cells: [String; 4]) {
        self.rows.push(log.name.cells().into_iter().chain(cells).collect());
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

    pub(super) fn text(&self) -> String {
        let log_count = self.rows.len();
        let mut parts = vec![table(&COLUMNS, self.rows.iter().cloned())];
        parts.extend(self.details.iter().cloned());
        let mut result = match self.damaged_logs {
            0 if self.unread_logs == 0 => "every checksum is right".to_owned(),
            damaged => format!("damaged logs: {damaged}, damaged places: {}", self.damaged_ranges),
        };
        if self.unread_logs > 0 {
            result += &format!(", logs that cannot be read: {}", self.unread_logs);
        }
        let in_use =
            if self.is_in_use { "a server is using this directory: this is how it was at one moment\n" } else { "" };
        parts.push(format!("{in_use}{log_count} logs, {} records, {} bytes: {result}", self.records, self.bytes));
        parts.join("\n\n")
    }
}
