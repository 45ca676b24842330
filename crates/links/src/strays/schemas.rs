//! The strays of `__schemas`. As records they would overwrite what the new source has decided. So they travel as
//! versions of subjects, which that registry adds by its own rules.

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_auth::Authorized;
use liftbridge_broker::{LinkError, LinkRefusal};
use liftbridge_gate::Caller;
use liftbridge_proto::v1::ReturnStraysRequest;
use liftbridge_schemas::{Change, Code, Entry, Registry, RegistryError, StrayVersion};
use liftbridge_types::internal_streams::SCHEMAS;

use super::{invalid, left};
use crate::Links;
use crate::commands::{CommandResult, Selection};
use crate::facts::{FactKind, about_registry};
use crate::stored::Stream;

/// The most versions of one request, and its most bytes unless it has only one.
const VERSIONS_AT_ONCE_MAX: usize = 32;
const REQUEST_BYTES_MAX: usize = 256 * 1024;

/// A source that knows no stray schemas takes them for messages. No rule can grant the right that it asks for.
const OLD_SOURCE_REFUSAL: &str = "not authorized to call Publish on resource __schemas";

impl Links {
    /// Publishes the registry's strays before those of these streams, whose messages may name them.
    pub(super) async fn publish_schemas_for(&self, streams: &[&Stream], selection: Selection) -> CommandResult {
        let Some(schemas) = self.stream(SCHEMAS.name).filter(|_| !streams.is_empty()) else { return Ok(Vec::new()) };
        let error = match self.publish_stray_schemas(&schemas).await {
            Ok(mut facts) => {
                if !facts.is_empty() {
                    let text = "follows its source again after `links reset __schemas`";
                    facts.push(about_registry(FactKind::RegistryNeedsReset, text));
                }
                return Ok(facts);
            }
            Err(error) => error,
        };

        let names = BTreeSet::from_iter(streams.iter().map(|stream| stream.name().to_owned()));
        // Without their schemas, the source's readers could not decode the messages, or would use other ones.
        if names.contains(SCHEMAS.name) || selection == Selection::Pattern && self.uses_own_registry(&names).await {
            return Err(error
                .about_stream(SCHEMAS.name)
                .followed_by("The schemas go first, so no messages were published"));
        }
        let count = self.stray_ranges(&schemas).iter().map(|range| range.end - range.start).sum();
        if count == 0 {
            return Ok(vec![about_registry(FactKind::StraysLeft, &error.to_string())]);
        }
        Ok(vec![left(SCHEMAS.name, count, format_args!("they cannot be published now ({error})"))])
    }

    /// The source passes over the versions that it has. So the strays stay listed until all have arrived.
    pub(crate) async fn publish_stray_schemas(&self, schemas: &Stream) -> CommandResult {
        self.check_strays_known(schemas)?;
        let ranges = self.stray_ranges(schemas);
        if ranges.is_empty() {
            return Ok(Vec::new());
        }
        let registry =
            self.broker.schemas().registry(&Authorized::internal(())).await.map_err(LinkError::unavailable)?;

        let mut facts = Vec::new();
        // In the order of their ids, because a schema refers to older ones. Compaction may have changed the log's.
        let mut versions = BTreeMap::new();
        let mut staying = BTreeSet::new();
        for mut rest in ranges.iter().copied() {
            while rest.start < rest.end {
                let strays = self.read_strays(schemas, &rest).await?;
                strays.add_fates(&mut facts, schemas);
                for record in &strays.records {
                    let key = record.key.as_deref().unwrap_or_default();
                    staying.extend(Registry::change_that_stays(key, &record.value));
                    if let Some(entry) = registry.version_of_record(key, &record.value) {
                        versions.insert((entry.schema.id, entry.at.clone()), entry);
                    }
                }
                rest.start = strays.next;
            }
        }

        let versions = Vec::from_iter(versions.into_values());
        self.send_versions(schemas, &registry, &versions).await?;
        for range in &ranges {
            self.hide_strays(schemas, range, range.end).await?;
        }
        for entry in versions {
            let text = format!("the source has schema {} in `{}`", entry.schema.id, entry.at.subject);
            facts.push(about_registry(FactKind::StraySchemaPublished, &text));
        }
        for change in staying {
            let text = format!("not published: {change}. Repeat that change in the source if you need it");
            facts.push(about_registry(FactKind::StraySchemaChangeDropped, &text));
        }
        Ok(facts)
    }

    /// A version that is refused holds up no others, so that discarding the rest loses as little as possible.
    async fn send_versions(&self, stream: &Stream, registry: &Registry, versions: &[Entry]) -> Result<(), LinkError> {
        // A registry that is writable has applied its own records.
        let Some(source) = &stream.stored.mirrored else { return Ok(()) };
        let remote = self.remote(&self.link_to_source(source)?);
        let mut outcome = Ok(());
        let mut rest = versions;
        while !rest.is_empty() {
            let schemas = first_request(registry, rest);
            rest = &rest[schemas.len()..];
            let request = ReturnStraysRequest { stream: SCHEMAS.name.to_owned(), schemas, ..Default::default() };
            match remote.ask(|it| it.return_strays(request)).await.map_err(LinkError::from) {
                Ok(_) => {}
                Err(LinkError::Refused(_, text)) if text.contains(OLD_SOURCE_REFUSAL) => {
                    return Err(
                        LinkRefusal::FeatureLevel.because("the source is too old for stray schemas: upgrade it")
                    );
                }
                Err(refusal @ LinkError::Refused(..)) => outcome = outcome.and(Err(refusal)),
                Err(error) => return Err(error),
            }
        }
        let advice = "Mend that, or give the rest up with `links strays __schemas --discard`";
        outcome.map_err(|refusal| refusal.followed_by(advice))
    }

    /// The source's side. Each version needs the rights of an import, and gets its audit record.
    pub(super) async fn add_stray_schemas(&self, caller: &Caller, versions: Vec<String>) -> Result<(), LinkError> {
        if versions.len() > VERSIONS_AT_ONCE_MAX {
            return Err(invalid(format_args!("a request has at most {VERSIONS_AT_ONCE_MAX} schemas")));
        }
        let mut outcome = Ok(());
        for json in versions {
            let parsing = self.broker.schemas().compute(Some(caller.owner()), move || StrayVersion::from_json(&json));
            let stray = parsing.await.map_err(invalid)?;
            let name = format!("schema {} of `{:.255}`", stray.id(), stray.registration().subject);
            let added = caller.change_schemas(&self.broker, Change::AddStray(Box::new(stray))).await;
            if let Err(RegistryError { code, text }) = added {
                let refusal = match code {
                    Code::Unavailable | Code::Late => return Err(LinkError::unavailable(text)),
                    Code::Denied | Code::NoLogin => LinkRefusal::SourceRefused,
                    _ => LinkRefusal::OtherRegistry,
                };
                outcome = outcome.and(Err(refusal.because(format_args!("{name}: {text:.500}"))));
            }
        }
        outcome
    }
}

/// As many of the first versions as fit into one request, and at least one.
fn first_request(registry: &Registry, versions: &[Entry]) -> Vec<String> {
    let mut schemas = Vec::new();
    let mut bytes = 0;
    for entry in versions.iter().take(VERSIONS_AT_ONCE_MAX) {
        let json = registry.stray_json(entry);
        bytes += json.len();
        if bytes > REQUEST_BYTES_MAX && !schemas.is_empty() {
            break;
        }
        schemas.push(json);
    }
    schemas
}
