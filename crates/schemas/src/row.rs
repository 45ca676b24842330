//! A row of JSON on its way into a schema. Numbers keep their digits.

use std::borrow::Cow;
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use base64::Engine;
use base64::alphabet::{Alphabet, STANDARD, URL_SAFE};
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use crate::limits::DEPTH_MAX;
use crate::mismatch::Mismatch;
use crate::numbers::is_special_float;
use crate::times::DateRules;

/// Room for so many members saves most rows a second allocation.
const USUAL_MEMBERS: usize = 16;

/// Protobuf's JSON takes both alphabets, with or without padding.
static BASE64: [GeneralPurpose; 2] = [any_padding(&STANDARD), any_padding(&URL_SAFE)];

const fn any_padding(alphabet: &Alphabet) -> GeneralPurpose {
    GeneralPurpose::new(alphabet, GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent))
}

/// How rows are read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RowRules {
    /// Whether they come from CSV, with each field as text or null. The schema then gives the types, and a column
    /// `a.b` fills a nested field.
    pub is_csv: bool,
    /// The decimal sign of that CSV. `None` = it is not known, so `1.234` could mean two numbers.
    pub decimal_sign: Option<u8>,
    /// Whether a field that the schema lacks is left out. Otherwise its row is bad.
    pub drops_extra: bool,
    /// How doubtful dates and times are read.
    pub dates: DateRules,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Cell<'a> {
    Null,
    Flag(bool),
    Number(&'a str),
    Text(Cow<'a, str>),
    List(Vec<Cell<'a>>),
    Object(Vec<Member<'a>>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Member<'a> {
    pub(crate) name: Cow<'a, str>,
    pub(crate) cell: Cell<'a>,
}

impl<'a> Cell<'a> {
    pub(crate) fn parse(json: &'a str) -> Result<Self, Mismatch> {
        let json = json.trim_ascii();
        let is_checked_later = json.starts_with(['{', '[']);
        Self::of(if is_checked_later { json } else { from_json::<&RawValue>(json)?.get() }, 0)
    }

    fn of(json: &'a str, depth: usize) -> Result<Self, Mismatch> {
        Ok(match json.as_bytes().first() {
            _ if depth > DEPTH_MAX => return Err(Mismatch::too_deep()),
            Some(b'{') => {
                let RawMembers(raw) = from_json(json)?;
                let mut members = Vec::with_capacity(raw.len());
                for (Text(name), raw) in raw {
                    members.push(Member { name, cell: Self::of(raw.get(), depth + 1)? });
                }
                Self::Object(members)
            }
            Some(b'[') => {
                let items = from_json::<Vec<&RawValue>>(json)?.into_iter();
                Self::List(items.map(|raw| Self::of(raw.get(), depth + 1)).collect::<Result<_, _>>()?)
            }
            Some(b'"') if memchr::memchr(b'\\', json.as_bytes()).is_none() => {
                Self::Text(Cow::Borrowed(&json[1..json.len() - 1]))
            }
            Some(b'"') => Self::Text(Cow::Owned(from_json(json)?)),
            Some(b'n') => Self::Null,
            Some(first @ (b't' | b'f')) => Self::Flag(*first == b't'),
            _ => Self::Number(json),
        })
    }

    /// Turns the columns `a.b` and `a.c` into the object `a`. Names for which `is_field` holds keep their dots.
    pub(crate) fn nested(self, is_field: &dyn Fn(&str) -> bool) -> Result<Self, Mismatch> {
        let Self::Object(members) = self else { return Ok(self) };
        let is_path = |member: &Member<'_>| member.name.bytes().any(|byte| byte == b'.') && !is_field(&member.name);
        if !members.iter().any(is_path) {
            return Ok(Self::Object(members));
        }

        let mut flat = Vec::with_capacity(members.len());
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for member in members {
            let dot = match member.name.bytes().position(|byte| byte == b'.') {
                Some(dot) if !is_field(&member.name) => dot,
                _ => {
                    flat.push(member);
                    continue;
                }
            };
            if member.name.bytes().filter(|it| *it == b'.').count() > DEPTH_MAX {
                return Err(Mismatch::too_deep());
            }
            let (first, name): (Cow<'a, str>, _) = match member.name {
                Cow::Borrowed(name) => (name[..dot].into(), name[dot + 1..].into()),
                Cow::Owned(name) => (name[..dot].to_owned().into(), name[dot + 1..].to_owned().into()),
            };
            groups.entry(first).or_default().push(Member { name, cell: member.cell });
        }

        for (name, inner) in groups {
            flat.push(Member { name, cell: Self::Object(inner).nested(&|_| false)? });
        }
        Ok(Self::Object(flat))
    }

    /// Whether the columns of CSV that make it are all empty.
    pub(crate) fn is_blank(&self) -> bool {
        match self {
            Self::Null => true,
            Self::Text(text) => text.is_empty(),
            Self::Object(members) => members.iter().all(|it| it.cell.is_blank()),
            Self::Flag(_) | Self::Number(_) | Self::List(_) => false,
        }
    }

    pub(crate) fn is_not(&self, wanted: impl fmt::Display) -> Mismatch {
        let found = match self {
            Self::Null => "null",
            Self::Flag(_) => "a boolean",
            Self::Number(_) => "a number",
            Self::Text(_) => "a string",
            Self::List(_) => "an array",
            Self::Object(_) => "an object",
        };
        Mismatch::expected(wanted, found)
    }

    pub(crate) fn text(&self) -> Result<&str, Mismatch> {
        if let Self::Text(text) = self { Ok(text) } else { Err(self.is_not("a string")) }
    }

    pub(crate) fn bytes(&self) -> Result<Vec<u8>, Mismatch> {
        let text = self.text()?;
        BASE64.iter().find_map(|it| it.decode(text).ok()).ok_or_else(|| Mismatch::expected("base64", "other text"))
    }

    pub(crate) fn write(&self, json: &mut Vec<u8>) {
        match self {
            Self::Null => json.extend_from_slice(b"null"),
            Self::Flag(flag) => write_json(flag, json),
            Self::Number(digits) => json.extend_from_slice(digits.as_bytes()),
            Self::Text(text) => write_json(text, json),
            Self::List(items) => {
                json.push(b'[');
                for item in items {
                    separate(json);
                    item.write(json);
                }
                json.push(b']');
            }
            Self::Object(members) => {
                json.push(b'{');
                for Member { name, cell } in members {
                    write_name(name, json);
                    cell.write(json);
                }
                json.push(b'}');
            }
        }
    }
}

/// Whether a row of JSON may have a number as a string, such as `"12"`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QuotedNumbers {
    Accepted,
    /// Only `"NaN"` and the infinities may be strings, because JSON has no numbers for them.
    Refused,
}

impl RowRules {
    pub(crate) fn flag(self, cell: &Cell<'_>) -> Result<bool, Mismatch> {
        match cell {
            Cell::Flag(flag) => Ok(*flag),
            Cell::Text(text) if self.is_csv && text.trim_ascii().eq_ignore_ascii_case("true") => Ok(true),
            Cell::Text(text) if self.is_csv && text.trim_ascii().eq_ignore_ascii_case("false") => Ok(false),
            _ => Err(cell.is_not("`true` or `false`")),
        }
    }

    /// The text of a number, with a point as its decimal sign.
    pub(crate) fn digits<'a>(self, cell: &'a Cell<'_>, quoted: QuotedNumbers) -> Result<Cow<'a, str>, Mismatch> {
        let text = match cell {
            Cell::Number(digits) => return Ok(Cow::Borrowed(digits)),
            Cell::Text(text) if self.is_csv => text.trim_ascii(),
            Cell::Text(text) if quoted == QuotedNumbers::Accepted || is_special_float(text) => {
                return Ok(Cow::Borrowed(text));
            }
            _ => return Err(cell.is_not("a number")),
        };

        match text.bytes().find(|it| matches!(it, b'.' | b',')) {
            Some(sign) if self.decimal_sign.map_or_else(|| may_have_thousands(text), |own| own != sign) => {
                Err(Mismatch::new("expected a number with the file's decimal sign: name it with the option `decimal`"))
            }
            Some(b',') => Ok(Cow::Owned(text.replace(',', "."))),
            _ => Ok(Cow::Borrowed(text)),
        }
    }

    /// The array or object that a field of CSV has as JSON.
    pub(crate) fn embedded<'a>(self, cell: &'a Cell<'_>) -> Option<Cell<'a>> {
        match cell {
            Cell::Text(text) if self.is_csv && text.starts_with(['[', '{']) => Cell::parse(text).ok(),
            _ => None,
        }
    }

    /// The rules for such JSON.
    pub(crate) fn of_embedded(self) -> Self {
        Self { is_csv: false, ..self }
    }

    /// Refuses a row whose names show a mistake, which dropping its extra fields would hide.
    pub(crate) fn check_names(self, members: &[Member<'_>], is_field: impl Fn(&str) -> bool) -> Result<(), Mismatch> {
        if self.is_csv
            && let Some(first) = members.first()
            && !members.iter().any(|member| is_field(&member.name))
        {
            let reason = "the schema has no such field, nor any other of these columns: if the header is further down, \
                          say so with the option `skip`";
            return Err(Mismatch::new(reason).within(&first.name));
        }
        if !self.drops_extra {
            return Ok(());
        }
        let names = LazyCell::new(|| BTreeSet::from_iter(members.iter().map(|member| &*member.name)));
        for Member { name, .. } in members.iter().filter(|it| !is_field(&it.name)) {
            let (first, rest) = name.split_at_checked(1).unwrap_or(("", name));
            let spellings =
                [name.to_lowercase(), name.to_uppercase(), first.to_lowercase() + rest, first.to_uppercase() + rest];
            if let Some(field) = spellings.iter().find(|it| *it != name && is_field(it) && !names.contains(it.as_str()))
            {
                return Err(
                    Mismatch::new(format_args!("the schema spells it `{field}`, so it is not dropped")).within(name)
                );
            }
        }
        Ok(())
    }

    pub(crate) fn extra(self, name: &str) -> Result<(), Mismatch> {
        let unknown =
            || Mismatch::new("the schema has no such field: the option `extra=drop` leaves it out").within(name);
        if self.drops_extra { Ok(()) } else { Err(unknown()) }
    }
}

/// Whether a point or a comma may stand between thousands, as in `1.234`.
fn may_have_thousands(number: &str) -> bool {
    number.trim_start_matches(['-', '+']).split_once(['.', ',']).is_some_and(|(whole, rest)| {
        rest.contains(['.', ',']) || rest.len() == 3 && (1..=3).contains(&whole.len()) && whole != "0"
    })
}

pub(crate) fn given_twice(name: &str) -> Mismatch {
    Mismatch::new("it is given twice").within(name)
}

pub(crate) fn write_json(value: &(impl serde::Serialize + ?Sized), json: &mut Vec<u8>) {
    serde_json::to_writer(json, value).expect("texts and numbers can be written to memory");
}

pub(crate) fn write_float<T: Copy + Into<f64> + serde::Serialize>(number: T, json: &mut Vec<u8>) {
    match number.into() {
        f64::INFINITY => write_json("Infinity", json),
        f64::NEG_INFINITY => write_json("-Infinity", json),
        wide if wide.is_nan() => write_json("NaN", json),
        _ => write_json(&number, json),
    }
}

/// Writes a comma, unless an array or object has just begun.
pub(crate) fn separate(json: &mut Vec<u8>) {
    if !matches!(json.last(), Some(b'{' | b'[')) {
        json.push(b',');
    }
}

pub(crate) fn write_name(name: &str, json: &mut Vec<u8>) {
    separate(json);
    write_json(name, json);
    json.push(b':');
}

fn from_json<'a, T: Deserialize<'a>>(json: &'a str) -> Result<T, Mismatch> {
    serde_json::from_str(json).map_err(Mismatch::no_json)
}

#[derive(serde::Deserialize)]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

/// The members of an object in their order, also those with the same name.
struct RawMembers<'a>(Vec<(Text<'a>, &'a RawValue)>);

impl<'a> Deserialize<'a> for RawMembers<'a> {
    fn deserialize<D: Deserializer<'a>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(Self(Vec::with_capacity(USUAL_MEMBERS)))
    }
}

impl<'a> Visitor<'a> for RawMembers<'a> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(member) = map.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}
