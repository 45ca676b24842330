//! The report by which an ordinary subscriber says that it has failed to process a message.

use serde::Deserialize;

use crate::ticket::shortened;

/// The stream to which the subscribers of a queue publish their reports.
pub fn failed_stream(queue: &str) -> String {
    format!("{queue}.failed")
}

/// The stream in which they get the reported messages again.
pub fn retry_stream(queue: &str) -> String {
    format!("{queue}.retry")
}

/// One report.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Report {
    /// The stream from which the subscriber had the message.
    pub stream: String,
    /// Its partition.
    pub partition: u32,
    /// Its offset.
    pub offset: u64,
    /// Why it has failed.
    #[serde(default)]
    pub error: String,
    /// Whether no further attempt can succeed.
    #[serde(default, rename = "final")]
    pub is_final: bool,
}

impl Report {
    /// Reads the value of a message. An error that is too long is cut.
    ///
    /// # Errors
    /// What is wrong with it, for its dead letter.
    pub fn parse(value: &[u8]) -> Result<Self, String> {
        let value = value.strip_prefix("\u{feff}".as_bytes()).unwrap_or(value);
        let malformed =
            |error| shortened(&format!("a report is JSON with `stream`, `partition` and `offset`: {error}"));
        let report: Self = serde_json::from_slice(value).map_err(malformed)?;
        Ok(Self { error: shortened(&report.error), ..report })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_needs_only_the_position_of_its_message() {
        let report = Report::parse(br#"{"stream":"orders","partition":0,"offset":7,"host":"a"}"#).unwrap();
        assert_eq!((report.offset, report.error.as_str(), report.is_final), (7, "", false));
        let long = format!(r#"{{"stream":"a","partition":0,"offset":7,"final":true,"error":"{}"}}"#, "é".repeat(999));
        assert_eq!(Report::parse(long.as_bytes()).map(|it| (it.error.len(), it.is_final)), Ok((1024, true)));
        assert!(Report::parse(br#"{"stream":"orders","offset":7}"#).unwrap_err().contains("missing field `partition`"));
    }
}
