//! One end of `schemas import` and `schemas export`: the cluster's registry, or another one.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use liftbridge_client::{
    Client, NewSchema, RegisteredSchema, SchemaName, SubjectChanges, SubjectSettings, SubjectVersion,
};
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
                    let in_use = client.versions(&subject, false).await?;
                    check_has_latest(client, &subject, &in_use).await?;
                    add(&subject, in_use, VersionState::InUse);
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

    /// Adds a version with its id, and returns the guid that it has there.
    pub(super) async fn add(self, at: &SubjectVersion, schema: &RegisteredSchema) -> Result<Option<u128>, Failure> {
        Ok(match self {
            Self::Own(client) => {
                let new = NewSchema::new(&at.subject, schema.definition.clone());
                client.register_schema(new.imported(schema.id, at.version, schema.guid)).await?.guid
            }
            Self::Other(client) => client.import(at, schema).await?,
        })
    }

    /// Keeps new schemas from getting an id that the source has. Other registries have no call for that.
    pub(super) async fn reserve_ids(self, last: i32) -> Result<(), Failure> {
        let Self::Own(client) = self else { return Ok(()) };
        check_not_ignored(&client.configure_subject(None, SubjectChanges::new().reserve_ids_up_to(last)).await?)
    }

    pub(super) async fn delete(self, at: &SubjectVersion) -> Result<(), Failure> {
        match self {
            Self::Own(client) => drop(client.delete_schemas(&at.subject, Some(at.version)).await?),
            Self::Other(client) => client.delete(at).await?,
        }
        Ok(())
    }

    /// The own settings of a subject, or the defaults.
    pub(super) async fn config(self, subject: Option<&str>) -> Result<ConfigJson, Failure> {
        let mut config = match self {
            Self::Own(client) => {
                let settings = client.subject_settings(subject).await?;
                // An older server tells only the level and the policy.
                ConfigJson::parse(&settings.own_config_json).unwrap_or_else(|_| ConfigJson {
                    compatibility_level: (settings.has_own_level || subject.is_none()).then_some(settings.level),
                    compatibility_policy: Some(settings.policy).filter(|policy| policy == "LENIENT"),
                    ..ConfigJson::default()
                })
            }
            Self::Other(client) => client.config(subject).await?.unwrap_or_default(),
        };
        config.compatibility_level = config.compatibility_level.or(config.compatibility.take());
        Ok(config)
    }

    pub(super) async fn configure(self, subject: Option<&str>, config: ConfigJson) -> Result<(), Failure> {
        let client = match self {
            Self::Own(client) => client,
            Self::Other(client) => return Ok(client.configure(subject, config).await?),
        };
        let changes = SubjectChanges::new().config_json(config.text());
        let changes = config.compatibility_level.into_iter().fold(changes, SubjectChanges::level);
        let changes = config.compatibility_policy.into_iter().fold(changes, SubjectChanges::policy);
        let settings = client.configure_subject(subject, changes).await?;
        if config.normalize.is_some() || !config.others.is_empty() { check_not_ignored(&settings) } else { Ok(()) }
    }

    /// The own mode of a subject, or the default.
    pub(super) async fn mode(self, subject: Option<&str>) -> Result<Option<String>, Failure> {
        Ok(match self {
            Self::Own(client) => {
                let settings = client.subject_settings(subject).await?;
                (settings.has_own_mode || subject.is_none()).then_some(settings.mode)
            }
            Self::Other(client) => client.mode(subject).await?,
        })
    }

    pub(super) async fn set_mode(self, subject: &str, mode: &str) -> Result<(), Failure> {
        match self {
            Self::Own(client) => drop(client.configure_subject(Some(subject), SubjectChanges::new().mode(mode)).await?),
            Self::Other(client) => client.set_mode(Some(subject), mode).await?,
        }
        Ok(())
    }
}

/// A registry without pages may cut a list and not say so.
async fn check_has_latest(client: &RegistryClient, subject: &str, listed: &[u32]) -> Result<(), Failure> {
    let latest = match client.schema(&SchemaName::Latest(subject.to_owned())).await {
        Err(failure) if failure.concerns_content() => None,
        found => found?.and_then(|mut schema| schema.versions.pop()),
    };
    match latest {
        Some(at) if !listed.contains(&at.version) => Err(Failure::NotCopied {
            version: at.to_string(),
            cause: Box::new(Failure::usage(
                "the registry does not list it: if it is not new, raise the registry's limit for lists",
            )),
        }),
        _ => Ok(()),
    }
}

fn check_not_ignored(answer: &SubjectSettings) -> Result<(), Failure> {
    if answer.own_config_json.is_empty() { Err(Failure::usage("the server is too old for it")) } else { Ok(()) }
}
