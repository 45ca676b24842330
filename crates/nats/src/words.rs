//! Splits lines of the NATS protocol into words and numbers. Clients and servers write them in the same way.

/// The end of a line and of a payload.
pub(crate) const CRLF: &[u8] = b"\r\n";
/// The longest line of a client that a NATS server accepts with its default settings. A longer one ends the
/// connection.
pub(crate) const LINE_BYTES_MAX: usize = 4096;

/// The words of a line, at most `N`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Words<'a, const N: usize> {
    words: [&'a str; N],
    count: usize,
}

impl<'a, const N: usize> Words<'a, N> {
    /// Splits this text into words; `None` = there are more than `N`.
    pub(crate) fn of(text: &'a str) -> Option<Self> {
        let mut found = Self { words: [""; N], count: 0 };
        let mut begin = None;
        for (place, byte) in text.bytes().chain(*b" ").enumerate() {
            match (begin, is_blank(byte)) {
                (None, false) => begin = Some(place),
                (Some(first), true) => {
                    *found.words.get_mut(found.count)? = &text[first..place];
                    found.count += 1;
                    begin = None;
                }
                (None, true) | (Some(_), false) => {}
            }
        }
        Some(found)
    }

    /// All words.
    pub(crate) fn as_slice(&self) -> &[&'a str] {
        &self.words[..self.count]
    }
}

/// Whether a byte separates words.
pub(crate) fn is_blank(byte: u8) -> bool {
    byte == b' ' || byte == b'\t'
}

/// Parses a word that has only digits. A number that is too large for `u64` becomes `u64::MAX`, which exceeds every
/// limit.
pub(crate) fn number(word: &str) -> Option<u64> {
    let is_number = !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| word.parse().unwrap_or(u64::MAX))
}
