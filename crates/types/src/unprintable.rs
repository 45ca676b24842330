//! The characters that a terminal obeys instead of showing them. Clients choose names, so any name may have them.

use std::borrow::Cow;

/// Whether the character is a control character, ends a line, or changes the direction of text.
pub fn is_unprintable(character: char) -> bool {
    let turns_text =
        matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    character.is_control() || turns_text || matches!(character, '\u{2028}' | '\u{2029}')
}

/// The text with each [unprintable](is_unprintable) character replaced by what `escape` appends for it.
pub fn escape_unprintable(text: &str, mut escape: impl FnMut(char, &mut String)) -> Cow<'_, str> {
    if !text.contains(is_unprintable) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if is_unprintable(character) { escape(character, &mut escaped) } else { escaped.push(character) }
    }
    Cow::Owned(escaped)
}
