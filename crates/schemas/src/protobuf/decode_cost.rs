//! What `prost-reflect` spends on a value. It builds the whole message, but leaves the content of an `Any` as bytes.

use prost_reflect::{Kind, MessageDescriptor};

use super::check::{GROUP_END, GROUP_START, LENGTH_DELIMITED, counted, skip_number};
use crate::budget::Budget;
use crate::input::Input;
use crate::limits::DEPTH_MAX;
use crate::mismatch::Mismatch;

/// The memory of one value, and of the map that a message has for its fields.
const VALUE_STEPS: usize = 64;
const MESSAGE_STEPS: usize = 600;

/// Pays for a message or a group. `None` = its type is unknown.
pub(super) fn spend(
    message: Option<&MessageDescriptor>,
    input: &mut Input<'_>,
    depth: usize,
    budget: &Budget,
) -> Result<(), Mismatch> {
    if depth > DEPTH_MAX + 2 {
        return Err(Mismatch::too_deep());
    }

    // The JSON mapping asks for each field, also if it is not set.
    budget.spend(message.map_or(0, |message| 3 * (message.fields().len() + message.extensions().len())))?;
    if !input.0.is_empty() && !message.is_some_and(MessageDescriptor::is_map_entry) {
        budget.spend(MESSAGE_STEPS)?;
    }

    while !input.0.is_empty() {
        let tag = input.varint()?;
        let number = u32::try_from(tag >> 3).unwrap_or(0);
        let field = message.and_then(|it| it.get_field(number));
        // Setting a field clears each other one of its `oneof`, and an extension is searched in a list.
        let searched = match &field {
            Some(field) => field.containing_oneof().map_or(0, |it| it.fields().len()),
            None => message.map_or(0, |it| it.extensions().len()),
        };
        budget.spend(VALUE_STEPS + 3 * searched)?;
        let kind = field.map(|it| it.kind()).or_else(|| Some(message?.get_extension(number)?.kind()));
        match (tag & 7, &kind) {
            (GROUP_END, _) => break,
            (GROUP_START, _) => spend(kind.as_ref().and_then(Kind::as_message), input, depth + 1, budget)?,
            (LENGTH_DELIMITED, Some(Kind::Message(inner))) => {
                spend(Some(inner), &mut counted(input)?, depth + 1, budget)?
            }
            (LENGTH_DELIMITED, Some(Kind::String | Kind::Bytes)) => _ = counted(input)?,
            (LENGTH_DELIMITED, Some(kind)) => budget.spend(packed_count(kind, counted(input)?.0) * VALUE_STEPS)?,
            (LENGTH_DELIMITED, None) => budget.spend(counted(input)?.0.len())?,
            (wire_type, _) => skip_number(wire_type, input)?,
        }
    }

    Ok(())
}

/// The numbers in a packed list. Each becomes a value of its own.
fn packed_count(kind: &Kind, bytes: &[u8]) -> usize {
    match kind {
        Kind::Double | Kind::Fixed64 | Kind::Sfixed64 => bytes.len() / 8,
        Kind::Float | Kind::Fixed32 | Kind::Sfixed32 => bytes.len() / 4,
        _ => bytes.iter().filter(|byte| **byte < 0x80).count(),
    }
}
