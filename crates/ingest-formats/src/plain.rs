//! Bodies without a structure: one message, or one for each line.

use crate::syntax::{Draft, Input, Step, Syntax, first_line};

/// Each line that is not empty is a message. Its bytes stay as they are, also if they are not UTF-8.
pub(crate) struct Lines;

impl Syntax for Lines {
    fn step(&mut self, input: Input<'_>, draft: &mut Draft) -> Step {
        match first_line(input) {
            None => Step::Short,
            Some(([], used)) => Step::Passed(used),
            Some((line, used)) => {
                draft.value.extend_from_slice(line);
                Step::Row { at: 0, used }
            }
        }
    }
}

/// The body is one message, even if it is empty.
#[derive(Default)]
pub(crate) struct Whole {
    is_read: bool,
}

impl Syntax for Whole {
    fn step(&mut self, input: Input<'_>, draft: &mut Draft) -> Step {
        if !input.is_last || std::mem::replace(&mut self.is_read, true) {
            return Step::Short;
        }
        draft.value.extend_from_slice(input.bytes);
        Step::Row { at: 0, used: input.bytes.len() }
    }

    fn input_bytes_max(&self, message_bytes_max: usize) -> usize {
        message_bytes_max
    }
}
