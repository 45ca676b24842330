//! Reads past sectors that the medium has lost. Only the blocks with lost sectors are missing from the result.
//!
//! A disk reports a lost sector as an error and returns no bytes. Readers treat this like any other damage: a
//! checksum does not match there, the rest is readable, and another replica has the missing records. Recovery does
//! not use this module, because it might take a lost sector for a torn write and cut it off.

use std::io;

use crate::platform;
use crate::storage::{BLOCK_BYTES, StorageFile};

/// Replaces each lost byte. It is not zero, because zeros look like a write that never reached the medium.
const LOST: u8 = 0xbd;

/// Reads like [`StorageFile::read_at`], but fills lost blocks with a wrong value.
pub(crate) fn read_over(file: &dyn StorageFile, buffer: &mut [u8], position: u64) -> io::Result<usize> {
    match file.read_at(buffer, position) {
        Err(error) if is_lost(&error) => {}
        read => return read,
    }
    let mut count = 0;
    while count < buffer.len() {
        let next = position + count as u64;
        let in_block = usize::try_from(next % BLOCK_BYTES as u64).unwrap_or(0);
        let end = buffer.len().min(count + BLOCK_BYTES - in_block);
        let block = &mut buffer[count..end];
        let (read, wanted) = match file.read_at(block, next) {
            Err(error) if is_lost(&error) => {
                block.fill(LOST);
                (block.len(), block.len())
            }
            read => (read?, block.len()),
        };
        count += read;
        if read < wanted {
            break;
        }
    }
    Ok(count)
}

fn is_lost(error: &io::Error) -> bool {
    error.raw_os_error() == Some(platform::DEVICE_ERROR)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::{FaultyVolume, Volume};

    #[test]
    fn a_lost_sector_costs_its_block_and_no_more() {
        let volume = FaultyVolume::new(1);
        let file = volume.directory("a").create("f").unwrap();
        file.append(0, &mut [io::IoSlice::new(&[7; 3 * BLOCK_BYTES + 5])]).unwrap();
        volume.fail_reads("a/f", Some(5000..5001));
        let mut buffer = vec![0; 3 * BLOCK_BYTES];
        assert_eq!(read_over(&*file, &mut buffer, 100).unwrap(), 3 * BLOCK_BYTES - 95);
        let lost = |at: &usize| buffer[*at] == LOST;
        let lost: Vec<usize> = (0..buffer.len()).filter(lost).map(|at| at + 100).collect();
        assert_eq!((lost.first(), lost.len()), (Some(&BLOCK_BYTES), BLOCK_BYTES));
    }
}
