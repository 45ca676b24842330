//! One end of `schemas import` and `schemas export`: the cluster's registry, or another one.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use liftbridge_client::{Client, NewSchema, RegisteredSchema, SchemaName, SubjectChanges, SubjectVersion};
use liftbridge_registry_client::{Login, RegistryClient, RegistryConfig};
use liftbridge_schemas::confluent::ConfigJson;

use crate::failure::Failure;
use crate::known_schemas::find_schema;

/// For so long, one request is repeated while the other registry answers 429.
const RATE_LIMIT_WAIT_MAX: Duration = Duration::from_mins(2);

#[derive(Debug, clap::Args)]
pub(crate) struct RegistryArguments {
    /// Address of a registry with Confluent's REST API, as in `https://registry.example:8081`.
    url: String,
    /// User at that registry.
    #[arg(long, requires = "registry_password_file", value_name = "NAME")]
    registry_user: Option<String>,
    /// File with that user's password.
    #[arg(long, requires = "registry_user", value_name = "FILE")]
    registry_password_file: Option<PathBuf>,
    /// File with a token for that registry.
    #[arg(long, conflicts_with = "registry_user", value_name = "FILE")]
    registry_token_file: Option<PathBuf>,
    /// Trust only the authorities in this PEM file for that registry.
    #[arg(long, value_name = "FILE")]
    registry_tls_ca: Option<PathBuf>,
    /// Show that registry the client certificate in this PEM file.
    #[arg(long, requires = "registry_tls_key", value_name = "FILE")]
    registry_tls_cert: Option<PathBuf>,
    /// Private key of that certificate, a PEM file.
    #[arg(long, requires = "registry_tls_cert", value_name = "FILE")]
    registry_tls_key: Option<PathBuf>,
}

impl RegistryArguments {
    pub(super) fn client(&self, timeout: Duration) -> Result<RegistryClient, Failure> {
        let login = Login {
            user: self.registry_user.clone(),
            password: None,
            password_file: self.registry_password_file.clone(),
            token_file: self.registry_token_file.clone(),
        };
        let identity = self.registry_tls_cert.clone().zip(self.registry_tls_key.clone()).map(Into::into);
        let (url, authorities) = (self.url.clone(), self.registry_tls_ca.clone());
        let client = RegistryClient::new(&RegistryConfig { url, login, authorities, identity, timeout })
            .map_err(Failure::usage)?;
        Ok(client.waiting_for_rate_limits(RATE_LIMIT_WAIT_MAX))
    }
}

/// What a copy reads from, or writes to.
#[derive(Clone, Copy, Debug)]
pub(super) enum Registry<'a> {
    Own(&'a Client),
    Other(&'a RegistryClient),
}

/// The state of a version that a registry has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum VersionState {
    InUse,
    Deleted,
}

impl Registry<'_> {
    /// All versions of all subjects.
    pub(super) async fn versions(self) -> Result<BTreeMap<SubjectVersion, VersionState>, Failure> {
        let mut all = BTreeMap::new();
        let mut add = |subject: &str, versions: Vec<u32>, version_state| {
            all.extend(versions.into_iter().map(|version| (SubjectVersion::new(subject, version), version_state)));
        };
        match self {
            Self::Own(client) => {
                for info in client.schema_subjects().await? {
                    add(&info.subject, info.deleted_versions, VersionState::Deleted);
                    add(&info.subject, info.versions, VersionState::InUse);
                }
            }
            Self::Other(client) => {
                for subject in client.subjects().await? {
                    // The first list has all versions, and the second one corrects those that are in use.
                    add(&subject, client.versions(&subject, true).await?, VersionState::Deleted);
                    add(&subject, client.versions(&subject, false).await?, VersionState::InUse);
                }
            }
        }
        Ok(all)
    }

    pub(super) async fn schema(self, at: &SubjectVersion) -> Result<Option<RegisteredSchema>, Failure> {
        let name = SchemaName::Version(at.clone());
        Ok(match self {
            Self::Own(client) => find_schema(client, &name).await?,
            Self::Other(client) => client.schema(&name).await?,
        })
    }

    /// Adds a version with its id.
    pub(super) async fn add(self, at: &SubjectVersion, schema: &RegisteredSchema) -> Result<(), Failure> {
        match self {
            Self::Own(client) => {
                let new = NewSchema::new(&at.subject, schema.definition.clone());
                client.register_schema(new.imported(schema.id, at.version, schema.guid)).await?;
            }
            Self::Other(client) => client.import(at, schema).await?,
        }
        Ok(())
    }

    pub(super) async fn delete(self, at: &SubjectVersion) -> Result<(), Failure> {
        match self {
            Self::Own(client) => drop(client.delete_schemas(&at.subject, Some(at.version)).await?),
            Self::Other(client) => client.delete(at).await?,
        }
        Ok(())
    }

    /// The own level and policy of a subject, or the defaults.
    pub(super) async fn config(self, subject: Option<&str>) -> Result<ConfigJson, Failure> {
        let (compatibility_level, compatibility_policy) = match self {
            Self::Own(client) => {
                let settings = client.subject_settings(subject).await?;
                let is_own = settings.has_own_level || subject.is_none();
                // Many registries know no policy, so the usual one is left out.
                (is_own.then_some(settings.level), Some(settings.policy).filter(|policy| policy == "LENIENT"))
            }
            Self::Other(client) => {
                let config = client.config(subject).await?.unwrap_or_default();
                (config.compatibility_level.or(config.compatibility), config.compatibility_policy)
            }
        };
        Ok(ConfigJson { compatibility_level, compatibility_policy, ..ConfigJson::default() })
    }

    pub(super) async fn configure(self, subject: Option<&str>, config: ConfigJson) -> Result<(), Failure> {
        match self {
            Self::Own(client) => {
                let changes = config.compatibility_level.into_iter().fold(SubjectChanges::new(), SubjectChanges::level);
                let changes = config.compatibility_policy.into_iter().fold(changes, SubjectChanges::policy);
                client.configure_subject(subject, changes).await?;
            }
            Self::Other(client) => client.configure(subject, config).await?,
        }
        Ok(())
    }
}
