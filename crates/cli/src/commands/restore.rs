//! `restore` and `streams mount`: create streams from an archive. The server reads the store, not this program.

use std::path::Path;

use liftbridge_client::archive::{RestoreMode, RestoreRequest, Restored, RestoredStream};
use liftbridge_client::{Client, Timestamp};
use liftbridge_types::readable_size;
use serde::Serialize;

use crate::confirmation::ConfirmationArguments;
use crate::failure::Failure;
use crate::output::{Output, printable, table};
use crate::values;

#[derive(Debug, clap::Args)]
struct SourceArguments {
    /// The store: `s3://bucket/prefix`, `gs://bucket/prefix`, `az://container/prefix` or `file:///path`. A path
    /// alone is a folder too.
    #[arg(long, value_parser = store_url, value_name = "URL")]
    from: String,
    /// Id of the cluster that wrote the archive. Needed if the store has several, unless only one has the backup.
    #[arg(long, value_name = "ID")]
    cluster: Option<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct RestoreArguments {
    #[command(flatten)]
    source: SourceArguments,
    /// Restore this backup instead of the newest state.
    #[arg(long, value_name = "NAME")]
    backup: Option<String>,
    /// Leave out the messages after this time, as in 2026-01-31T00:00:00Z.
    #[arg(long, value_parser = values::timestamp, value_name = "TIME")]
    at: Option<Timestamp>,
    /// Only these streams, and no rights; `*` stands for any text.
    #[arg(long, value_delimiter = ',', value_name = "NAMES")]
    streams: Vec<String>,
    /// New name of each stream; `%` stands for the old one, as in old-%.
    #[arg(long = "as", value_name = "NAME")]
    rename: Option<String>,
    /// Copy the messages, so that the old archive is only read and can be deleted later.
    #[arg(long, conflicts_with = "adopt")]
    copy: bool,
    /// The old cluster, which --cluster must name, is gone. If it comes back, it stops its uploads and sweeps.
    #[arg(long)]
    adopt: bool,
    /// Leave out the schemas of the archive. Needed for checked streams if this cluster has other schemas under the
    /// same ids.
    #[arg(long)]
    ignore_schemas: bool,
    /// Show what would be restored, and change nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: ConfirmationArguments,
}

#[derive(Debug, clap::Args)]
pub(crate) struct MountArguments {
    /// Name of the stream in the archive.
    stream: String,
    #[command(flatten)]
    source: SourceArguments,
    /// Name of the stream in this cluster. Default: the same.
    #[arg(long = "as", value_name = "NAME")]
    rename: Option<String>,
    /// Keep the present state instead of following. This needs the right to write to the store.
    #[arg(long)]
    pin: bool,
}

#[derive(Debug, Serialize)]
struct RestoredView {
    done: bool,
    cluster: String,
    time: String,
    streams: Vec<StreamView>,
    notes: Vec<String>,
}

#[derive(Debug, Serialize)]
struct StreamView {
    name: String,
    partitions: u32,
    messages: u64,
    bytes: u64,
    newest_time: Option<String>,
}

pub(crate) async fn run(arguments: RestoreArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let RestoreArguments { source, backup, at, streams, rename, copy, adopt, ignore_schemas, dry_run, confirmation } =
        arguments;
    let mode = match (copy, adopt) {
        (true, _) => RestoreMode::Copy,
        (_, true) => RestoreMode::Adopt,
        _ => RestoreMode::Refer,
    };
    let at = at.map(Timestamp::as_nanos);
    let request = RestoreRequest { backup, at, streams, rename, ..source.request(mode) };
    let restore = async |request: RestoreRequest| match ignore_schemas {
        true => client.archive().restore_ignoring_schemas(request).await,
        false => client.archive().restore(request).await,
    };
    if dry_run || confirmation.asks() {
        let plan = RestoredView::of(restore(RestoreRequest { dry_run: true, ..request.clone() }).await?, false);
        if dry_run {
            return output.result(&plan, || plan.text("would restore"));
        }
        confirmation.confirm_after(&plan.text("will restore"), "restore these streams")?;
    }
    let restored = RestoredView::of(restore(request).await?, true);
    output.result(&restored, || restored.text("restored"))
}

pub(super) async fn mount(arguments: MountArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let MountArguments { stream, source, rename, pin } = arguments;
    let mode = if pin { RestoreMode::MountPinned } else { RestoreMode::Mount };
    let request = RestoreRequest { streams: vec![stream], rename, ..source.request(mode) };
    let mounted = RestoredView::of(client.archive().restore(request).await?, true);
    output.result(&mounted, || mounted.text("mounted"))
}

/// The URL of a store. A path stands for a folder. `name` or `name/prefix` may be a bucket without its scheme, so it
/// counts as a path only if that folder exists.
pub(super) fn store_url(text: &str) -> Result<String, std::io::Error> {
    let path = Path::new(text);
    if text.contains("://") || !(path.is_absolute() || text.starts_with('.') || path.is_dir()) {
        return Ok(text.to_owned());
    }
    // The servers may see an absolute path that this machine does not have.
    let folder = if path.is_absolute() {
        path.to_owned()
    } else {
        path.canonicalize().or_else(|_| std::path::absolute(path))?
    };
    Ok(format!("file://{}", folder.display()))
}

impl SourceArguments {
    fn request(self, mode: RestoreMode) -> RestoreRequest {
        RestoreRequest { url: self.from, cluster_id: self.cluster, mode: mode.into(), ..RestoreRequest::default() }
    }
}

impl RestoredView {
    fn of(Restored { cluster_id, time, streams, notes }: Restored, done: bool) -> Self {
        let time_text = |nanos| values::time_text(Timestamp::from_nanos(nanos));
        let stream = |RestoredStream { name, partitions, messages, bytes, newest_time }| StreamView {
            name,
            partitions,
            messages,
            bytes,
            newest_time: newest_time.map(time_text),
        };
        Self {
            done,
            cluster: cluster_id,
            time: time_text(time),
            streams: streams.into_iter().map(stream).collect(),
            notes,
        }
    }

    fn text(&self, verb: &str) -> String {
        let row = |it: &StreamView| {
            let newest = it.newest_time.clone().unwrap_or_else(|| "none".to_owned());
            vec![it.name.clone(), it.partitions.to_string(), it.messages.to_string(), readable_size(it.bytes), newest]
        };
        let streams =
            table(&["STREAM", "PARTITIONS", "MESSAGES", "SIZE", "NEWEST MESSAGE"], self.streams.iter().map(row));
        let notes: Vec<_> = self.notes.iter().map(|note| format!("\nnote: {}", printable(note))).collect();
        format!(
            "{verb} from cluster {}, as it was at {}\n\n{streams}\n{}",
            printable(&self.cluster),
            self.time,
            notes.concat()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_a_folder_and_a_bare_name_is_not() {
        let here = std::env::current_dir().unwrap().canonicalize().unwrap();
        assert_eq!(store_url("/a/folder").unwrap(), "file:///a/folder");
        assert_eq!(store_url(".").unwrap(), format!("file://{}", here.display()));
        for unchanged in ["s3://bucket/prefix", "file:///a", "bucket/prefix"] {
            assert_eq!(store_url(unchanged).unwrap(), unchanged);
        }
    }
}
