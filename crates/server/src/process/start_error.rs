//! The reasons why the server did not start, or stopped by itself. Each one is printed in one line.

use std::io;
use std::path::PathBuf;

use liftbridge_commitlog::DirectoryLockError;
use liftbridge_diagnostics::RecorderInstalled;
use liftbridge_listener::{BindError, TlsError};
use liftbridge_nats::{AttachError, EndpointError};
use thiserror::Error;

use crate::master_keys::MasterKeysError;

/// The server did not start, or cannot continue.
#[derive(Debug, Error)]
pub(crate) enum StartError {
    #[error("cannot start threads: {0}")]
    Runtime(io::Error),
    #[error("cannot listen to signals: {0}")]
    Signals(io::Error),
    #[error("cannot create the data directory `{}`: {error}; set `data.dir` or `--data-dir` to one that can be written", directory.display())]
    DataDirectory { directory: PathBuf, error: io::Error },
    #[error("{0}; {way_out}", way_out = way_out(.0))]
    Locked(#[from] DirectoryLockError),
    #[error("{0}; see `tls.cert`, `tls.key` and `tls.client.auth.ca`")]
    Tls(#[from] TlsError),
    #[error("{0}; set `listen`, `port` or `http.listen` to a free address of this machine")]
    Bind(#[from] BindError),
    #[error("{0}; see `clustering.tls.cert`, `clustering.tls.key` and `clustering.tls.ca`")]
    PeerTls(TlsError),
    #[error("{0}; set `clustering.listen` to a free address of this machine")]
    PeerBind(BindError),
    #[error("cannot take the secret in `{}`: {reason}; see `clustering.secret.file`", path.display())]
    SecretFile { path: PathBuf, reason: String },
    #[error(transparent)]
    MasterKeys(#[from] MasterKeysError),
    #[error("cannot take the NATS configuration `{}`: {reason}; see `nats.embedded.config`", path.display())]
    NatsFile { path: PathBuf, reason: String },
    #[error("{0}; see `tls` in `nats.embedded.config`")]
    NatsTls(TlsError),
    #[error("{0}; set `nats.listen` to a free address of this machine")]
    NatsEndpoint(#[from] EndpointError),
    #[error("{0}; set `kafka.listen` to a free address of this machine")]
    Kafka(#[from] liftbridge_kafka::BindError),
    #[error("{0}; set `mqtt.listen` to a free address of this machine")]
    Mqtt(#[from] liftbridge_mqtt::BindError),
    #[error("{0}; set `schemas.listen` to a free address of this machine")]
    RegistryBind(BindError),
    #[error("{0}; see the settings that begin with `schemas`")]
    Registry(#[from] liftbridge_registry_client::RegistryFailure),
    #[error("{0}; see the settings that begin with `nats`")]
    Nats(#[from] AttachError),
    #[error(transparent)]
    Stores(#[from] liftbridge_auth::StoreError),
    #[error(transparent)]
    Policy(#[from] liftbridge_policy_file::PolicyFileError),
    #[error(
        "the new cluster did not get its access mode and first user: {0}; start again, and use `liftbridge-admin --local`"
    )]
    FirstUser(liftbridge_broker::ChangeAccessError),
    #[error(transparent)]
    Metrics(#[from] RecorderInstalled),
    #[error("not everything stopped in time; the next start recovers as after a crash")]
    StopIncomplete,
    #[error("{reason}")]
    Expelled { reason: String },
    #[error(transparent)]
    Broker(#[from] liftbridge_broker::StartError),
}

impl StartError {
    /// Whether a restart would end in the same way. A port that is in use may be free a moment later.
    pub(crate) fn is_lasting(&self) -> bool {
        use liftbridge_broker::StartError::{Refused, Unreadable};
        match self {
            Self::Tls(_) | Self::PeerTls(_) | Self::NatsTls(_) | Self::SecretFile { .. } | Self::NatsFile { .. } => {
                true
            }
            Self::Stores(_)
            | Self::Policy(_)
            | Self::Registry(_)
            | Self::Expelled { .. }
            | Self::Broker(Refused { .. } | Unreadable { .. }) => true,
            // A key command may ask a service that is away for a while.
            Self::MasterKeys(error) => !matches!(error, MasterKeysError::Command { .. }),
            Self::DataDirectory { error, .. } => error.kind() != io::ErrorKind::StorageFull,
            _ => false,
        }
    }
}

fn way_out(error: &DirectoryLockError) -> &'static str {
    match error {
        DirectoryLockError::InUse { .. } => "stop it, or set `data.dir` or `--data-dir` to another directory",
        DirectoryLockError::Storage { .. } => {
            "make it writable, or set `data.dir` or `--data-dir` to one that is; `liftbridge-admin log` reads what is there meanwhile"
        }
    }
}
