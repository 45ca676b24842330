//! Decodes the messages of one read for one client.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use liftbridge_auth::Authorized;
use liftbridge_commitlog::{Record, empty_means_null};
use liftbridge_schemas::{Answer, Decoded, Decoder, Find, Part, Stop, VALUE_ID_HEADER};
use liftbridge_types::SchemaName;
use tokio::time::Instant;

use super::lookups::{Lookups, NAMES_MAX, PATIENCE};
use crate::broker::SchemaCalls;

/// The schemas of some messages.
pub struct Decoding {
    decoder: Decoder,
    lookups: Lookups,
    may_read: Arc<dyn Fn(&str) -> bool + Send + Sync>,
}

impl SchemaCalls<'_> {
    /// Gets the schemas that these messages of a stream name. A schema is used only if `may_read` holds for one of its
    /// subjects.
    pub async fn decoding(
        self,
        _request: &Authorized<()>,
        stream: &str,
        records: &[Record],
        may_read: impl Fn(&str) -> bool + Send + Sync + 'static,
    ) -> Decoding {
        let rule = self.node.replicas.streams.get(stream).and_then(|it| it.schemas.as_ref()?.value.clone());
        let (lookups, deadline) = (Lookups::new(self.broker, false), Instant::now() + PATIENCE);
        let mut decoding = Decoding { decoder: Decoder::new(rule), lookups, may_read: Arc::new(may_read) };
        loop {
            let needs = decoding.needs(records);
            if needs.is_empty() {
                return decoding;
            }
            decoding.lookups.learn(needs, deadline).await;
        }
    }
}

impl Decoding {
    fn needs(&mut self, records: &[Record]) -> BTreeSet<SchemaName> {
        let mut needs = BTreeSet::new();
        for record in records {
            let value = value_of(record);
            // The server may drop its answer before the message is decoded.
            value.schema_name().into_iter().for_each(|name| self.lookups.keep(name));
            if let Err(Stop::Needs(name)) = self.decoder.prepare(value, &self.lookups)
                && self.lookups.failure(&name).is_none()
                && needs.len() < NAMES_MAX
            {
                needs.insert(name);
            }
        }
        needs
    }

    /// Whether a message should have a schema. If not, it is no fault that it cannot be decoded.
    pub fn expects_schema(&self, record: &Record) -> bool {
        self.decoder.expects_schema(value_of(record))
    }

    /// The JSON of one of the messages, or why there is none. `None` for a tombstone.
    pub fn decode(&self, record: &Record) -> Option<Result<Decoded, String>> {
        let (value, headers) = (value_of(record), record.headers.iter().map(|it| (&it.name[..], &it.value[..])));
        if !self.decoder.has_work(value, || empty_means_null(record.key.is_some(), headers)) {
            return None;
        }
        Some(self.decoder.decode(value, self).map_err(|stop| match stop {
            Stop::Misfit(reason) => reason,
            Stop::Needs(name) => {
                self.lookups.failure(&name).unwrap_or("the registry has changed: read again").to_owned()
            }
        }))
    }
}

impl Find for Decoding {
    fn find(&self, name: &SchemaName) -> Option<Answer> {
        let answer = self.lookups.find(name)?;
        let is_hidden = answer.found.as_ref().is_some_and(|found| !found.subjects().any(|it| (self.may_read)(it)));
        Some(if is_hidden { Answer { found: None, is_fresh: true } } else { answer })
    }
}

impl fmt::Debug for Decoding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Decoding").finish_non_exhaustive()
    }
}

fn value_of(record: &Record) -> Part<'_> {
    let header = record.headers.iter().rfind(|header| header.name == VALUE_ID_HEADER);
    Part { bytes: &record.value, header: header.map(|header| &header.value[..]) }
}
