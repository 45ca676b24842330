//! The result of verifying one log, as text.

use liftbridge_log_tools::{DamagedRange, Verdict};

use crate::output::table;

pub(super) fn text(verdict: &Verdict) -> String {
    let Verdict { files, bytes, batches, records, start, end, .. } = verdict;
    let mut text = String::new();
    if verdict.in_use {
        text += "a server is using this directory: this is how it was at one moment\n";
    }
    text += &format!(
        "{files} files, {bytes} bytes, {batches} batches, {records} records, offsets from {start} to before {end}"
    );
    if verdict.producers_damaged {
        text += "\nthe file `producers` is damaged or lost: producers without a message in the log will be forgotten";
    } else if verdict.damaged_ranges == 0 {
        text += ": every checksum is right";
    }
    match verdict.unacknowledged_bytes {
        0 => {}
        bytes if verdict.in_use => {
            text += &format!("\n{bytes} bytes at the end are of a batch that was being written, or room for one")
        }
        bytes => {
            text += &format!("\n{bytes} bytes at the end were never acknowledged; the next start cuts them");
        }
    }
    if !verdict.made_anew.is_empty() {
        // A server writes these files only from time to time.
        let missing = if verdict.in_use { "not written yet" } else { "missing" };
        text += &format!("\n{missing} or wrong, and made anew by the next start: {}", verdict.made_anew.join(", "));
    }
    if verdict.damaged_ranges > 0 {
        text += &format!("\n\n{}", damage_text(verdict));
    }
    text
}

/// The damaged ranges as a table.
pub(super) fn damage_text(verdict: &Verdict) -> String {
    table(&["DAMAGED FROM", "GOOD AGAIN AT", "FILE", "AT BYTE", "BYTES", "REASON"], verdict.damage.iter().map(row))
}

fn row(range: &DamagedRange) -> Vec<String> {
    vec![
        range.first_offset.to_string(),
        range.next_good_offset.to_string(),
        range.file.clone().unwrap_or_else(|| "-".to_owned()),
        range.file_position.map_or_else(|| "-".to_owned(), |position| position.to_string()),
        range.bytes.to_string(),
        range.reason.clone(),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_the_next_start_mends_is_named_and_a_running_server_is_mentioned_first() {
        let whole = || Verdict { records: 40, end: 40, ..Verdict::default() };
        let line = "0 files, 0 bytes, 0 batches, 40 records, offsets from 0 to before 40: every checksum is right";
        assert_eq!(text(&whole()), line);
        let torn = Verdict { unacknowledged_bytes: 9, made_anew: vec!["checkpoint".to_owned()], ..whole() };
        let expected = [
            line,
            "9 bytes at the end were never acknowledged; the next start cuts them",
            "missing or wrong, and made anew by the next start: checkpoint",
        ];
        assert_eq!(text(&torn), expected.join("\n"));
        let expected = [
            "a server is using this directory: this is how it was at one moment",
            line,
            "9 bytes at the end are of a batch that was being written, or room for one",
            "not written yet or wrong, and made anew by the next start: checkpoint",
        ];
        assert_eq!(text(&Verdict { in_use: true, ..torn }), expected.join("\n"));
        assert!(!text(&Verdict { damaged_ranges: 1, ..whole() }).contains("every checksum is right"));
    }
}
