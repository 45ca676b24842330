//! Any bytes as InfluxDB line protocol.

#![no_main]

mod parsing;

use libfuzzer_sys::fuzz_target;
use liftbridge_ingest_formats::{Layout, LineProtocolOptions, Precision};

fn layout(bits: u8) -> Layout {
    let precision = Precision::named(parsing::pick(bits, ["ns", "ms", "h", "auto"])).expect("a known name");
    Layout::LineProtocol(LineProtocolOptions { precision, timestamp_in_value: bits & 4 != 0 })
}

fuzz_target!(|data: &[u8]| parsing::check(data, layout));
