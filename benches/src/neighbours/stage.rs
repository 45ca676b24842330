//! The server of one measurement, and what a neighbour can do to it and see of it.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use liftbridge_commitlog::{DiskVolume, Volume as _};
use parking_lot::Mutex;
use tempfile::TempDir;

use crate::directory::{file_bytes, files_below};
use crate::go_program::{GoProgram, run_step};
use crate::process::ServerProcess;
use crate::{Failure, directory};

pub(super) const STEADY_TOPIC: &str = "steady";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Server {
    Liftbridge,
    Kafka,
}

/// How Liftbridge is started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Setup {
    Defaults,
    /// It cleans its logs each second.
    Cleaning,
    /// It scrubs without a break, at the default rate.
    Scrubbing,
    /// It uploads each second to a store in a folder.
    Archiving,
    TwoServers,
}

/// A figure whose change shows that a neighbour's work was done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sign {
    /// The neighbour waits for the answers to its own requests.
    None,
    /// The size of the data, without the steady load and the journal.
    DataBytes,
    ArchiveBytes,
    OpenFiles,
    ReadBytes,
}

impl Sign {
    pub(super) fn told(self, before: u64, after: u64) -> String {
        let megabytes = |name| format!("{name} {} to {} MB", before / 1_000_000, after / 1_000_000);
        match self {
            Self::None => "-".to_owned(),
            Self::DataBytes => megabytes("data"),
            Self::ArchiveBytes => megabytes("archive"),
            Self::ReadBytes => megabytes("read"),
            Self::OpenFiles => format!("open files {before} to {after}"),
        }
    }
}

pub(super) struct Stage<'a> {
    franz: &'a GoProgram,
    kafka_address: String,
    data: PathBuf,
    /// Empty for Kafka. They end before their files are removed.
    pub(super) processes: Vec<ServerProcess>,
    scratch: TempDir,
    topics: Mutex<Vec<String>>,
}

impl<'a> Stage<'a> {
    /// Starts Liftbridge on an empty directory.
    pub(super) fn of_liftbridge(franz: &'a GoProgram, program: &Path, setup: Setup) -> Result<Self, Failure> {
        let scratch = directory::scratch()?;
        let data = scratch.path().join("data");
        let archive = scratch.path().join("archive");
        fs::create_dir(&archive)?;
        let settings = match setup {
            Setup::Defaults => String::new(),
            Setup::Cleaning => "streams.cleaner.interval: 1s".to_owned(),
            Setup::Scrubbing => "log.scrub.interval: 1s".to_owned(),
            Setup::Archiving => format!(
                "storage.tiered:\n  enabled: true\n  upload.interval: 1s\n  remote.type: local\n  remote.path: {}",
                archive.display()
            ),
            Setup::TwoServers => "clustering.listen: 127.0.0.1:0".to_owned(),
        };
        let first = ServerProcess::configured(program, &data, &settings)?;
        let mut second = None;
        if setup == Setup::TwoServers {
            let settings = format!("{settings}\nclustering.join: [\"{}\"]", first.peer_address()?);
            second = Some(ServerProcess::configured(program, &scratch.path().join("second"), &settings)?);
        }
        let kafka_address = first.kafka_address()?.to_string();
        let processes = [first].into_iter().chain(second).collect();
        Ok(Self { franz, kafka_address, data, processes, scratch, topics: Mutex::default() })
    }

    pub(super) fn of_kafka(franz: &'a GoProgram, address: &str, data: &Path) -> Result<Self, Failure> {
        Ok(Self {
            franz,
            kafka_address: address.to_owned(),
            data: data.to_owned(),
            processes: Vec::new(),
            scratch: directory::scratch()?,
            topics: Mutex::default(),
        })
    }

    pub(super) fn scratch(&self) -> &Path {
        self.scratch.path()
    }

    /// Runs a step of `benches/franz`. Returns what it prints.
    pub(super) fn run(&self, step: &str, topic: &str, flags: &str) -> Result<String, Failure> {
        let mut command = Command::new(self.franz.path());
        command.args(["-address", &self.kafka_address, "-topic", topic]).args(flags.split_whitespace());
        Ok(String::from_utf8(run_step(command, step)?.stdout)?)
    }

    /// Creates a topic, and gives each partition its first record.
    pub(super) fn create(&self, topic: &str, flags: &str) -> Result<(), Failure> {
        self.topics.lock().push(topic.to_owned());
        self.run("create", topic, flags).map(drop)
    }

    pub(super) fn delete(&self, topic: &str) -> Result<(), Failure> {
        self.topics.lock().retain(|created| created != topic);
        self.run("delete", topic, "").map(drop)
    }

    pub(super) fn delete_topics(&self) -> Result<(), Failure> {
        let topics = self.topics.lock().clone();
        topics.iter().try_for_each(|topic| self.delete(topic))
    }

    /// Makes the next reader of the stored data go to the disk.
    pub(super) fn drop_cache(&self) -> Result<(), Failure> {
        rustix::fs::sync();
        for file in files_below(&self.data) {
            let Some((folder, name)) = file.parent().zip(file.file_name().and_then(|name| name.to_str())) else {
                continue;
            };
            // The server may have removed the file meanwhile.
            if let Ok(open) = DiskVolume::new(folder).directory("").open(name) {
                open.drop_cache()?;
            }
        }
        Ok(())
    }

    pub(super) fn observe(&self, sign: Sign) -> Result<u64, Failure> {
        let server = || self.processes.first().ok_or("only Liftbridge shows this figure");
        match sign {
            Sign::None => Ok(0),
            Sign::DataBytes => Ok(log_bytes_below(&self.data)),
            Sign::ArchiveBytes => {
                Ok(files_below(&self.scratch().join("archive")).iter().map(|it| file_bytes(it)).sum())
            }
            Sign::OpenFiles => server()?.open_files(),
            Sign::ReadBytes => {
                let counts = fs::read_to_string(format!("/proc/{}/io", server()?.id()))?;
                Ok(counts
                    .lines()
                    .find_map(|line| line.strip_prefix("read_bytes: "))
                    .ok_or("no count of reads")?
                    .parse()?)
            }
        }
    }
}

fn log_bytes_below(data: &Path) -> u64 {
    let is_counted = |file: &&PathBuf| {
        let path = file.strip_prefix(data).unwrap_or(file).to_string_lossy();
        path.contains(".log") && !path.contains(STEADY_TOPIC)
    };
    files_below(data).iter().filter(is_counted).map(|file| file_bytes(file)).sum()
}
