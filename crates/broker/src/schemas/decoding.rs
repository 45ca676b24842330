//! Decodes the messages of one read for one client.

mod exact;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use liftbridge_auth::Authorized;
use liftbridge_commitlog::{Record, empty_means_null};
use liftbridge_pool::TimeSlice;
use liftbridge_schemas::{
    Decoded, DecodedMessage, Decoder, KEY_ID_HEADER, KeyDecoder, LookupAnswer, OTHER_REGISTRY_HEADER, OtherRegistries,
    Part, SchemaLookup, VALUE_ID_HEADER, ValidateError,
};
use liftbridge_types::{Header, SchemaName, SchemaSettings};
use tokio::time::Instant;

pub use self::exact::{MessagePart, NotDecoded};
use super::lookups::{Freshness, Lookups, NAMES_MAX, TIMEOUT};
use crate::broker::SchemaCalls;

/// The schemas of some messages.
pub struct Decoding {
    decoder: Decoder,
    keys: KeyDecoder,
    other_registries: OtherRegistries,
    lookups: Lookups,
    message_count: usize,
    /// The schemas that those messages name, and that are not at hand.
    needs: BTreeSet<SchemaName>,
    may_read: Arc<dyn Fn(&str) -> bool + Send + Sync>,
}

impl SchemaCalls<'_> {
    /// Gets the schemas for the [first](Decoding::message_count) of these messages of a stream. A schema is used only
    /// if `may_read` holds for one of its subjects.
    pub async fn decoding(
        self,
        request: &Authorized<()>,
        stream: &str,
        records: &Arc<[Record]>,
        may_read: impl Fn(&str) -> bool + Send + Sync + 'static,
    ) -> Decoding {
        let settings = SchemaSettings::of(&self.checks_of(request, stream).unwrap_or_default());
        let mut decoding = Decoding {
            decoder: Decoder::of_stream(stream, &settings),
            keys: KeyDecoder::of_stream(stream, &settings),
            other_registries: OtherRegistries::of_stream(&settings),
            lookups: Lookups::new(self.broker, request.owner(), Freshness::ThisRequest),
            message_count: records.len(),
            needs: BTreeSet::new(),
            may_read: Arc::new(may_read),
        };

        let mut time_left = TIMEOUT;
        loop {
            let records = Arc::clone(records);
            decoding = self.node.compute.run(request.owner(), move || decoding.with_needs_of(&records)).await;
            if decoding.needs.is_empty() {
                return decoding;
            }
            let deadline = Instant::now() + time_left;
            decoding.lookups.look_up(std::mem::take(&mut decoding.needs), deadline).await;
            time_left = deadline.saturating_duration_since(Instant::now());
        }
    }

    /// A message of `stream` as it has to be copied to another stream, so that its ids are not misread there.
    pub(crate) fn marked_for_copy<'a>(self, stream: &str, record: &'a Record) -> Cow<'a, Record> {
        let checks = self.checks_of(&Authorized::internal(()), stream).unwrap_or_default();
        marked(record, &OtherRegistries::of_stream(&SchemaSettings::of(&checks)))
    }

    /// A message as it has to be sent to a cluster with another registry.
    pub(crate) fn marked_for_other_registry(self, record: &Record) -> Cow<'_, Record> {
        marked(record, &OtherRegistries::of_all_messages())
    }
}

fn marked<'a>(record: &'a Record, others: &OtherRegistries) -> Cow<'a, Record> {
    let is_foreign = |part| others.check(part, record.time, |name| last_header(record, name)).is_err();
    let is_marked = last_header(record, OTHER_REGISTRY_HEADER).is_some();
    if is_marked || !key_of(record).into_iter().chain([value_of(record)]).any(is_foreign) {
        return Cow::Borrowed(record);
    }
    let mut marked = record.clone();
    // A copy with too many headers loses its last ones.
    marked.headers.insert(0, Header { name: OTHER_REGISTRY_HEADER.into(), value: "true".into() });
    Cow::Owned(marked)
}

impl Decoding {
    /// This can take long, because a Protobuf value without an id is tried with one version after the other.
    fn with_needs_of(mut self, records: &[Record]) -> Self {
        let slice = TimeSlice::begin();
        for (index, record) in records.iter().enumerate().take(self.message_count) {
            let value = prepare(&self.decoder, value_of(record), &mut self.lookups);
            let key = key_of(record).map_or(Ok(()), |key| self.prepare_key(key));
            for prepared in [value, key] {
                if let Err(ValidateError::NeedsLookup(name)) = prepared
                    && self.lookups.failure(&name).is_none()
                    && self.needs.len() < NAMES_MAX
                {
                    self.needs.insert(name);
                }
            }
            if slice.is_over() {
                self.message_count = index + 1;
                break;
            }
        }
        self
    }

    fn prepare_key(&mut self, key: Part<'_>) -> Result<(), ValidateError> {
        let Some(decoder) = self.keys.for_key(key, &self.lookups)? else { return Ok(()) };
        if let Some(subject) = self.keys.usual_subject() {
            self.lookups.keep(subject.clone());
        }
        prepare(decoder, key, &mut self.lookups)
    }

    /// For how many of the messages it has the schemas. That is at least one, if there was one.
    pub fn message_count(&self) -> usize {
        self.message_count
    }

    /// The JSON of one of the messages. Decode only in a job of the [compute pool](crate::Broker::compute): a few bytes
    /// can stand for megabytes.
    pub fn decode(&self, record: &Record) -> DecodedMessage {
        DecodedMessage { key: self.decode_key(record), value: self.decode_value(record) }
    }

    /// The same, but a value without a schema is no fault.
    pub fn decode_if_encoded(&self, record: &Record) -> DecodedMessage {
        let value = if self.decoder.expects_schema(value_of(record)) { self.decode_value(record) } else { None };
        DecodedMessage { key: self.decode_key(record), value }
    }

    fn decode_key(&self, record: &Record) -> Option<Decoded> {
        self.key_by(record, self).ok()?
    }

    fn decode_value(&self, record: &Record) -> Option<Result<Decoded, String>> {
        Some(self.value_by(record, self)?.map_err(|error| match error {
            ValidateError::Mismatch(reason) => reason,
            ValidateError::NeedsLookup(name) => {
                self.lookups.failure(&name).unwrap_or("the registry has changed: read again").to_owned()
            }
        }))
    }

    /// `None` if the message has no key with a schema.
    fn key_by(&self, record: &Record, answers: &dyn SchemaLookup) -> Result<Option<Decoded>, ValidateError> {
        let Some(key) = key_of(record) else { return Ok(None) };
        self.check_registry(key, record)?;
        self.keys.for_key(key, answers)?.map(|decoder| decoder.decode(key, answers)).transpose()
    }

    /// `None` for a tombstone.
    fn value_by(&self, record: &Record, answers: &dyn SchemaLookup) -> Option<Result<Decoded, ValidateError>> {
        let value = value_of(record);
        let headers = record.headers.iter().map(|it| (&it.name[..], &it.value[..]));
        let has_work = self.decoder.has_work(value, || empty_means_null(record.key.is_some(), headers));
        has_work.then(|| self.check_registry(value, record).and_then(|()| self.decoder.decode(value, answers)))
    }

    fn check_registry(&self, part: Part<'_>, record: &Record) -> Result<(), ValidateError> {
        self.other_registries
            .check(part, record.time, |name| last_header(record, name))
            .map_err(ValidateError::Mismatch)
    }
}

impl SchemaLookup for Decoding {
    fn find(&self, name: &SchemaName) -> Option<LookupAnswer> {
        let answer = self.lookups.find_readable(name, &*self.may_read)?;
        // It is too late to ask the registry again about a schema that is hidden.
        let is_hidden = answer.found.is_none() && self.lookups.find(name).is_some_and(|it| it.found.is_some());
        Some(LookupAnswer { is_fresh: answer.is_fresh || is_hidden, ..answer })
    }
}

impl fmt::Debug for Decoding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Decoding").finish_non_exhaustive()
    }
}

fn prepare(decoder: &Decoder, part: Part<'_>, lookups: &mut Lookups) -> Result<(), ValidateError> {
    // The server may drop its answer before the message is decoded.
    if let Some(name) = decoder.schema_name(part) {
        lookups.keep(name);
    }
    decoder.prepare(part, lookups)
}

fn value_of(record: &Record) -> Part<'_> {
    Part { bytes: &record.value, header: last_header(record, VALUE_ID_HEADER) }
}

fn key_of(record: &Record) -> Option<Part<'_>> {
    Some(Part { bytes: record.key.as_deref()?, header: last_header(record, KEY_ID_HEADER) })
}

fn last_header<'a>(record: &'a Record, name: &str) -> Option<&'a [u8]> {
    record.headers.iter().rfind(|header| header.name == name).map(|header| &header.value[..])
}
