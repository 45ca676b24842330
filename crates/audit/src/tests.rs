//! Tests of the whole log, on temporary directories.

mod files;
mod recording;
mod tampering;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use crate::directory::Limits;
use crate::file_sink::FileSink;
use crate::queue::Entry;
use crate::{Record, Summary, Verifier, VerifyError, files_in};

fn paths(directory: &Path) -> Vec<PathBuf> {
    files_in(directory).unwrap().into_iter().map(|(_, path)| path).collect()
}

fn lines(directory: &Path) -> Vec<String> {
    let text: String = paths(directory).iter().map(|path| fs::read_to_string(path).unwrap()).collect();
    text.lines().map(str::to_owned).collect()
}

fn records(directory: &Path) -> Vec<Record> {
    lines(directory).iter().map(|line| Record::parse(line.as_bytes()).unwrap()).collect()
}

fn calls(directory: &Path) -> Vec<String> {
    records(directory).into_iter().map(|record| record.call).collect()
}

fn verify(directory: &Path, copies: &[String]) -> Result<Summary, VerifyError> {
    let mut verifier = Verifier::open(&paths(directory))?;
    copies.iter().try_for_each(|copy| verifier.compare(copy.as_bytes()))?;
    verifier.finish(true)
}

#[track_caller]
fn broken_at(directory: &Path, copies: &[String]) -> u64 {
    match verify(directory, copies) {
        Err(VerifyError::Broken(broken)) => broken.seq,
        other => panic!("no break was found: {other:?}"),
    }
}

fn sink(directory: &Path) -> FileSink {
    FileSink::new(directory.to_owned(), "a", Limits::DEFAULT)
}

/// A sink that begins a new file with each write.
fn rotating_sink(directory: &Path) -> FileSink {
    FileSink::new(directory.to_owned(), "a", Limits { file_bytes: 1, ..Limits::DEFAULT })
}

fn write(sink: &mut FileSink, count: usize) {
    let entries = Vec::from_iter((0..count).map(|_| Entry::system("Test", None)));
    sink.append(&entries, SystemTime::now()).unwrap();
}
