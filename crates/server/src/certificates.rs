//! Checks the certificates in use, for the cluster's health.
//!
//! Open connections outlive their certificates. Without this check, nothing shows until the next restart.

use std::sync::Arc;
use std::time::SystemTime;

use liftbridge_broker::{ConfigTroubles, WARNING_PREFIX};
use liftbridge_listener::{Tls, Validity};
use liftbridge_peer::PeerTls;

const DAY_SECONDS: i64 = 24 * 60 * 60;
/// How long before its end a certificate gets a warning. The packaged alert has the same period.
const WARNING_DAYS: i64 = 14;
const RENEW: &str = "renew it, and send the server SIGHUP";

/// The certificates that a server shows to clients and to other servers.
#[derive(Debug, Default)]
pub(crate) struct Certificates {
    pub(crate) client: Option<Arc<Tls>>,
    pub(crate) peer: Option<Arc<PeerTls>>,
}

/// The periods of a server's certificates. `None` = it has no such certificate.
#[derive(Clone, Copy, Debug, Default)]
struct Periods {
    peer: Option<Validity>,
    peer_authority: Option<Validity>,
    client: Option<Validity>,
}

impl Certificates {
    /// What is wrong with them now.
    pub(crate) fn check(&self) -> ConfigTroubles {
        let peer = self.peer.as_deref().map(PeerTls::listening);
        let periods = Periods {
            peer: peer.as_deref().and_then(Tls::validity),
            peer_authority: peer.as_deref().and_then(Tls::issuer_validity),
            client: self.client.as_deref().and_then(Tls::validity),
        };
        let mut found = troubles(periods, SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs().cast_signed());
        if self.peer.as_deref().is_some_and(PeerTls::has_unknown_issuer) {
            found.lines.push(format!(
                "{WARNING_PREFIX}no authority in `clustering.tls.ca` has signed the certificate in \
                 `clustering.tls.cert`, so other servers may refuse it after a restart"
            ));
        }
        found
    }

    /// When each expires, in seconds since 1970, with its use: `client` or `peer`.
    pub(crate) fn expiries(&self) -> impl Iterator<Item = (&'static str, i64)> {
        let client = self.client.as_deref().and_then(Tls::expires_at);
        let peer = self.peer.as_deref().and_then(|peer| peer.listening().expires_at());
        [("client", client), ("peer", peer)].into_iter().filter_map(|(used_for, time)| Some((used_for, time?)))
    }
}

fn troubles(periods: Periods, now: i64) -> ConfigTroubles {
    let settings = [
        ("clustering.tls.cert", periods.peer),
        ("clustering.tls.ca", periods.peer_authority),
        ("tls.cert", periods.client),
    ];
    ConfigTroubles {
        lines: settings.into_iter().filter_map(|(setting, validity)| line(setting, validity?, now)).collect(),
        is_refused_by_clients: periods.client.is_some_and(|it| !(it.starts_at..=it.expires_at).contains(&now)),
    }
}

fn line(setting: &str, validity: Validity, now: i64) -> Option<String> {
    let certificate = format!("the certificate in `{setting}`");
    if now > validity.expires_at {
        return Some(format!("{certificate} has expired: {RENEW}"));
    }
    if now < validity.starts_at {
        return Some(format!("{certificate} is not valid yet: check the server's clock, or replace the certificate"));
    }
    let days = (validity.expires_at - now) / DAY_SECONDS + 1;
    let time = if days == 1 { "a day".to_owned() } else { format!("{days} days") };
    (days <= WARNING_DAYS).then(|| format!("{WARNING_PREFIX}{certificate} expires within {time}: {RENEW}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PERIOD: Option<Validity> = Some(Validity { starts_at: 0, expires_at: 100 * DAY_SECONDS });

    #[test]
    fn a_certificate_is_a_warning_shortly_before_its_end_and_a_trouble_outside_its_period() {
        let lines = |day: i64| troubles(Periods { peer: PERIOD, ..Periods::default() }, day * DAY_SECONDS).lines;
        let certificate = "the certificate in `clustering.tls.cert`";
        assert!(lines(-1)[0].starts_with(&format!("{certificate} is not valid yet")));
        assert!(lines(0).is_empty() && lines(86).is_empty());
        assert_eq!(lines(87), [format!("warning: {certificate} expires within 14 days: {RENEW}")]);
        assert_eq!(lines(101), [format!("{certificate} has expired: {RENEW}")]);
    }

    #[test]
    fn only_the_certificate_for_clients_keeps_clients_out() {
        let of_peers = Periods { peer: PERIOD, peer_authority: PERIOD, client: None };
        let expired = troubles(of_peers, 101 * DAY_SECONDS);
        assert!(!expired.is_refused_by_clients && expired.lines[1].contains("`clustering.tls.ca` has expired"));
        let of_clients = Periods { client: PERIOD, ..Periods::default() };
        let refused = [-1, 99, 101].map(|day| troubles(of_clients, day * DAY_SECONDS).is_refused_by_clients);
        assert_eq!(refused, [true, false, true]);
    }
}
