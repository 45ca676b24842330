//! The part of a file that a scan holds in memory. No byte is read twice. Reads cover whole blocks and go to memory
//! aligned to a block, as reads that bypass the cache require.

use std::io;
use std::ops::Range;

use bytes::Bytes;

use crate::buffers;
use crate::storage::BLOCK_BYTES;

/// A contiguous part of a file.
#[derive(Debug, Default)]
pub(super) struct Window {
    memory: Bytes,
    /// The range of `memory` that holds the bytes.
    held: Range<usize>,
    /// Position of the first byte in the file.
    position: u64,
}

impl Window {
    /// Position in the file after the last byte.
    pub(super) fn end(&self) -> u64 {
        self.position + self.held.len() as u64
    }

    /// The bytes from `position` on. Empty if the window does not contain `position`.
    pub(super) fn after(&self, position: u64) -> Bytes {
        self.memory.slice(self.place_after(position))
    }

    fn place_after(&self, position: u64) -> Range<usize> {
        let skipped = position.checked_sub(self.position).and_then(|skipped| usize::try_from(skipped).ok());
        let begin = skipped.filter(|skipped| *skipped < self.held.len()).map(|skipped| self.held.start + skipped);
        begin.unwrap_or(self.held.end)..self.held.end
    }

    /// Loads at least the bytes from `position` to `stop`, as far as `read` returns them, and nothing from `limit`
    /// on. Bytes that are already in memory are kept. The memory is reused if no reader holds a part of it.
    pub(super) fn load(
        &mut self,
        position: u64,
        stop: u64,
        limit: u64,
        read: impl FnOnce(&mut [u8], u64) -> io::Result<usize>,
    ) -> io::Result<()> {
        let is_whole = |position: u64| position.is_multiple_of(BLOCK_BYTES as u64);
        let mut kept = self.place_after(position);
        let mut fresh_from = self.end();
        if kept.is_empty() || !is_whole(fresh_from) {
            (kept, fresh_from) = (0..0, position - position % BLOCK_BYTES as u64);
        }
        let begins = if kept.is_empty() { fresh_from } else { position };
        let before = kept.len().next_multiple_of(BLOCK_BYTES);
        let fresh = usize::try_from(stop.saturating_sub(fresh_from)).map_err(io::Error::other)?;
        let fresh = fresh.next_multiple_of(BLOCK_BYTES);
        let mut memory = self.make_room(&kept, before, BLOCK_BYTES + before + fresh);
        let at = first_block(&memory) + before;
        let result = read(&mut memory[at..at + fresh], fresh_from);
        let count = *result.as_ref().unwrap_or(&0);
        let count = count.min(usize::try_from(limit.saturating_sub(fresh_from)).unwrap_or(usize::MAX));
        *self = Self { memory: buffers::into_bytes(memory), held: at - kept.len()..at + count, position: begins };
        result.map(drop)
    }

    /// Returns memory of at least `needed` bytes. The `kept` bytes are moved so that they end `before` bytes after
    /// the first aligned block begins.
    fn make_room(&mut self, kept: &Range<usize>, before: usize, needed: usize) -> Vec<u8> {
        let place = |memory: &[u8]| first_block(memory) + before - kept.len();
        let copied = |old: &[u8]| {
            let mut memory = buffers::to_overwrite(needed);
            let at = place(&memory);
            memory[at..at + kept.len()].copy_from_slice(&old[kept.clone()]);
            memory
        };
        match std::mem::take(&mut self.memory).try_into_mut().map(Vec::from) {
            Ok(mut memory) if memory.len() >= needed => {
                let at = place(&memory);
                memory.copy_within(kept.clone(), at);
                memory
            }
            Ok(old) => copied(&old),
            Err(old) => copied(&old),
        }
    }
}

/// The first position in memory that is aligned to a block.
fn first_block(memory: &[u8]) -> usize {
    memory.as_ptr().align_offset(BLOCK_BYTES).min(BLOCK_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_stretch_is_as_in_the_file_and_no_block_is_read_twice_on_the_way() {
        let file: Vec<u8> = (0..=250).cycle().take(50_000).collect();
        let limit = file.len() as u64 - 100;
        for step in [1, 700, 4096, 5000, 9001] {
            let (mut window, mut bytes_read, mut others) = (Window::default(), 0, Vec::new());
            let mut position = 77;
            while position < limit {
                let stop = (position + 10_000).min(limit);
                if window.end() < stop {
                    let read = |buffer: &mut [u8], from: u64| {
                        assert!(from.is_multiple_of(4096) && buffer.len().is_multiple_of(4096));
                        assert_eq!(buffer.as_ptr().align_offset(4096), 0);
                        let rest = &file[usize::try_from(from).unwrap()..];
                        let count = rest.len().min(buffer.len());
                        buffer[..count].copy_from_slice(&rest[..count]);
                        bytes_read += count;
                        Ok(count)
                    };
                    window.load(position, stop, limit, read).unwrap();
                }
                let held = window.after(position);
                let begin = usize::try_from(position).unwrap();
                assert_eq!(held, file[begin..begin + held.len()]);
                assert!(position + held.len() as u64 >= stop && position + held.len() as u64 <= limit);
                // Some readers keep the bytes that they got.
                if position % 3 == 0 && others.len() < 5 {
                    others.push((begin, held));
                }
                position += step;
            }
            assert!(bytes_read <= file.len(), "{bytes_read} bytes were read for steps of {step}");
            for (begin, held) in others {
                assert_eq!(held, file[begin..begin + held.len()], "what a reader keeps does not change");
            }
        }
    }

    #[test]
    fn after_a_failed_read_nothing_wrong_is_held() {
        let mut window = Window::default();
        window.load(0, 10, 20, |buffer, _| Ok(buffer.len())).unwrap();
        assert_eq!(window.end(), 20);
        window.load(5000, 6000, 9000, |_, _| Err(io::ErrorKind::Other.into())).unwrap_err();
        assert!(window.after(5000).is_empty());
    }
}
