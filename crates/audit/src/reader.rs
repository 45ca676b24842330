//! Reads the lines of a directory in order, while a server may write to it.

use std::fs::File;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::PathBuf;

use crate::chain::seq_of;
use crate::directory::{FileError, files_in};
use crate::event::LINE_BYTES_MAX;

/// How much one call returns at most.
const CHUNK_BYTES_MAX: usize = 16 * LINE_BYTES_MAX;

#[derive(Debug)]
struct FileCursor {
    first_seq: u64,
    path: PathBuf,
    /// It stays open, so that the rest of a deleted file is still read.
    file: File,
    file_position: u64,
}

/// Follows the files of one directory. It skips lines without a `seq`, and goes on after missing files.
#[derive(Debug)]
pub struct Reader {
    directory: PathBuf,
    next_seq: u64,
    place: Option<FileCursor>,
}

impl Reader {
    /// A reader that begins at the line `first_seq`, or at the next one that exists.
    pub fn new(directory: PathBuf, first_seq: u64) -> Self {
        Self { directory, next_seq: first_seq, place: None }
    }

    /// The next lines up to `last_seq`, without their line ends. None are returned if there are no more now.
    /// Blocks on file I/O.
    ///
    /// # Errors
    /// When a file cannot be read. The call can be repeated.
    pub fn read(&mut self, last_seq: u64) -> Result<Vec<Vec<u8>>, FileError> {
        while self.next_seq <= last_seq {
            // The list comes first. A file that has a successor in it gets no more lines, so none is missed.
            let files = files_in(&self.directory)?;
            let lines = self.read_in_file(last_seq)?;
            if !lines.is_empty() {
                return Ok(lines);
            }
            let next = match &self.place {
                Some(place) => files.iter().find(|(first_seq, _)| *first_seq > place.first_seq),
                None => files.iter().rfind(|(first_seq, _)| *first_seq <= self.next_seq).or(files.first()),
            };
            match next.filter(|(first_seq, _)| *first_seq <= last_seq) {
                Some((first_seq, path)) => {
                    let file = File::open(path).map_err(FileError::of("open", path))?;
                    self.place = Some(FileCursor { first_seq: *first_seq, path: path.clone(), file, file_position: 0 });
                }
                None => break,
            }
        }
        Ok(Vec::new())
    }

    fn read_in_file(&mut self, last_seq: u64) -> Result<Vec<Vec<u8>>, FileError> {
        let (mut lines, mut chunk) = (Vec::new(), vec![0; CHUNK_BYTES_MAX]);
        let Some(place) = &mut self.place else { return Ok(lines) };
        if let Some(file) = place.replacement() {
            (place.file, place.file_position) = (file, 0);
        }
        while lines.is_empty() {
            let read = place.file.read_at(&mut chunk, place.file_position);
            let read = &chunk[..read.map_err(FileError::of("read", &place.path))?];
            let Some(end) = read.iter().rposition(|byte| *byte == b'\n') else {
                if read.len() < CHUNK_BYTES_MAX {
                    break;
                }
                // No record is this long.
                place.file_position += read.len() as u64;
                continue;
            };
            for line in read[..end].split(|byte| *byte == b'\n') {
                match seq_of(line).filter(|seq| *seq >= self.next_seq && line.len() < LINE_BYTES_MAX) {
                    Some(seq) if seq == self.next_seq.max(place.first_seq) && seq > last_seq => return Ok(lines),
                    Some(seq) if seq <= last_seq => {
                        lines.push(line.to_vec());
                        self.next_seq = seq + 1;
                    }
                    // A damaged number must not hold up the lines after it.
                    Some(_) | None => {}
                }
                place.file_position += line.len() as u64 + 1;
            }
        }
        Ok(lines)
    }
}

impl FileCursor {
    /// The file that has taken its name, as after an editor has saved it. The server continues in that one.
    fn replacement(&self) -> Option<File> {
        let (named, held) = (std::fs::metadata(&self.path).ok()?, self.file.metadata().ok()?);
        (named.ino() != held.ino()).then(|| File::open(&self.path).ok()).flatten()
    }
}
