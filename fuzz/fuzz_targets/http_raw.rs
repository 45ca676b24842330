//! Any bytes as one message, or as a message for each line.

#![no_main]

mod parsing;

use libfuzzer_sys::fuzz_target;
use liftbridge_ingest_formats::Layout;

fuzz_target!(|data: &[u8]| parsing::check(data, |bits| if bits & 1 == 0 { Layout::Lines } else { Layout::Whole }));
