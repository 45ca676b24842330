//! The `.log` files of one partition. They are sequences of messages, with big-endian numbers.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{BufReader, Read};
use std::path::{Path, PathBuf};

use bytes::{Buf, Bytes};
use liftbridge_types::Header;

use crate::error::GoError;

/// Offset, time, leader epoch and size. The CRC does not cover them.
const FRAME_BYTES: usize = 28;
/// NATS carries no larger message.
const MESSAGE_BYTES_MAX: u32 = 80 << 20;
/// Further faults of a partition are only counted.
const FAULTS_MAX: usize = 20;

#[derive(Debug)]
pub(crate) struct GoMessage {
    pub(crate) offset: u64,
    pub(crate) time: i64,
    pub(crate) leader_epoch: u64,
    pub(crate) key: Option<Bytes>,
    pub(crate) value: Bytes,
    pub(crate) headers: Vec<Header>,
}

#[derive(Debug)]
struct OpenFile {
    path: PathBuf,
    base: u64,
    reader: BufReader<File>,
    position: u64,
    length: u64,
}

enum Step {
    Message(GoMessage),
    Damaged,
    /// The size cannot be right, so the next message cannot be found.
    Lost,
}

/// Reads the intact messages of a partition, in the order of its files.
#[derive(Debug)]
pub(crate) struct LogFiles {
    files: VecDeque<(u64, PathBuf)>,
    open: Option<OpenFile>,
    /// The first offset of the newest file, which may be empty.
    pub(crate) newest_base: u64,
    pub(crate) faults: Vec<String>,
    pub(crate) fault_count: u64,
}

impl LogFiles {
    pub(crate) fn open(directory: &Path) -> Result<Self, GoError> {
        let mut files = Vec::new();
        for entry in fs::read_dir(directory).map_err(GoError::at(directory))? {
            let path = entry.map_err(GoError::at(directory))?.path();
            let base = path.file_name().and_then(|name| name.to_str()?.strip_suffix(".log")?.parse::<i64>().ok());
            files.extend(base.and_then(|base| u64::try_from(base).ok()).map(|base| (base, path)));
        }
        files.sort();
        let newest_base = files.last().map_or(0, |(base, _)| *base);
        Ok(Self { files: files.into(), open: None, newest_base, faults: Vec::new(), fault_count: 0 })
    }

    pub(crate) fn next_message(&mut self) -> Result<Option<GoMessage>, GoError> {
        loop {
            let Some(file) = self.open.as_mut().filter(|file| file.position < file.length) else {
                let Some((base, path)) = self.files.pop_front() else { return Ok(None) };
                let file = File::open(&path).map_err(GoError::at(&path))?;
                let length = file.metadata().map_err(GoError::at(&path))?.len();
                let reader = BufReader::with_capacity(1 << 20, file);
                self.open = Some(OpenFile { path, base, reader, position: 0, length });
                continue;
            };
            let (start, rest) = (file.position, file.length - file.position);
            let (ends_file, what) = match file.step().map_err(GoError::at(&file.path))? {
                Step::Message(message) => return Ok(Some(message)),
                Step::Lost if self.files.is_empty() => {
                    (true, format!("the end is torn, and {rest} bytes are left out"))
                }
                Step::Damaged => (false, "a message has a wrong checksum, and is left out".to_owned()),
                Step::Lost => (true, format!("the file is damaged, and its last {rest} bytes are left out")),
            };
            self.fault_count += 1;
            if self.faults.len() < FAULTS_MAX {
                self.faults.push(format!("`{}`, byte {start}: {what}", file.path.display()));
            }
            if ends_file {
                self.open = None;
            }
        }
    }
}

impl OpenFile {
    fn step(&mut self) -> std::io::Result<Step> {
        let Some(rest) = (self.length - self.position).checked_sub(FRAME_BYTES as u64) else { return Ok(Step::Lost) };
        let mut frame = [0; FRAME_BYTES];
        self.reader.read_exact(&mut frame)?;
        let mut frame = &frame[..];
        let (offset, time, leader_epoch, size) = (frame.get_i64(), frame.get_i64(), frame.get_u64(), frame.get_u32());
        if size == 0 || size > MESSAGE_BYTES_MAX || u64::from(size) > rest {
            return Ok(Step::Lost);
        }
        let mut body = vec![0; size as usize];
        self.reader.read_exact(&mut body)?;
        self.position += FRAME_BYTES as u64 + u64::from(size);
        let offset = u64::try_from(offset).ok().filter(|offset| *offset >= self.base);
        Ok(offset.zip(decode_body(body.into())).map_or(Step::Damaged, |(offset, (key, value, headers))| {
            Step::Message(GoMessage { offset, time, leader_epoch, key, value, headers })
        }))
    }
}

fn decode_body(mut body: Bytes) -> Option<(Option<Bytes>, Bytes, Vec<Header>)> {
    if body.try_get_u32().ok()? != crc_fast::crc32_iscsi(&body) {
        return None;
    }
    let _version_and_attributes = body.try_get_u16().ok()?;
    let (key, value) = (nullable(&mut body).ok()?, nullable(&mut body).ok()?.unwrap_or_default());
    let mut headers = Vec::new();
    for _ in 0..body.try_get_u16().ok()? {
        let length = usize::from(body.try_get_u16().ok()?);
        let name = (length <= body.len()).then(|| body.split_to(length))?;
        headers.push(Header { name, value: nullable(&mut body).ok()?.unwrap_or_default() });
    }
    // The Go server writes them in random order. An interrupted import must make the same batches again.
    headers.sort_by(|left, right| left.name.cmp(&right.name));
    Some((key, value, headers))
}

struct TooShort;

fn nullable(body: &mut Bytes) -> Result<Option<Bytes>, TooShort> {
    match usize::try_from(body.try_get_i32().map_err(|_| TooShort)?) {
        Ok(length) if length <= body.len() => Ok(Some(body.split_to(length))),
        Ok(_) => Err(TooShort),
        Err(_) => Ok(None),
    }
}
