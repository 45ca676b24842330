//! The settings of a gate.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::{CertificateField, ITERATIONS_DEFAULT, Source, Superuser, TokenIssuer, UserStore};
use liftbridge_policy_file::PolicyFile;

use crate::resources::ListenerLimits;

/// The settings of a gate. They are local: no agreed state can lock the superusers out.
#[derive(Clone, Debug)]
pub struct GateConfig {
    /// Whether this server enforces the rules whatever the cluster's mode is.
    pub is_required: bool,
    /// The clients that pass every rule.
    pub superusers: Vec<Superuser>,
    /// Whether clients can log in with a certificate.
    pub accepts_certificates: bool,
    /// The fields of a certificate that give its client's name.
    pub certificate_fields: Vec<CertificateField>,
    /// The order in which stores are asked for a name.
    pub store_order: Vec<Source>,
    /// The stores of that order, except for `agreed`.
    pub stores: Vec<Arc<dyn UserStore>>,
    /// An issuer whose tokens are accepted.
    pub issuer: Option<Arc<dyn TokenIssuer>>,
    /// Casbin files that decide instead of the agreed rules.
    pub policy_file: Option<Arc<PolicyFile>>,
    /// How long this server's tokens are valid.
    pub token_lifetime: Duration,
    /// How long a user that LDAP or SQL has removed keeps its access at most.
    pub revocation_time: Duration,
    /// The iteration count of new verifiers and of decoys.
    pub scram_iterations: u32,
    /// Whether credentials may come without TLS from other machines.
    pub allows_plaintext: bool,
    /// How long a rate is saved up for a client that is idle.
    pub quota_burst: Duration,
    /// The memory and the time that clients get.
    pub limits: ListenerLimits,
}

impl Default for GateConfig {
    fn default() -> Self {
        Self {
            is_required: false,
            superusers: Vec::new(),
            accepts_certificates: false,
            certificate_fields: vec![CertificateField::CommonName],
            store_order: vec![Source::Agreed],
            stores: Vec::new(),
            issuer: None,
            policy_file: None,
            token_lifetime: Duration::from_secs(15 * 60),
            revocation_time: Duration::from_mins(5),
            scram_iterations: ITERATIONS_DEFAULT,
            allows_plaintext: false,
            quota_burst: Duration::from_secs(1),
            limits: ListenerLimits::default(),
        }
    }
}
