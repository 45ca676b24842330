//! Any bytes as MessagePack columns.

#![no_main]

mod parsing;

use libfuzzer_sys::fuzz_target;
use liftbridge_ingest_formats::Layout;

fuzz_target!(|data: &[u8]| parsing::check(data, |_| Layout::MsgpackColumnar));
