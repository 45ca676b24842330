//! The memory that the bodies of all requests share.
//!
//! A body takes room as its bytes arrive, so a slow sender keeps no other one out. Bodies that all wait for more room
//! would wait for ever. So one of them at a time can use a reserve, which is enough to finish it.

use liftbridge_ingest_formats::WHOLE_BODY_BYTES_MAX;
use tokio::sync::{Semaphore, SemaphorePermit};

/// The bytes that one permit stands for.
const UNIT_BYTES: usize = 4096;

#[derive(Debug)]
pub(super) struct BodyRoom {
    shared: Semaphore,
    reserve: Semaphore,
}

/// The room of one body.
#[derive(Debug)]
pub(super) struct Share<'a> {
    room: &'a BodyRoom,
    shared: Option<SemaphorePermit<'a>>,
    reserve: Option<SemaphorePermit<'a>>,
}

impl BodyRoom {
    /// Room of `bytes`, the reserve included.
    pub(super) fn new(bytes: usize) -> Self {
        let units = bytes.saturating_sub(WHOLE_BODY_BYTES_MAX) / UNIT_BYTES;
        Self { shared: Semaphore::new(units.min(Semaphore::MAX_PERMITS)), reserve: Semaphore::new(1) }
    }

    /// A share without any room yet.
    pub(super) fn share(&self) -> Share<'_> {
        Share { room: self, shared: None, reserve: None }
    }
}

impl<'a> Share<'a> {
    /// Waits until it has room for `bytes`. Cancel safe.
    pub(super) async fn grow_to(&mut self, bytes: usize) {
        let (missing, room) = (self.missing(bytes), self.room);
        if missing == 0 || self.reserve.is_some() {
            return;
        }
        tokio::select! {
            biased;
            Ok(more) = room.shared.acquire_many(missing) => self.add(more),
            reserve = room.reserve.acquire() => self.reserve = reserve.ok(),
        }
    }

    /// Gives back what it has beyond `bytes`. It keeps the reserve only if it cannot get that much otherwise.
    pub(super) fn shrink_to(&mut self, bytes: usize) {
        let Ok(more) = self.room.shared.try_acquire_many(self.missing(bytes)) else { return };
        self.add(more);
        self.reserve = None;
        if let Some(shared) = &mut self.shared {
            drop(shared.split(shared.num_permits().saturating_sub(bytes.div_ceil(UNIT_BYTES))));
        }
    }

    fn missing(&self, bytes: usize) -> u32 {
        let held = self.shared.as_ref().map_or(0, SemaphorePermit::num_permits);
        bytes.div_ceil(UNIT_BYTES).saturating_sub(held).try_into().unwrap_or(u32::MAX)
    }

    fn add(&mut self, more: SemaphorePermit<'a>) {
        match &mut self.shared {
            Some(shared) => shared.merge(more),
            None => self.shared = Some(more),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn when_the_room_is_full_one_body_goes_on_and_the_others_wait() {
        let room = BodyRoom::new(WHOLE_BODY_BYTES_MAX + 3 * UNIT_BYTES);
        let grows = |share: &mut Share<'_>, units: usize| share.grow_to(units * UNIT_BYTES).now_or_never().is_some();
        let [mut first, mut second, mut third] = [(); 3].map(|()| room.share());
        assert!(grows(&mut first, 2) && grows(&mut second, 1));
        assert!(grows(&mut first, 4000), "it gets the reserve");
        assert!(!grows(&mut second, 2) && !grows(&mut third, 1));
        first.shrink_to(UNIT_BYTES);
        assert!(grows(&mut second, 2) && grows(&mut third, 4000));
        drop((first, second, third));
        assert_eq!((room.shared.available_permits(), room.reserve.available_permits()), (3, 1));
    }
}
