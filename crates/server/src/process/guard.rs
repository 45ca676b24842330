//! Builds the gate from the configuration, and looks after it while the server runs.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::sync::Arc;

use liftbridge_audit::AuditLog;
use liftbridge_auth::{AccessMode, UserStore};
use liftbridge_broker::Broker;
use liftbridge_gate::{Gate, GateConfig};
use liftbridge_http::counts_as_loopback;
use liftbridge_policy_file::{PolicyFile, PolicyFileError, PolicyPaths};
use liftbridge_user_stores::Stores;
use tokio::task::{JoinSet, block_in_place};
use tracing::{info, warn};

use super::start_error::StartError;
use crate::config::{Config, is_loopback};

/// The folder of the metadata in the data directory.
const METADATA_DIRECTORY: &str = "raft";

/// The gate, and what it reads and writes.
pub(super) struct Guard {
    pub(super) gate: Gate,
    stores: Vec<Arc<dyn UserStore>>,
    policy: Option<PolicyPaths>,
    audit: AuditLog,
    upkeep: JoinSet<()>,
}

/// The clock by which audit files expire.
#[derive(Debug)]
struct ClusterTime(Broker);

impl liftbridge_audit::ConfirmedTime for ClusterTime {
    fn confirmed_time(&self) -> Option<std::time::SystemTime> {
        self.0.confirmed_time().map(Into::into)
    }
}

impl Guard {
    /// Reads the files of users and rules. A mistake in one of them ends the start.
    pub(super) fn open(config: &Config) -> Result<Self, StartError> {
        let access = config.access.clone();
        let Stores { users, issuer } = Stores::open(&access.stores)?;
        let gate = Gate::new(GateConfig {
            is_required: access.is_required,
            superusers: access.superusers,
            accepts_certificates: config.tls.as_ref().is_some_and(|files| files.client_authorities.is_some()),
            certificate_fields: access.certificate_fields,
            store_order: access.store_order,
            stores: users.clone(),
            issuer,
            policy_file: access.policy.as_ref().map(load_policy).transpose()?,
            token_lifetime: access.token_lifetime,
            revocation_time: access.revocation_time,
            scram_iterations: access.scram_iterations,
            allows_plaintext: access.allows_plaintext,
            quota_burst: access.quota_burst,
            limits: access.limits,
        });
        Ok(Self { gate, stores: users, policy: access.policy, audit: AuditLog::off(), upkeep: JoinSet::new() })
    }

    /// Starts the audit log, and lets the gate decide by the broker's metadata.
    pub(super) fn attach(&mut self, config: &Config, broker: &Broker) {
        self.audit = AuditLog::start(config.access.audit.clone(), broker.id().as_str());
        self.audit.expire_by(ClusterTime(broker.clone()));
        self.gate.attach(broker, self.audit.clone());
        let is_exposed =
            config.clustering.peers.as_ref().is_some_and(|it| it.tls.is_none() && !is_loopback(&it.bind.host));
        self.upkeep.spawn(hide_verifiers(
            self.gate.clone(),
            config.data_directory.join(METADATA_DIRECTORY),
            is_exposed,
        ));
    }

    /// Does what needs a broker that is ready.
    pub(super) async fn begin(&mut self, config: &Config) -> Result<(), StartError> {
        let first_user = config.access.first_user.as_ref().map(|(name, password)| (&**name, password));
        self.gate.found(first_user).await.map_err(StartError::FirstUser)?;
        self.upkeep.spawn(self.gate.clone().run_upkeep(config.access.audit.stream));
        let is_local =
            config.http.as_ref().is_none_or(|http| counts_as_loopback(&http.host, config.http_counts_as_loopback));
        let is_exposed = config.console.is_some() && !is_local;
        let has_certificates = config.tls.as_ref().is_some_and(|tls| tls.client_authorities.is_some());
        if is_exposed && !has_certificates && !self.gate.heeds_credentials() {
            warn!("the console is not on loopback, so it needs a login: add a user with `liftbridge-admin users add`");
        }
        let serves_clients = config.http_api.is_some() || config.console.is_some();
        if config.http_counts_as_loopback && serves_clients && self.gate.mode() != AccessMode::Enforce {
            info!("`http.loopback` is set: clients that reach the HTTP port need no login, even for changes");
        }
        if self.gate.is_locked() {
            warn!(
                "every client is refused, because there is no rule yet: add users and rules with `liftbridge-admin --local DIR`"
            );
        }
        if self.gate.mode() == AccessMode::Enforce && config.nats.is_some() {
            info!(
                "the rules do not apply to messages from the NATS servers of `nats.servers`: these authorize their own clients"
            );
        }
        Ok(())
    }

    /// Reads the files of users and rules again. Returns the name of each with its outcome.
    pub(super) fn reload(&self) -> Vec<(&'static str, Result<(), StartError>)> {
        let users = self.stores.iter().filter_map(|store| block_in_place(|| store.reload()));
        let users = users.map(|reloaded| reloaded.map(|()| self.gate.on_users_reloaded()).map_err(StartError::from));
        let policy = self.policy.iter().map(|paths| load_policy(paths).map(|file| self.gate.replace_policy_file(file)));
        users.map(|it| ("users", it)).chain(policy.map(|it| ("policy", it.map_err(StartError::from)))).collect()
    }

    /// Ends the audit log, after the last request.
    pub(super) async fn stop(&mut self) {
        self.upkeep.abort_all();
        self.audit.stop().await;
    }
}

fn load_policy(paths: &PolicyPaths) -> Result<Arc<PolicyFile>, PolicyFileError> {
    let file = block_in_place(|| PolicyFile::load(paths))?;
    file.warnings().iter().for_each(|warning| warn!("{warning}"));
    info!(hash = file.hash(), "this server decides by its Casbin files, not by the cluster's rules");
    Ok(Arc::new(file))
}

/// Keeps other users of the machine away from the metadata once it has verifiers of passwords. Until then the folder
/// keeps its mode, because a backup may depend on it.
async fn hide_verifiers(gate: Gate, directory: PathBuf, is_exposed: bool) {
    gate.until_has_users().await;
    if is_exposed {
        warn!("verifiers of passwords travel between the servers without encryption: set `clustering.tls.cert`");
    }
    if let Err(error) = fs::set_permissions(&directory, Permissions::from_mode(0o700)) {
        warn!(directory = %directory.display(), %error, "the metadata has verifiers of passwords, and other users may read it");
    }
}
