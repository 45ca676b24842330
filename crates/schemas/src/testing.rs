//! What the tests of all languages share. Their texts have `'` for `"`, so that tables stay short.

use std::fmt::Debug;
use std::sync::mpsc;
use std::time::Duration;

use liftbridge_types::{SchemaDefinition, SchemaReference, SchemaType, SubjectVersion};
use proptest::prelude::*;
use proptest::sample::Index;

use crate::budget::Budget;
use crate::comparison::{Policy, Verdict};
use crate::language::Forms;
use crate::{Bundle, DateRules, InvalidSchema, Mismatch, RowRules, Schema};

pub(crate) const JSON: RowRules = RowRules {
    is_csv: false,
    decimal_sign: None,
    drops_extra: false,
    dates: DateRules { dates: None, utc_offset: None },
};
pub(crate) const CSV: RowRules = RowRules { is_csv: true, decimal_sign: Some(b'.'), ..JSON };
/// The verdict of a table for something that fits. Any other verdict is a part of the refusal.
pub(crate) const FITS: &str = "";

impl Schema {
    pub(crate) fn reads(&self, writer: &Self, is_lenient: bool) -> Verdict {
        let policy = if is_lenient { Policy::Lenient } else { Policy::Strict };
        self.compare(writer, policy, &Budget::new(usize::MAX))
    }
}

pub(crate) fn quoted(text: &str) -> String {
    text.replace('\'', "\"")
}

pub(crate) fn definition(language: SchemaType, text: &str) -> SchemaDefinition {
    SchemaDefinition::new(language, quoted(text))
}

pub(crate) fn reference(name: &str, version: u32) -> SchemaReference {
    SchemaReference::new(name, SubjectVersion::new(name, version))
}

/// Each import is a name and a text.
pub(crate) fn compile(language: SchemaType, text: &str, imports: &[[&str; 2]]) -> Result<Schema, InvalidSchema> {
    let mut own = definition(language, text);
    own.references = imports.iter().map(|[name, _]| reference(name, 1)).collect();
    let mut bundle = Bundle::new(own);
    for [name, text] in imports {
        bundle.add(SubjectVersion::new(*name, 1), Some(definition(language, text)))?;
    }
    Schema::compile(&bundle)
}

#[track_caller]
pub(crate) fn schema(language: SchemaType, text: &str) -> Schema {
    compile(language, text, &[]).unwrap_or_else(|error| panic!("{error}: {text:.300}"))
}

pub(crate) fn forms(language: SchemaType, text: &str) -> Forms {
    schema(language, text).forms(&quoted(text))
}

pub(crate) fn check(schema: &Schema, value: &[u8]) -> Result<(), Mismatch> {
    schema.check(schema.record_named(None)?, value)
}

pub(crate) fn decode(schema: &Schema, value: &[u8]) -> Result<String, Mismatch> {
    schema.decode(schema.record_named(None)?, value)
}

pub(crate) fn encode(schema: &Schema, row: &str, rules: RowRules) -> Result<Vec<u8>, Mismatch> {
    let mut value = Vec::new();
    schema.encode(schema.record_named(None)?, &quoted(row), rules, &mut value).map(|()| value)
}

/// The row after its way through the schema, or the refusal.
pub(crate) fn round_trip(schema: &Schema, row: &str, rules: RowRules) -> Result<String, Mismatch> {
    encode(schema, row, rules).map(|value| decode(schema, &value).unwrap().replace('"', "'"))
}

/// Goes through a whole table before it fails, so that one run shows all wrong rows.
#[derive(Default)]
pub(crate) struct Table(Vec<String>);

impl Table {
    pub(crate) fn verdict<T>(&mut self, case: impl Debug, found: Result<T, impl ToString>, wanted: &str) {
        let found = found.err().map(|error| error.to_string());
        if found.as_ref().map_or(wanted != FITS, |error| wanted == FITS || !error.contains(wanted)) {
            self.0.push(format!("{:.300}: wanted {wanted:?}, found {found:?}", format!("{case:?}")));
        }
    }

    /// `wanted` is the whole text, or `!` and a part of the refusal.
    pub(crate) fn text(&mut self, case: impl Debug, found: Result<String, Mismatch>, wanted: &str) {
        match wanted.strip_prefix('!') {
            Some(refusal) => self.verdict(case, found, refusal),
            None if found.as_deref() == Ok(wanted) => {}
            None => self.0.push(format!("{case:?}: wanted {wanted}, found {found:?}")),
        }
    }
}

impl Drop for Table {
    fn drop(&mut self) {
        assert!(self.0.is_empty() || std::thread::panicking(), "\n{}", self.0.join("\n"));
    }
}

/// Runs with the stack of a server's thread, and fails if that does not end.
pub(crate) fn bounded(work: impl FnOnce() + Send + 'static) {
    let (done, ended) = mpsc::channel();
    let name = std::thread::current().name().unwrap_or_default().to_owned();
    let thread = std::thread::Builder::new().name(name).stack_size(2 * 1024 * 1024);
    let run = move || {
        work();
        done.send(())
    };
    thread.spawn(run).unwrap();
    ended.recv_timeout(Duration::from_secs(60)).unwrap();
}

pub(crate) fn nested(before: &str, innermost: &str, after: &str, depth: usize) -> String {
    [&before.repeat(depth), innermost, &after.repeat(depth)].concat()
}

pub(crate) fn joined(count: usize, separator: &str, item: impl Fn(usize) -> String) -> String {
    Vec::from_iter((0..count).map(item)).join(separator)
}

/// An array of JSON with so many copies of an item.
pub(crate) fn list(count: usize, item: &str) -> String {
    format!("[{}]", vec![item; count].join(","))
}

/// The bytes with a few of them changed, added, removed or cut off.
pub(crate) fn damaged(good: Vec<u8>) -> impl Strategy<Value = Vec<u8>> {
    let edit = (0..8_u8, any::<Index>(), any::<Index>(), any::<u8>());
    prop::collection::vec(edit, 1..3).prop_map(move |edits| {
        let mut bytes = good.clone();
        for (kind, at, from, byte) in edits {
            let at = at.index(bytes.len().max(1));
            let similar = *from.get(&good);
            match kind {
                _ if bytes.is_empty() => bytes.push(byte),
                0 => bytes.truncate(at),
                1 => drop(bytes.remove(at)),
                2 => bytes.insert(at, similar),
                3 => bytes[at] = byte,
                4 | 5 => bytes[at] ^= 1 << (byte % 8),
                _ => bytes[at] = similar,
            }
        }
        bytes
    })
}

pub(crate) fn damaged_text(good: &str) -> impl Strategy<Value = String> + use<> {
    damaged(good.as_bytes().to_vec()).prop_map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
}

/// A text that compiles must read itself, and its canonical form must be the same schema.
pub(crate) fn try_schema(language: SchemaType, text: &str) {
    let compile = |text: &str| Schema::compile(&Bundle::new(SchemaDefinition::new(language, text)));
    let Ok(schema) = compile(text) else { return };
    let canonical = schema.forms(text).canonical;
    // A descriptor in base64 can say what no source text can. The registry compiles its text again.
    if language != SchemaType::Protobuf || text.contains(' ') {
        let again = compile(&canonical).unwrap();
        assert_eq!(again.forms(&canonical).canonical, canonical);
        assert_eq!(again.reads(&schema, false), Ok(Ok(())));
    }
    drop((decode(&schema, b"\x0a\x00"), decode(&schema, b"\x08\x01"), encode(&schema, "{'a':'1','m.k':'1'}", CSV)));
}
