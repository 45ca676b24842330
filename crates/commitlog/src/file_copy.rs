//! Copies bytes from one file of a log to another.

use std::io::{self, IoSlice};
use std::ops::Range;

use crate::bad_sectors::read_over;
use crate::error::LogError;
use crate::storage::StorageFile;

/// Bytes copied at once.
const COPY_BYTES: usize = 1024 * 1024;

/// Appends a range of one file to another file, which ends at `at`. Bytes that the medium has lost are damaged in the
/// copy, too.
pub(crate) fn copy_range(
    from: &dyn StorageFile,
    name: &str,
    range: Range<u64>,
    into: &dyn StorageFile,
    into_name: &str,
    at: u64,
) -> Result<(), LogError> {
    let mut chunk = vec![0; COPY_BYTES];
    let mut position = range.start;
    while position < range.end {
        let wanted = usize::try_from(range.end - position).unwrap_or(usize::MAX).min(COPY_BYTES);
        let (part, _) = chunk.split_at_mut(wanted);
        let read = read_over(from, part, position).map_err(|e| LogError::new("read", name, e))?;
        if read < wanted {
            return Err(LogError::new("read", name, io::ErrorKind::UnexpectedEof.into()));
        }
        let target = at + (position - range.start);
        into.append(target, &mut [IoSlice::new(part)]).map_err(|e| LogError::new("write", into_name, e))?;
        position += read as u64;
    }
    Ok(())
}
