//! Rule: the producers and message ids of all partitions of a server stay within the server's limits.

use liftbridge_broker::{ProducerLimits, ProducersReport};

use crate::cluster::checkers::Verdict;

/// The least memory that a producer, one of its runs, and an id take. The rule does not rely on the server's own sums.
const PRODUCER_BYTES: usize = 160;
const RUN_BYTES: usize = 16;
const ID_BYTES: usize = 32;

/// Checks the tables that a server has in memory at one time.
pub(in crate::cluster) fn check_memory(reports: &[ProducersReport], limits: ProducerLimits) -> Verdict {
    let producers = reports.iter().flat_map(|report| &report.producers);
    let bytes: usize = producers.map(|producer| PRODUCER_BYTES + producer.runs.len() * RUN_BYTES).sum();
    if bytes > limits.producers_bytes_max {
        return Err(format!("producers take {bytes} bytes, and the limit is {}", limits.producers_bytes_max));
    }
    let bytes: usize = reports.iter().map(|report| report.id_count * ID_BYTES).sum();
    if bytes > limits.ids_bytes_max {
        return Err(format!("message ids take {bytes} bytes, and the limit is {}", limits.ids_bytes_max));
    }
    Ok(())
}
