//! Does the same work for many streams. One after the other, each would cost a round trip or a sync of the metadata.

use futures_util::stream::{self, Buffered, Collect, Iter, StreamExt};

const CONCURRENCY_MAX: usize = 128;

type Outcomes<F> = Collect<Buffered<Iter<std::vec::IntoIter<F>>>, Vec<<F as Future>::Output>>;

/// Runs a bounded number of the futures at a time, and returns all their outcomes in order.
pub(crate) fn concurrently<F: Future>(work: impl IntoIterator<Item = F>) -> Outcomes<F> {
    stream::iter(Vec::from_iter(work)).buffered(CONCURRENCY_MAX).collect()
}
