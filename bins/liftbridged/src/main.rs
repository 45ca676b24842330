//! The Liftbridge server program.

use liftbridge_server::Build;
use liftbridge_version::{REVISION, VERSION};

fn main() -> std::process::ExitCode {
    liftbridge_server::run(std::env::args_os(), Build { version: VERSION, revision: REVISION })
}
