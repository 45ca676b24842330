//! Runs the server that does no work as a process.

use liftbridge_benches::{Failure, noop_server};

fn main() -> Result<(), Failure> {
    noop_server::run()
}
