//! The variables that describe a message to its command.

use std::collections::BTreeMap;
use std::process::Command;

use liftbridge_client::Job;
use liftbridge_types::message_id;

use crate::message_view::MessageView;

/// The most bytes of one value, and of all headers. The system starts no command whose environment is too large.
const TEXT_BYTES_MAX: usize = 32 * 1024;
const HEADERS_BYTES_MAX: usize = 64 * 1024;
const HEADER_PREFIX: &str = "LIFTBRIDGE_HEADER_";

pub(super) fn describe(job: &Job, message_type: Option<&str>, command: &mut Command) {
    let message = job.message();
    command.env("LIFTBRIDGE_STREAM", &message.stream).env("LIFTBRIDGE_PARTITION", message.partition.to_string());
    command.env("LIFTBRIDGE_OFFSET", message.offset.to_string()).env("LIFTBRIDGE_TRIES", job.tries().to_string());
    set_if_text(command, "LIFTBRIDGE_KEY", message.key.as_deref());
    let id = message_id(message.headers.iter().map(|(name, value)| (name.as_bytes(), &value[..])));
    set_if_text(command, "LIFTBRIDGE_MESSAGE_ID", id.ok().flatten());
    set_if_text(command, "LIFTBRIDGE_MESSAGE_TYPE", message_type.map(str::as_bytes));

    // The worker itself may be the command of another one.
    for (name, _) in std::env::vars_os() {
        if name.as_encoded_bytes().starts_with(HEADER_PREFIX.as_bytes()) {
            command.env_remove(name);
        }
    }
    let view = MessageView::received(message);
    let variables = header_variables(&view.headers);
    let omitted_count = view.headers.len() + view.headers_base64.len() - variables.len();
    command.envs(variables).env("LIFTBRIDGE_OMITTED_HEADERS", omitted_count.to_string());
}

fn fits(text: &str) -> bool {
    text.len() <= TEXT_BYTES_MAX && !text.contains('\0')
}

fn set_if_text(command: &mut Command, name: &str, value: Option<&[u8]>) {
    match value.map(str::from_utf8) {
        Some(Ok(text)) if fits(text) => command.env(name, text),
        _ => command.env_remove(name),
    };
}

/// Of headers that get the same variable, the first by name counts.
fn header_variables<'a>(headers: &BTreeMap<&str, &'a str>) -> BTreeMap<String, &'a str> {
    let mut variables = BTreeMap::new();
    let mut room = HEADERS_BYTES_MAX;
    for (name, value) in headers {
        let name = name.replace(|it: char| !it.is_ascii_alphanumeric(), "_").to_ascii_uppercase();
        let variable = format!("{HEADER_PREFIX}{name}");
        let bytes = variable.len() + value.len();
        if fits(value) && bytes <= room && !variables.contains_key(&variable) {
            room -= bytes;
            variables.insert(variable, *value);
        }
    }
    variables
}
