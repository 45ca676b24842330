//! Keeps downloaded values within a number of bytes, and downloads each one once, however many callers wait for it.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use liftbridge_types::Place;
use parking_lot::Mutex;

use crate::error::ArchiveError;

/// The memory that an entry takes besides its value.
const ENTRY_BYTES: usize = 256;

pub(crate) type Download<T> = Shared<BoxFuture<'static, Result<T, ArchiveError>>>;

/// How often a value was asked for. Values are evicted in this order, so a reader of a whole year evicts its own past
/// before the blocks that others share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Uses {
    Once,
    /// It was fetched ahead.
    NotYet,
    Often,
}

/// Values by their place.
#[derive(Debug)]
pub(crate) struct Cache<T> {
    bytes_max: usize,
    state: Mutex<State<T>>,
}

#[derive(Debug)]
struct State<T> {
    entries: HashMap<Place, Entry<T>>,
    /// The finished entries with their sizes, in the order of eviction.
    finished: BTreeMap<(Uses, u64), (Place, usize)>,
    /// The places that are not evicted, with the number of their pins.
    pinned: HashMap<Place, usize>,
    bytes: usize,
    /// The bytes of the values that were asked for often.
    shared_bytes: usize,
    ticks: u64,
}

#[derive(Debug)]
struct Entry<T> {
    download: Download<T>,
    rank: (Uses, u64),
}

/// Keeps the value at a place from eviction until this is dropped.
#[derive(Debug)]
pub(crate) struct Pinned<T> {
    cache: Arc<Cache<T>>,
    place: Place,
}

impl<T> Drop for Pinned<T> {
    fn drop(&mut self) {
        let state = &mut *self.cache.state.lock();
        if let Some(count) = state.pinned.remove(&self.place).filter(|count| *count > 1) {
            state.pinned.insert(self.place, count - 1);
        }
        state.evict(self.cache.bytes_max);
    }
}

impl<T: Clone + Send + Sync + 'static> Cache<T> {
    pub(crate) fn new(bytes_max: usize) -> Arc<Self> {
        let state = State {
            entries: HashMap::new(),
            finished: BTreeMap::new(),
            pinned: HashMap::new(),
            bytes: 0,
            shared_bytes: 0,
            ticks: 0,
        };
        Arc::new(Self { bytes_max, state: Mutex::new(state) })
    }

    pub(crate) fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// The caller bounds the bytes that it pins.
    pub(crate) fn pin(self: &Arc<Self>, place: Place) -> Pinned<T> {
        *self.state.lock().pinned.entry(place).or_default() += 1;
        Pinned { cache: Arc::clone(self), place }
    }

    /// The value at `place`, if it is known or on its way.
    pub(crate) fn peek(&self, place: Place) -> Option<Download<T>> {
        self.state.lock().entries.get(&place).map(|entry| entry.download.clone())
    }

    /// The number of downloads under way.
    pub(crate) fn download_count(&self) -> usize {
        let state = self.state.lock();
        state.entries.len() - state.finished.len()
    }

    /// The value at `place`, and whether it was known. If not, `download` runs to its end, even if no caller waits. It
    /// returns the value with its size. Errors are not kept, nor are values without a size.
    pub(crate) fn get(
        self: &Arc<Self>,
        place: Place,
        is_ahead: bool,
        download: impl Future<Output = Result<(T, Option<usize>), ArchiveError>> + Send + 'static,
    ) -> (Download<T>, bool) {
        let state = &mut *self.state.lock();
        state.ticks += 1;
        if let Some(entry) = state.entries.get_mut(&place) {
            if !is_ahead {
                let uses = if entry.rank.0 == Uses::NotYet { Uses::Once } else { Uses::Often };
                let before = std::mem::replace(&mut entry.rank, (uses, state.ticks));
                if let Some(finished) = state.finished.remove(&before) {
                    state.shared_bytes += if before.0 == Uses::Once { finished.1 } else { 0 };
                    state.finished.insert(entry.rank, finished);
                }
            }
            return (entry.download.clone(), true);
        }
        let cache = Arc::clone(self);
        let task = tokio::spawn(async move {
            let result = download.await;
            cache.finish(place, result.as_ref().ok().and_then(|(_, bytes)| *bytes));
            result.map(|(value, _)| value)
        });
        let stopped = |_| Err(ArchiveError::Other("the server is stopping".to_owned()));
        let download = task.map(move |joined| joined.unwrap_or_else(stopped)).boxed().shared();
        let rank = (if is_ahead { Uses::NotYet } else { Uses::Once }, state.ticks);
        state.entries.insert(place, Entry { download: download.clone(), rank });
        (download, false)
    }

    fn finish(&self, place: Place, bytes: Option<usize>) {
        let state = &mut *self.state.lock();
        let (Some(bytes), Some(Entry { rank, .. })) = (bytes, state.entries.get(&place)) else {
            state.entries.remove(&place);
            return;
        };
        let bytes = bytes + ENTRY_BYTES;
        state.bytes += bytes;
        state.shared_bytes += if rank.0 == Uses::Often { bytes } else { 0 };
        state.finished.insert(*rank, (place, bytes));
        state.evict(self.bytes_max);
    }
}

impl<T> State<T> {
    fn evict(&mut self, bytes_max: usize) {
        while self.bytes > bytes_max {
            // Values that were shared long ago must leave room for new ones.
            let from = if self.shared_bytes > bytes_max / 2 { Uses::Often } else { Uses::Once };
            let mut in_order = self.finished.range((from, 0)..).chain(self.finished.range(..(from, 0)));
            let unpinned = in_order.find(|(_, (place, _))| !self.pinned.contains_key(place));
            let Some((&rank, &(place, bytes))) = unpinned else { break };
            self.finished.remove(&rank);
            self.entries.remove(&place);
            self.bytes -= bytes;
            self.shared_bytes -= if rank.0 == Uses::Often { bytes } else { 0 };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_long_read_does_not_evict_a_shared_value() {
        let cache = Cache::new(4 * (1000 + ENTRY_BYTES));
        let is_known = async |position| {
            let (value, is_known) =
                cache.get(Place { position, ..Place::default() }, false, async { Ok(((), Some(1000))) });
            value.await.map(|()| is_known).unwrap()
        };
        assert_eq!((is_known(0).await, is_known(0).await), (false, true));
        for position in 1..20 {
            assert!(!is_known(position).await);
        }
        assert_eq!((is_known(0).await, is_known(19).await, is_known(16).await), (true, true, false));
    }

    #[tokio::test]
    async fn a_pinned_value_stays_and_counts() {
        let (cache, place) = (Cache::new(2 * (1000 + ENTRY_BYTES)), |position| Place { position, ..Place::default() });
        let pinned = cache.pin(place(0));
        for position in 0..5 {
            cache.get(place(position), false, async { Ok(((), Some(1000))) }).0.await.unwrap();
        }
        assert_eq!([0, 3, 4].map(|position| cache.peek(place(position)).is_some()), [true, false, true]);
        drop(pinned);
        cache.get(place(5), false, async { Ok(((), Some(1000))) }).0.await.unwrap();
        assert!(cache.peek(place(0)).is_none());
    }
}
