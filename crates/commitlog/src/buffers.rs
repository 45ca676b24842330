//! Keeps large buffers for their next use.
//!
//! An allocator returns large buffers to the kernel. So each request of 1 MB would cost hundreds of page faults. All
//! logs of a process share the kept buffers. None is kept until the program calls [`keep_up_to`].
//!
//! ```
//! use liftbridge_commitlog::buffers;
//!
//! buffers::keep_up_to(32 * 1024 * 1024);
//! let first = buffers::with_capacity(1_000_000);
//! let address = first.as_ptr();
//! drop(buffers::into_bytes(first));
//! assert_eq!(buffers::with_capacity(990_000).as_ptr(), address);
//! ```

use std::collections::VecDeque;

use bytes::Bytes;
use parking_lot::Mutex;

/// Smaller buffers are not kept, because the allocator reuses them well.
pub const BUFFER_BYTES_MIN: usize = 64 * 1024;
/// Callers count the bytes that they ask for. A buffer has at most an eighth more.
const SLACK_DIVISOR: usize = 8;

static UNUSED: Mutex<Unused> = Mutex::new(Unused::up_to(0));

/// Lets the process keep this many bytes of unused buffers.
pub fn keep_up_to(bytes_max: usize) {
    *UNUSED.lock() = Unused::up_to(bytes_max);
}

/// Frees the buffers that were not used since the last call. Call it every few seconds, so that the memory of a burst
/// returns to the system.
pub fn free_stale() {
    let stale = UNUSED.lock().take_stale();
    // Freeing may call the kernel, so it happens without the lock.
    drop(stale);
}

/// An empty buffer with room for `capacity` bytes, and for up to an eighth more.
pub fn with_capacity(capacity: usize) -> Vec<u8> {
    let mut buffer = take(capacity);
    buffer.clear();
    buffer
}

/// Shares a buffer. It can be used again when the last of its slices is dropped.
pub fn into_bytes(buffer: Vec<u8>) -> Bytes {
    let is_worth_keeping = buffer.capacity() >= BUFFER_BYTES_MIN && UNUSED.lock().accepts(buffer.capacity());
    if is_worth_keeping { Bytes::from_owner(InUse(buffer)) } else { Bytes::from(buffer) }
}

/// A buffer with a copy of these bytes.
pub fn copy_of(bytes: &[u8]) -> Vec<u8> {
    let mut buffer = with_capacity(bytes.len());
    buffer.extend_from_slice(bytes);
    buffer
}

/// A buffer of this length that may have the bytes of its last use. Pass on only the part that you have overwritten.
pub(crate) fn to_overwrite(length: usize) -> Vec<u8> {
    let mut buffer = take(length);
    buffer.resize(length, 0);
    buffer
}

fn take(capacity: usize) -> Vec<u8> {
    if capacity < BUFFER_BYTES_MIN {
        return Vec::with_capacity(capacity);
    }
    let found = UNUSED.lock().take(capacity);
    // With half of the slack, a new buffer later fits both smaller and larger requests.
    found.unwrap_or_else(|| Vec::with_capacity(capacity + capacity / SLACK_DIVISOR / 2))
}

struct InUse(Vec<u8>);

impl AsRef<[u8]> for InUse {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for InUse {
    fn drop(&mut self) {
        let evicted = UNUSED.lock().put(std::mem::take(&mut self.0));
        // Freeing may call the kernel, so it happens without the lock.
        drop(evicted);
    }
}

struct Unused {
    /// The oldest comes first.
    buffers: VecDeque<Vec<u8>>,
    /// How many of the oldest were here at the last look for stale ones.
    stale_count: usize,
    bytes: usize,
    bytes_max: usize,
}

impl Unused {
    const fn up_to(bytes_max: usize) -> Self {
        Self { buffers: VecDeque::new(), stale_count: 0, bytes: 0, bytes_max }
    }

    /// One huge buffer must not evict all others.
    fn accepts(&self, capacity: usize) -> bool {
        capacity <= self.bytes_max / 2
    }

    /// The newest buffer that fits. It is the likeliest to be in the processor's cache.
    fn take(&mut self, capacity: usize) -> Option<Vec<u8>> {
        let fitting = capacity..=capacity + capacity / SLACK_DIVISOR;
        let index = self.buffers.iter().rposition(|buffer| fitting.contains(&buffer.capacity()))?;
        self.remove(index)
    }

    fn remove(&mut self, index: usize) -> Option<Vec<u8>> {
        let buffer = self.buffers.remove(index)?;
        self.bytes -= buffer.capacity();
        self.stale_count -= usize::from(index < self.stale_count);
        Some(buffer)
    }

    fn take_stale(&mut self) -> Vec<Vec<u8>> {
        let stale = (0..self.stale_count).filter_map(|_| self.remove(0)).collect();
        self.stale_count = self.buffers.len();
        stale
    }

    /// Returns the buffers for which there is no room any more.
    fn put(&mut self, buffer: Vec<u8>) -> Vec<Vec<u8>> {
        self.bytes += buffer.capacity();
        self.buffers.push_back(buffer);
        let mut evicted = Vec::new();
        while self.bytes > self.bytes_max
            && let Some(oldest) = self.remove(0)
        {
            evicted.push(oldest);
        }
        evicted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_buffers_go_at_the_limit_and_a_much_larger_one_is_not_handed_out() {
        let mut unused = Unused::up_to(2000);
        for capacity in [500, 900, 1000] {
            unused.put(Vec::with_capacity(capacity));
        }
        let taken = [500, 1001, 800, 800].map(|wanted| unused.take(wanted).map(|buffer| buffer.capacity()));
        assert_eq!(taken, [None, None, Some(900), None]);
        assert_eq!(unused.bytes, 1000);
    }

    #[test]
    fn a_buffer_is_freed_if_it_was_not_used_between_two_looks() {
        let mut unused = Unused::up_to(2000);
        unused.put(Vec::with_capacity(500));
        unused.put(Vec::with_capacity(900));
        assert!(unused.take_stale().is_empty());
        let used = unused.take(500).unwrap();
        unused.put(used);
        assert_eq!(Vec::from_iter(unused.take_stale().iter().map(Vec::capacity)), [900]);
        assert_eq!(unused.bytes, 500);
    }
}
