//! Gives the broker its registry of schemas. The broker itself knows no HTTP.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use liftbridge_broker::{OutsideRegistry, RegistrySource, SchemasConfig};
use liftbridge_registry_client::RegistryClient;
use liftbridge_types::{RegisteredSchema, SchemaName};

use super::start_error::StartError;
use crate::config::{Registry, Schemas};

/// Reads the files of an outside registry, but does not ask it: a server must start while its registry is away.
pub(super) fn open(schemas: &Schemas) -> Result<SchemasConfig, StartError> {
    let source = match &schemas.registry {
        Registry::Internal => RegistrySource::Internal,
        Registry::Off => RegistrySource::Off,
        Registry::Outside(config) => RegistrySource::Outside(Arc::new(Outside(RegistryClient::new(config)?))),
    };
    let Schemas { bytes_max, accepts_unchecked, only_managers_register, .. } = *schemas;
    Ok(SchemasConfig { source, bytes_max, accepts_unchecked, only_managers_register })
}

#[derive(Debug)]
struct Outside(RegistryClient);

impl OutsideRegistry for Outside {
    fn url(&self) -> &str {
        self.0.url()
    }

    fn schema<'a>(&'a self, name: &'a SchemaName) -> BoxFuture<'a, Result<Option<RegisteredSchema>, String>> {
        Box::pin(async move { self.0.schema(name).await.map_err(|failure| failure.to_string()) })
    }

    fn subjects(&self) -> BoxFuture<'_, Result<Vec<String>, String>> {
        Box::pin(async move { self.0.subjects().await.map_err(|failure| failure.to_string()) })
    }

    fn versions<'a>(&'a self, subject: &'a str, with_deleted: bool) -> BoxFuture<'a, Result<Vec<u32>, String>> {
        Box::pin(async move { self.0.versions(subject, with_deleted).await.map_err(|failure| failure.to_string()) })
    }
}
