//! The three formats of exported messages. `message_view` has the parts that `subscribe` also uses.

use clap::ValueEnum;
use liftbridge_commitlog::Record;
use liftbridge_ingest_formats::{Cells, ExportedMessage};
use liftbridge_log_tools::LogName;
use liftbridge_types::Message;
use serde::Serialize;

use crate::failure::Failure;
use crate::message_view::MessageView;
use crate::output::Output;

/// How messages are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Form {
    /// An object on a line, as `subscribe --format json` has it.
    Json,
    /// Each value and a line feed.
    Values,
    /// A record of CSV with offset, timestamp, key, value and headers; what is not text is in base64, with that in
    /// front. A cell that a spreadsheet would take for a formula begins with `'`.
    Csv,
}

/// A message with the name of its stream.
#[derive(Debug, Serialize)]
struct NamedView<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    stream: Option<&'a str>,
    #[serde(flatten)]
    message: MessageView<'a>,
}

impl Form {
    /// Writes the header line, if the format has one. If `has_names`, each message also names its stream and
    /// partition.
    pub(super) fn write_header(self, has_names: bool, output: &mut Output) -> Result<(), Failure> {
        match self {
            Self::Csv => output.bytes(Cells::Exact.export_header(has_names).as_bytes()),
            Self::Json | Self::Values => Ok(()),
        }
    }

    pub(super) fn write(
        self,
        record: Record,
        name: Option<&LogName>,
        cells: Cells,
        output: &mut Output,
    ) -> Result<(), Failure> {
        let (stream, partition) = (name.and_then(LogName::stream), name.and_then(LogName::partition));
        match self {
            Self::Values => output.bytes_line(&record.value),
            Self::Json => {
                output.json(&NamedView { stream, message: MessageView { partition, ..MessageView::stored(&record) } })
            }
            Self::Csv => {
                let partition = partition.map(|number| number.to_string()).unwrap_or_default();
                let place = [stream.unwrap_or_default(), &partition];
                let Record { offset, time, key, value, headers } = record;
                let message = ExportedMessage { time, message: Message { key, value, headers } };
                output.bytes(message.row(if name.is_some() { &place } else { &[] }, offset, cells).as_bytes())
            }
        }
    }
}
