//! The text format for master keys: one key per line. Errors never contain the text.

use thiserror::Error;
use zeroize::Zeroizing;

use super::master_keys::{InvalidMasterKey, MasterKey};

/// A line is not a valid key.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum InvalidKeyLine {
    /// The line does not have the form of a key.
    #[error("it must be the name of a key, a blank, and 32 or 64 hexadecimal digits")]
    Form,
    /// The name or the size of the key is invalid.
    #[error(transparent)]
    Key(#[from] InvalidMasterKey),
}

impl MasterKey {
    /// Parses a list of keys. Each line has a name, a blank, and 32 or 64 hexadecimal digits. Empty lines and lines
    /// that start with `#` are skipped.
    ///
    /// # Errors
    /// The number of the first invalid line, counted from 1, and the reason.
    pub fn parse_list(list: &str) -> Result<Vec<Self>, (usize, InvalidKeyLine)> {
        let lines = list.lines().zip(1..).map(|(line, number)| (line.trim(), number));
        let keys = lines.filter(|(line, _)| !line.is_empty() && !line.starts_with('#'));
        keys.map(|(text, line)| parse_line(text).map_err(|reason| (line, reason))).collect()
    }
}

fn parse_line(line: &str) -> Result<MasterKey, InvalidKeyLine> {
    let (id, digits) = line.split_once(char::is_whitespace).ok_or(InvalidKeyLine::Form)?;
    let digits = digits.trim();
    if digits.len() % 2 == 1 || !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return Err(InvalidKeyLine::Form);
    }
    let byte = |at: usize| digits.get(at..at + 2).and_then(|pair| u8::from_str_radix(pair, 16).ok());
    let bytes: Option<Vec<u8>> = (0..digits.len()).step_by(2).map(byte).collect();
    Ok(MasterKey::new(id, &Zeroizing::new(bytes.ok_or(InvalidKeyLine::Form)?))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIGITS: &str = "000102030405060708090a0b0c0d0e0f";

    #[test]
    fn each_line_is_a_key_but_for_comments() {
        let keys = MasterKey::parse_list(&format!("# ours\nold {DIGITS}\n\nnew\t{DIGITS}{DIGITS}\n")).unwrap();
        assert_eq!(keys.iter().map(MasterKey::id).collect::<Vec<_>>(), ["old", "new"]);
        assert!(MasterKey::parse_list("").unwrap().is_empty());
    }

    #[track_caller]
    fn check_refused(list: &str, line: usize, text: &str) {
        let (number, reason) = MasterKey::parse_list(list).unwrap_err();
        assert_eq!(number, line);
        assert!(reason.to_string().contains(text) && !reason.to_string().contains("0001"), "{reason}");
    }

    #[test]
    fn a_bad_list_is_refused_by_its_line_and_never_shown() {
        check_refused(&format!("a {DIGITS}\n{DIGITS}"), 2, "name of a key");
        check_refused(&format!("a {DIGITS}x"), 1, "hexadecimal");
        check_refused(&format!("a {DIGITS}0"), 1, "hexadecimal");
        check_refused(&format!("a/b {DIGITS}"), 1, "a key is called by");
        check_refused(&format!("a {DIGITS}00"), 1, "want 16 or 32, got 17");
    }
}
