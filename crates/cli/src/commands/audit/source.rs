//! Where records come from: a server's audit directory, or the stream `__audit`.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures_util::StreamExt;
use liftbridge_audit::{FileError, Reader, Record, files_in};
use liftbridge_client::{Client, Offset, RouteError, Start, Stop, Subscribe, SubscribeError, Subscription};

use crate::arguments::ConnectionArguments;
use crate::failure::Failure;
use crate::output::printable;

const AUDIT: &str = "__audit";
/// How often a directory is asked for new lines.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// For how many servers duplicates are left out.
const SERVERS_MAX: usize = 10_000;

/// Which records a command reads.
#[derive(Debug, clap::Args)]
pub(super) struct Selection {
    /// A server's audit directory. Without it, the records of all servers come from the stream `__audit`.
    #[arg(value_name = "DIRECTORY")]
    directory: Option<PathBuf>,
    /// Only records of these classes.
    #[arg(long, value_delimiter = ',', value_parser = ["login", "denied", "change", "data", "system"])]
    class: Vec<String>,
    /// Only records about this user.
    #[arg(long, value_name = "NAME")]
    of: Option<String>,
}

impl Selection {
    fn has(&self, record: &Record) -> bool {
        (self.class.is_empty() || self.class.contains(&record.class)) && (self.of.is_none() || self.of == record.user)
    }
}

/// The messages of `__audit`, up to its present end or without an end.
pub(super) struct StreamLines {
    client: Client,
    subscription: Option<Subscription>,
    start: Start,
}

impl StreamLines {
    pub(super) async fn open(connection: &ConnectionArguments) -> Result<Self, Failure> {
        let mut lines = Self { client: connection.connect().await?, subscription: None, start: Start::Earliest };
        lines.subscribe(Stop::Latest).await?;
        Ok(lines)
    }

    async fn subscribe(&mut self, stop: Stop) -> Result<(), Failure> {
        self.subscription = match self.client.subscribe(Subscribe::new(AUDIT).start(self.start).stop(stop)).await {
            Ok(subscription) => Some(subscription),
            Err(SubscribeError::NothingToRead { .. }) => None,
            Err(SubscribeError::Route(RouteError::UnknownStream { .. })) => {
                let reason = "there is no such stream, or you may not read it; set `audit.stream: true` on the servers, and \
                              run `acl add NAME --allow read --stream __audit`";
                return Err(Failure::BadInput { place: format!("`{AUDIT}`"), reason: reason.to_owned() });
            }
            Err(error) => return Err(error.into()),
        };
        Ok(())
    }

    pub(super) async fn next(&mut self) -> Result<Option<Vec<u8>>, Failure> {
        let Some(subscription) = &mut self.subscription else { return Ok(None) };
        let Some(message) = subscription.next().await.transpose()? else { return Ok(None) };
        self.start = Start::Offset(Offset::new(message.offset.get().saturating_add(1)));
        Ok(Some(message.value.into()))
    }
}

enum Lines {
    Files { reader: Reader, waiting: std::vec::IntoIter<Vec<u8>> },
    Stream(Box<StreamLines>),
}

/// The selected records, oldest first.
pub(super) struct Source<'a> {
    selection: &'a Selection,
    lines: Lines,
    follows: bool,
    /// The last `seq` and time of each server. The stream may have a record more than once.
    seen: HashMap<String, (u64, String)>,
}

impl<'a> Source<'a> {
    pub(super) async fn open(selection: &'a Selection, connection: &ConnectionArguments) -> Result<Self, Failure> {
        let lines = match &selection.directory {
            Some(directory) => {
                audit_files(directory)?;
                Lines::Files { reader: Reader::new(directory.clone(), 1), waiting: Vec::new().into_iter() }
            }
            None => Lines::Stream(Box::new(StreamLines::open(connection).await?)),
        };
        Ok(Self { selection, lines, follows: false, seen: HashMap::new() })
    }

    /// From now on, `next` waits for new records.
    pub(super) async fn follow(&mut self) -> Result<(), Failure> {
        self.follows = true;
        match &mut self.lines {
            Lines::Files { .. } => Ok(()),
            Lines::Stream(stream) => stream.subscribe(Stop::OnCancel).await,
        }
    }

    /// The next record, and its line in a form that is safe on a terminal.
    pub(super) async fn next(&mut self) -> Result<Option<(Record, String)>, Failure> {
        while let Some(line) = self.next_line().await? {
            let Some(record) = Record::parse(&line) else { continue };
            if self.is_new(&record) && self.selection.has(&record) {
                return Ok(Some((record, printable(&String::from_utf8_lossy(&line)))));
            }
        }
        Ok(None)
    }

    async fn next_line(&mut self) -> Result<Option<Vec<u8>>, Failure> {
        match &mut self.lines {
            Lines::Stream(stream) => stream.next().await,
            Lines::Files { reader, waiting } => loop {
                if waiting.len() == 0 {
                    *waiting = reader.read(u64::MAX).map_err(|error| unreadable(&error))?.into_iter();
                }
                match waiting.next() {
                    None if self.follows => tokio::time::sleep(POLL_INTERVAL).await,
                    line => return Ok(line),
                }
            },
        }
    }

    /// A server that has lost its directory counts from 1 again. Its later times tell those records from duplicates.
    fn is_new(&mut self, record: &Record) -> bool {
        let last = self.seen.get(&record.server);
        let is_new = last.is_none_or(|(seq, time)| record.seq > *seq || (record.seq == 1 && record.time > *time));
        if is_new && (last.is_some() || self.seen.len() < SERVERS_MAX) {
            self.seen.insert(record.server.clone(), (record.seq, record.time.clone()));
        }
        is_new
    }
}

/// The audit files of a directory. There is at least one.
pub(super) fn audit_files(directory: &Path) -> Result<Vec<PathBuf>, Failure> {
    let files = files_in(directory).map_err(|error| unreadable(&error))?;
    if files.is_empty() {
        let reason = "it has no audit files; name the directory of `audit.file`, by default DATA/audit".to_owned();
        return Err(Failure::BadInput { place: format!("`{}`", directory.display()), reason });
    }
    Ok(files.into_iter().map(|(_, path)| path).collect())
}

fn unreadable(error: &FileError) -> Failure {
    Failure::BadInput { place: "the audit log".to_owned(), reason: error.to_string() }
}
