//! The arguments that `links mirror` and `links merge` share.

use liftbridge_client::{LinkOptions, LinkStart, LogPosition};

use crate::values;

#[derive(Debug, clap::Args)]
pub(crate) struct Chosen {
    /// The link.
    pub(super) link: String,
    /// The name of a stream there; `*` stands for any text. Later streams count, too.
    streams: String,
    /// Leave out the streams there that fit this pattern; can be repeated.
    #[arg(long, value_delimiter = ',', value_name = "PATTERN")]
    exclude: Vec<String>,
    /// The name here; `%` stands for the name there.
    #[arg(long = "as", value_name = "NAME")]
    rename: Option<String>,
    /// Where new copies begin: earliest (the default); new, end or latest for only the messages from now on; or a time
    /// such as -1h. Later streams and partitions are copied from their start.
    #[arg(long, value_parser = start, allow_hyphen_values = true, value_name = "POSITION")]
    start: Option<LinkStart>,
    /// The replicas of the streams that the link creates. Default: up to 3.
    #[arg(long, value_name = "COUNT")]
    replicas: Option<u32>,
    /// When the source has lost messages: go on and say so, or stop until `links accept`.
    #[arg(long, value_parser = ["go-on", "stop"], default_value = "go-on")]
    on_gap: String,
    /// Store an encrypted stream without encryption.
    #[arg(long)]
    unencrypted: bool,
    /// Copy a stream with a schema check, although its ids mean other schemas here. Its messages are then not decoded
    /// here, and a merge skips the check.
    #[arg(long)]
    ignore_schemas: bool,
    /// Decode the messages with this cluster's registry, although the source has another one. Use it if both have the
    /// same ids, as after `schemas import`, or if the values only look as if they had ids.
    #[arg(long)]
    same_schema_ids: bool,
}

impl Chosen {
    pub(super) fn options(&self) -> LinkOptions {
        let mut options = LinkOptions::default();
        options.pattern = self.streams.clone();
        options.excluded = self.exclude.clone();
        options.rename = self.rename.clone().unwrap_or_default();
        options.start = self.start.unwrap_or_default();
        options.replicas = self.replicas.unwrap_or_default();
        options.stops_at_gap = self.on_gap == "stop";
        options.is_unencrypted = self.unencrypted;
        options.ignores_schemas = self.ignore_schemas;
        options.has_same_schema_ids = self.same_schema_ids;
        options
    }
}

fn start(text: &str) -> Result<LinkStart, String> {
    match values::position(text).map_err(|error| error.to_string())? {
        LogPosition::Earliest => Ok(LinkStart::Earliest),
        // Kafka's tools for mirroring call the end `latest`.
        LogPosition::Latest | LogPosition::End => Ok(LinkStart::End),
        LogPosition::Time(time) => Ok(LinkStart::Time(time)),
        _ => Err("a copy starts at earliest, new or a time: an offset means another message in each partition".into()),
    }
}
