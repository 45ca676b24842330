//! Runs the least server of Kafka's producers as a process.

use liftbridge_benches::{Failure, least_server};

fn main() -> Result<(), Failure> {
    least_server::run()
}
