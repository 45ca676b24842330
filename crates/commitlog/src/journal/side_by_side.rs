//! Works on many files with the caller's threads. This crate starts none itself.

use parking_lot::Mutex;

/// Runs `work` on the calling thread, and on as many others as suit this number of files. Returns when all have ended.
pub type SideBySide = fn(file_count: usize, work: &(dyn Fn() + Sync));

pub(super) fn for_each<T: Send>(side_by_side: SideBySide, files: Vec<T>, work: impl Fn(T) + Sync) {
    let file_count = files.len();
    let files = Mutex::new(files.into_iter());
    side_by_side(file_count, &|| std::iter::from_fn(|| files.lock().next()).for_each(&work));
}
