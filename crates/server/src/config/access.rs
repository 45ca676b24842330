//! The configuration of the gate: superusers, stores of users, Casbin files and the audit log.

use std::ffi::OsString;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_audit::AuditConfig;
use liftbridge_auth::{CertificateField, Identity, InvalidSuperuser, Password, Source, Superuser, UnknownField};
use liftbridge_gate::ListenerLimits;
use liftbridge_policy_file::PolicyPaths;
use liftbridge_types::duration_text;
use liftbridge_user_stores::StoresConfig;
use thiserror::Error;

use super::audit::{AuditError, audit};
use super::policy_file::{MissingPolicyFile, policy_paths};
use super::settings::Settings;
use super::user_stores::{UserStoresError, user_stores};

/// The first user of a new cluster, as `NAME:PASSWORD`. It is no setting, so that it stays out of files.
pub(super) const FIRST_USER_VARIABLE: &str = "LIFTBRIDGE_AUTH_BOOTSTRAP_USER";
const TOKEN_LIFETIMES: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_hours(30 * 24);
const REVOCATION_TIMES: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_hours(1);
const TIMEOUTS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_hours(1);
const BURSTS: RangeInclusive<Duration> = Duration::from_millis(10)..=Duration::from_hours(1);

/// The configuration of the gate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Access {
    pub(crate) is_required: bool,
    pub(crate) superusers: Vec<Superuser>,
    pub(crate) certificate_fields: Vec<CertificateField>,
    pub(crate) store_order: Vec<Source>,
    pub(crate) stores: StoresConfig,
    /// `None` = the agreed rules decide.
    pub(crate) policy: Option<PolicyPaths>,
    pub(crate) token_lifetime: Duration,
    pub(crate) revocation_time: Duration,
    pub(crate) scram_iterations: u32,
    pub(crate) allows_plaintext: bool,
    pub(crate) quota_burst: Duration,
    pub(crate) limits: ListenerLimits,
    pub(crate) are_metrics_open: bool,
    pub(crate) first_user: Option<(Arc<str>, Password)>,
    pub(crate) audit: AuditConfig,
}

/// Settings of the gate that cannot be used.
#[derive(Debug, PartialEq, Eq, Error)]
pub(crate) enum AccessError {
    #[error("`auth.superusers`: {0}")]
    Superuser(#[from] InvalidSuperuser),
    #[error("`auth.certificate.name`: {0}")]
    Field(#[from] UnknownField),
    #[error("`{key}` must be from {} to {}", duration_text(*allowed.start()), duration_text(*allowed.end()))]
    Time { key: &'static str, allowed: RangeInclusive<Duration> },
    #[error("`{FIRST_USER_VARIABLE}` in the environment must be NAME:PASSWORD")]
    FirstUser,
    #[error(
        "`auth.required` is on, but passwords would reach `{0}` without encryption: set `tls.cert` and `tls.key`, \
         listen on loopback, or set `auth.plaintext: true` behind a proxy that encrypts"
    )]
    Plaintext(&'static str),
    #[error(transparent)]
    Stores(#[from] UserStoresError),
    #[error(transparent)]
    Policy(#[from] MissingPolicyFile),
    #[error(transparent)]
    Audit(#[from] AuditError),
}

impl Access {
    pub(super) fn new(
        settings: &Settings,
        data_directory: &Path,
        first_user: Option<OsString>,
        warnings: &mut Vec<String>,
    ) -> Result<Self, AccessError> {
        let time = |key, allowed: RangeInclusive<Duration>| {
            Some(settings.duration(key)).filter(|time| allowed.contains(time)).ok_or(AccessError::Time { key, allowed })
        };
        let ((store_order, stores), (policy, warning)) = (user_stores(settings)?, policy_paths(settings)?);
        warnings.extend(warning);
        let size = |key| usize::try_from(settings.number(key)).unwrap_or(usize::MAX);
        Ok(Self {
            is_required: settings.flag("auth.required"),
            superusers: settings.list("auth.superusers").iter().map(|it| it.parse()).collect::<Result<_, _>>()?,
            certificate_fields: settings
                .list("auth.certificate.name")
                .iter()
                .map(|it| it.parse())
                .collect::<Result<_, _>>()?,
            store_order,
            stores,
            policy,
            token_lifetime: time("auth.token.lifetime", TOKEN_LIFETIMES)?,
            revocation_time: time("auth.revocation.time", REVOCATION_TIMES)?,
            scram_iterations: settings.number("auth.scram.iterations").try_into().unwrap_or(u32::MAX),
            allows_plaintext: settings.flag("auth.plaintext"),
            quota_burst: time("quotas.burst", BURSTS)?,
            limits: ListenerLimits {
                // One user must be able to send the largest message.
                request_bytes: size("limits.requests.bytes").max(4 * size("clustering.replication.max.bytes")),
                stranger_bytes: size("limits.strangers.bytes"),
                login_time: time("auth.login.timeout", TIMEOUTS)?,
                request_time: time("limits.request.timeout", TIMEOUTS)?,
            },
            are_metrics_open: settings.flag("http.metrics.open"),
            first_user: first_user
                .filter(|text| !text.is_empty())
                .map(|it| user(&it).ok_or(AccessError::FirstUser))
                .transpose()?,
            audit: audit(settings, data_directory)?,
        })
    }

    /// Refuses a listener at which clients would have to log in, and could only do so in plain text.
    pub(super) fn check_listener(&self, key: &'static str, host: &str, has_tls: bool) -> Result<(), AccessError> {
        let is_safe = has_tls || self.allows_plaintext || liftbridge_types::is_loopback(host);
        if self.is_required && !is_safe { Err(AccessError::Plaintext(key)) } else { Ok(()) }
    }
}

fn user(text: &OsString) -> Option<(Arc<str>, Password)> {
    let (name, password) = text.to_str()?.split_once(':')?;
    Identity::check_user_name(name).ok().zip(Password::new(password).ok())
}
