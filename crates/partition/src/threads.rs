//! Whether a server may start threads. A simulation forbids it, because the order of their work would not follow from
//! its seed.

use std::cell::Cell;

use tokio::task::JoinHandle;

/// With one thread, the journal of 1,000 busy partitions is full before it is settled.
const SETTLERS_MAX: usize = 8;
/// For fewer files, no further thread is started.
const FILES_OF_A_SETTLER_MIN: usize = 16;

thread_local! {
    static ARE_FORBIDDEN: Cell<bool> = const { Cell::new(false) };
}

/// From now on, the servers that run on the calling thread start no other one. Their owner has to do the work of those
/// threads, see [`PartitionHost::work`](crate::PartitionHost::work).
pub fn forbid_threads() {
    ARE_FORBIDDEN.set(true);
}

/// Whether the server on the calling thread may start others.
pub fn has_threads() -> bool {
    !ARE_FORBIDDEN.get()
}

/// Runs work that blocks. Use this in place of tokio's function, which the simulation reports as a broken rule.
pub fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    if has_threads() { tokio::task::spawn_blocking(work) } else { tokio::spawn(async { work() }) }
}

/// The threads that settle the journal, see [`liftbridge_commitlog::SideBySide`].
pub fn settle_side_by_side(file_count: usize, work: &(dyn Fn() + Sync)) {
    let count = if has_threads() { SETTLERS_MAX.min(file_count / FILES_OF_A_SETTLER_MIN) } else { 1 };
    std::thread::scope(|scope| {
        for _ in 1..count {
            // If the system refuses a thread, the others do its work.
            drop(std::thread::Builder::new().name("settler".to_owned()).spawn_scoped(scope, work));
        }
        work();
    });
}
