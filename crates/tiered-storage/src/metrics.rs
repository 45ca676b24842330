//! The names and descriptions of the archive's metrics.

#![expect(missing_docs, reason = "`describe` has the descriptions")]

use metrics::{Unit, describe_counter, describe_gauge, describe_histogram};

pub const LAG_BYTES: &str = "liftbridge_archive_lag_bytes";
pub const LAG_SECONDS: &str = "liftbridge_archive_lag_seconds";
pub const STORED_BYTES: &str = "liftbridge_archive_stored_bytes";
pub const LAST_CATALOGUE: &str = "liftbridge_archive_last_catalogue_seconds";
pub const WAITING_READERS: &str = "liftbridge_archive_waiting_readers";
pub const TROUBLES: &str = "liftbridge_archive_troubles";
pub const UPLOADED_BYTES: &str = "liftbridge_archive_uploaded_bytes_total";
pub const READ_BYTES: &str = "liftbridge_archive_read_bytes_total";
pub const REQUESTS: &str = "liftbridge_archive_requests_total";
pub const REQUEST_SECONDS: &str = "liftbridge_archive_request_seconds";
pub const CACHE_HITS: &str = "liftbridge_archive_cache_hits_total";
pub const CACHE_MISSES: &str = "liftbridge_archive_cache_misses_total";
pub const REFUSED_COMMITS: &str = "liftbridge_archive_refused_commits_total";
pub const SWEPT_OBJECTS: &str = "liftbridge_archive_swept_objects_total";

/// Describes the metrics, and shows the counters without labels from the start.
pub fn describe() {
    describe_gauge!(LAG_BYTES, Unit::Bytes, "Committed bytes that wait for their upload, in partitions led here.");
    describe_gauge!(LAG_SECONDS, Unit::Seconds, "For how long the oldest of those bytes has waited.");
    describe_gauge!(STORED_BYTES, Unit::Bytes, "Archived bytes of the partitions led here.");
    describe_gauge!(LAST_CATALOGUE, Unit::Seconds, "When this server last wrote a catalogue, in seconds since 1970.");
    describe_gauge!(WAITING_READERS, "Readers that wait for the object store.");
    describe_gauge!(TROUBLES, "The number of problems that `archive status` names for this server.");
    describe_counter!(REQUESTS, "Requests to the object store, by operation and result.");
    describe_histogram!(REQUEST_SECONDS, Unit::Seconds, "Duration of requests to the object store, by operation.");
    for (name, about) in [
        (UPLOADED_BYTES, "Bytes of the uploaded data objects."),
        (READ_BYTES, "Bytes of the blocks and manifests that were downloaded."),
        (CACHE_HITS, "Blocks that were in memory, or on their way."),
        (CACHE_MISSES, "Blocks that had to be downloaded."),
        (REFUSED_COMMITS, "Uploads of partitions that were wasted, mostly because the leader changed."),
        (SWEPT_OBJECTS, "Data objects that sweeps have deleted."),
    ] {
        describe_counter!(name, about);
        metrics::counter!(name).increment(0);
    }
}
