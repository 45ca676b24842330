//! Why a pattern is refused.

use crate::name_pattern::limits::{
    NESTING_MAX, PATTERN_BYTES_MAX, REPEAT_COUNT_MAX, SIZE_MAX, STEPS_MAX, TABLE_ENTRIES_MAX, VARIETY_MAX,
};

/// No message quotes the pattern, which may be long. Kafka has the same syntax errors, but none of the limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum InvalidPattern {
    #[error("the pattern is not valid RE2 after {read_bytes} bytes: {mistake}")]
    Syntax { mistake: Mistake, read_bytes: usize },
    #[error("the pattern is longer than {PATTERN_BYTES_MAX} bytes")]
    TooLong,
    #[error("the pattern has more than {NESTING_MAX} levels of nesting")]
    TooDeep,
    #[error("the pattern's Unicode classes and case folding need more than {TABLE_ENTRIES_MAX} table entries")]
    TooManyTableEntries,
    #[error("the pattern distinguishes more than {VARIETY_MAX} characters or classes outside ASCII")]
    TooVaried,
    #[error("the pattern has more than {SIZE_MAX} elements when its repetitions are written out")]
    TooLarge,
    #[error("the pattern may need more than {STEPS_MAX} steps for one name: use fewer repetitions")]
    TooSlow,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Mistake {
    #[error("a `(` has no `)`")]
    UnclosedGroup,
    #[error("a `)` has no `(`")]
    UnopenedGroup,
    #[error("a `[` has no `]`")]
    UnclosedClass,
    #[error("`(?` takes a name or the flags `i`, `m`, `s` and `U`, and there is no lookaround")]
    Flags,
    #[error("a group needs a unique name of letters, digits and `_`, between `<` and `>`")]
    GroupName,
    #[error("an escape is unknown or incomplete")]
    Escape,
    #[error("the name of a class is unknown")]
    ClassName,
    #[error("a range ends before it begins")]
    ReversedRange,
    #[error("a repetition has nothing to repeat")]
    NothingToRepeat,
    #[error("a repetition follows another repetition or a `{{`")]
    DoubleRepetition,
    #[error("a repetition has a count above {REPEAT_COUNT_MAX}, or a minimum above its maximum")]
    RepeatCount,
}
