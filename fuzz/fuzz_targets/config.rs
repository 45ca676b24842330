//! Any text as a configuration file. It is taken or refused with one line; nothing else may happen.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|text: &str| {
    let file = std::env::temp_dir().join(format!("liftbridge-fuzz-{}.yaml", std::process::id()));
    std::fs::write(&file, text).unwrap();
    liftbridge_server::mistakes_in(&file).iter().for_each(|mistake| check_text(mistake));
});

fn check_text(message: &str) {
    assert!(!message.is_empty() && !message.contains('\n'), "not one line: {message:?}");
}
