//! Checks the periods of the certificates in use, for the cluster's health.
//!
//! Open connections outlive their certificates. Without this check, nothing shows until the next restart.

use std::time::SystemTime;

use liftbridge_broker::{CertificateTroubles, WARNING_PREFIX};
use liftbridge_listener::{Tls, Validity};

const DAY_SECONDS: i64 = 24 * 60 * 60;
/// How long before its end a certificate gets a warning. The packaged alert has the same period.
const WARNING_DAYS: i64 = 14;
const RENEW: &str = "renew it, and send the server SIGHUP";

/// The periods of a server's certificates. `None` = it has no such certificate.
#[derive(Clone, Copy, Debug, Default)]
struct Periods {
    peer: Option<Validity>,
    peer_authority: Option<Validity>,
    client: Option<Validity>,
}

/// What is wrong now with the certificates for clients and for other servers.
pub(crate) fn check(client: Option<&Tls>, peer: Option<&Tls>) -> CertificateTroubles {
    let periods = Periods {
        peer: peer.and_then(Tls::validity),
        peer_authority: peer.and_then(Tls::issuer_validity),
        client: client.and_then(Tls::validity),
    };
    troubles(periods, SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs().cast_signed())
}

fn troubles(periods: Periods, now: i64) -> CertificateTroubles {
    let settings = [
        ("clustering.tls.cert", periods.peer),
        ("clustering.tls.ca", periods.peer_authority),
        ("tls.cert", periods.client),
    ];
    CertificateTroubles {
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
