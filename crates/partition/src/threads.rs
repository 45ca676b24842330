//! Whether a server may start threads. A simulation forbids it, because the order of their work would not follow from
//! its seed.

use std::cell::Cell;

use tokio::task::JoinHandle;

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
