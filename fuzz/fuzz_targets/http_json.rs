//! Any bytes as JSON values, or as messages in JSON.

#![no_main]

mod parsing;

use libfuzzer_sys::fuzz_target;
use liftbridge_ingest_formats::{JsonOptions, Layout};

fn layout(bits: u8) -> Layout {
    let items = (bits & 1 != 0).then(|| "m".to_owned());
    Layout::Json(JsonOptions { items, keeps_arrays: bits & 2 != 0, as_messages: bits & 4 != 0 })
}

fuzz_target!(|data: &[u8]| parsing::check(data, layout));
