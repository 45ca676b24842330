//! `import`: takes over the streams and cursors from the data directories of stopped Go servers.

mod into_archive;
mod into_cluster;

use std::path::PathBuf;

use liftbridge_go_directory::{GoCluster, GoCursor, GoKey, GoPartition, Reading, Source, Tally};
use liftbridge_types::{Offset, matches_name};
use serde::Serialize;

use super::log::key_in_environment;
use crate::arguments::ConnectionArguments;
use crate::failure::Failure;
use crate::output::{Output, printable, table};
use crate::values;

#[derive(Debug, clap::Args)]
pub(crate) struct ImportArguments {
    /// The data directory of a stopped Go server, or a copy. Of a cluster, give those of all servers.
    #[arg(required = true, value_name = "DIR")]
    directories: Vec<PathBuf>,
    /// Write an archive for `restore` to this store, as in `s3://bucket/prefix`. Then no server is needed.
    #[arg(long, value_parser = super::restore::store_url, value_name = "URL")]
    to: Option<String>,
    /// Leave out the messages that the Go server had not noted as committed. It notes them every 5 s.
    #[arg(long)]
    committed_only: bool,
    /// Only these streams; `*` stands for any text.
    #[arg(long, value_delimiter = ',', value_name = "NAMES")]
    streams: Vec<String>,
    /// Fail if `LIFTBRIDGE_ENCRYPTION_KEY` does not open a value, whatever the settings of its stream say.
    #[arg(long)]
    encrypted: bool,
    /// Read everything and show what would be imported, but change nothing.
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, Default, Serialize)]
struct Report {
    done: bool,
    /// The id for `restore --cluster`, after `--to`.
    cluster: Option<String>,
    partitions: Vec<PartitionView>,
    cursors: usize,
    notes: Vec<String>,
}

#[derive(Debug, Serialize)]
struct PartitionView {
    stream: String,
    partition: u32,
    start: u64,
    /// The offset after the last message in the directory.
    end: u64,
    committed_end: Option<u64>,
    messages: u64,
    raised_times: u64,
    directory: String,
}

pub(crate) async fn run(
    arguments: &ImportArguments,
    connection: &ConnectionArguments,
    output: &mut Output,
) -> Result<(), Failure> {
    let key_bytes = key_in_environment();
    let key = key_bytes.as_deref().map(GoKey::new).transpose()?;
    let cluster = GoCluster::open(&arguments.directories)?;
    if let Some(unused) =
        arguments.streams.iter().find(|it| !cluster.streams().any(|stream| matches_name(it, &stream.name)))
    {
        return Err(Failure::NoSuchStream { name: unused.clone() });
    }
    let is_wanted =
        |name: &str| arguments.streams.is_empty() || arguments.streams.iter().any(|it| matches_name(it, name));
    let mut report = Report { done: !arguments.dry_run, ..Report::default() };
    let (is_encrypted, committed_only, now) = (arguments.encrypted, arguments.committed_only, Some(values::now()));
    let reading = Reading { key, is_encrypted, committed_only, now, ..Reading::default() };
    let wanted = cluster.streams().filter(|stream| is_wanted(&stream.name));
    let sources = wanted.map(|stream| Source::survey(&cluster, stream, &reading, &mut report.notes));
    let sources = sources.collect::<Result<Vec<_>, _>>()?;
    let (mut cursors, notes) = cluster.cursors(reading.key.as_ref())?;
    cursors.retain(|cursor| has_partition(&sources, cursor));
    report.notes.extend(notes);
    report.cursors = cursors.len();
    match &arguments.to {
        _ if arguments.dry_run => read_only(&sources, &mut report)?,
        Some(url) => into_archive::run(url, key_bytes.as_deref(), &sources, cursors, &mut report).await?,
        None => into_cluster::run(&connection.connect().await?, &sources, &cursors, &mut report).await?,
    }
    output.result(&report, || report.text())
}

fn has_partition(sources: &[Source], cursor: &GoCursor) -> bool {
    let source = sources.binary_search_by_key(&cursor.stream.as_str(), |source| source.name.as_str());
    source.is_ok_and(|found| sources[found].has_partition(cursor.partition))
}

fn read_only(sources: &[Source], report: &mut Report) -> Result<(), Failure> {
    for source in sources {
        for (id, partition) in source.numbered() {
            let mut batches = source.batches(id, partition)?;
            while batches.next_batch()?.is_some() {}
            report.add(source, id.get(), partition, batches.tally());
        }
    }
    Ok(())
}

impl Report {
    fn add(&mut self, source: &Source, number: u32, partition: &GoPartition, tally: Tally) {
        let (Tally { messages, raised_times, replaced }, directory) =
            (tally, partition.directory.display().to_string());
        if replaced > 0 {
            self.notes.push(format!(
                "`{directory}`: {replaced} messages are left out, because later ones have their offsets"
            ));
        }
        self.partitions.push(PartitionView {
            stream: source.name.to_string(),
            partition: number,
            start: partition.start.get(),
            end: partition.end.get(),
            committed_end: partition.committed_end.map(Offset::get),
            messages,
            raised_times,
            directory,
        });
    }

    fn text(&self) -> String {
        let row = |it: &PartitionView| {
            let numbers =
                [it.partition.into(), it.start, it.end, it.committed_end.unwrap_or(0), it.messages, it.raised_times];
            [it.stream.clone()]
                .into_iter()
                .chain(numbers.map(|number| number.to_string()))
                .chain([it.directory.clone()])
                .collect()
        };
        let header = ["STREAM", "PARTITION", "START", "END", "COMMITTED", "MESSAGES", "RAISED TIMES", "FROM"];
        let mut lines = vec![table(&header, self.partitions.iter().map(row)), String::new()];
        lines.extend(self.notes.iter().map(|note| format!("note: {}", printable(note))));
        let messages: u64 = self.partitions.iter().map(|partition| partition.messages).sum();
        let verb = if self.done { "imported" } else { "would import" };
        let archive = self.cluster.as_ref().map(|id| format!(" into the archive of cluster {id}")).unwrap_or_default();
        lines.push(format!("{verb} {messages} messages and {} cursors{archive}", self.cursors));
        lines.join("\n")
    }
}
