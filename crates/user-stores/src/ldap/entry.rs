//! An entry that a search has found. The parser of `ldap3` panics on a malformed one.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ldap3::asn1::StructureTag;

use super::password_version::is_binary;

pub(super) struct Entry {
    pub(super) dn: String,
    pub(super) attributes: Vec<(String, Vec<String>)>,
}

impl Entry {
    pub(super) fn parse(entry: StructureTag) -> Option<Self> {
        let pair = |tag: StructureTag| {
            let [name, list] = <[StructureTag; 2]>::try_from(tag.expect_constructed()?).ok()?;
            Some((text(name)?, list.expect_constructed()?.into_iter()))
        };
        let attribute = |tag| {
            let (name, values) = pair(tag)?;
            let value = if is_binary(&name) { encoded } else { text };
            Some((name, values.map(value).collect::<Option<_>>()?))
        };
        let (dn, attributes) = pair(entry)?;
        Some(Self { dn, attributes: attributes.map(attribute).collect::<Option<_>>()? })
    }

    pub(super) fn values(&self, attribute: &str) -> &[String] {
        let found = self.attributes.iter().find(|(name, _)| name.eq_ignore_ascii_case(attribute));
        found.map_or(&[], |(_, values)| values)
    }
}

fn text(tag: StructureTag) -> Option<String> {
    String::from_utf8(tag.expect_primitive()?).ok()
}

fn encoded(tag: StructureTag) -> Option<String> {
    Some(STANDARD.encode(tag.expect_primitive()?))
}

/// `staff` for `cn=staff,ou=groups`. A text that is no distinguished name stays as it is.
pub(super) fn group_name(dn: &str) -> String {
    let Some((_, value)) = dn.split_once('=') else { return dn.to_owned() };
    let (mut name, mut rest) = (Vec::new(), value.as_bytes());
    let digit = |byte: &u8| char::from(*byte).to_digit(16).and_then(|digit| u8::try_from(digit).ok()).unwrap_or(0);
    loop {
        let (byte, after) = match rest {
            [] | [b',', ..] => return String::from_utf8_lossy(&name).into_owned(),
            [b'\\', high, low, after @ ..] if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() => {
                (digit(high) << 4 | digit(low), after)
            }
            [b'\\', byte, after @ ..] | [byte, after @ ..] => (*byte, after),
        };
        name.push(byte);
        rest = after;
    }
}

/// Whether an entry is `base` or below it. Both names are spelt as the directory does, apart from their case.
pub(super) fn is_within(dn: &str, base: &str) -> bool {
    let dn = dn.to_lowercase();
    let Some(before) = dn.strip_suffix(&base.to_lowercase()) else { return false };
    // After an odd number of backslashes, the comma is part of a value.
    let ends_part = |part: &str| part.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 0;
    before.is_empty() || before.trim_end_matches(' ').strip_suffix(',').is_some_and(ends_part)
}
