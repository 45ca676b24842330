//! What clients need to be admitted, and how log messages name it.

use crate::endpoint::authorization::Authorization;
use crate::endpoint::config::EndpointTls;

/// What clients need to be admitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LoginRequirements {
    secret: bool,
    tls: bool,
    certificate: bool,
}

impl LoginRequirements {
    /// The demands of these settings.
    pub(crate) fn of(authorization: &Authorization, tls: Option<&EndpointTls>) -> Self {
        let certificate = tls.is_some_and(|tls| tls.asks_clients);
        Self { secret: authorization.is_required(), tls: tls.is_some(), certificate }
    }

    /// The names of the demands in `self` that `now` does not have.
    pub(crate) fn dropped(self, now: Self) -> Vec<&'static str> {
        let all = [
            (self.secret, now.secret, "a password or token"),
            (self.tls, now.tls, "TLS"),
            (self.certificate, now.certificate, "a certificate"),
        ];
        all.into_iter().filter_map(|(before, now, name)| (before && !now).then_some(name)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn demands_that_clients_no_longer_have_to_meet_are_named() {
        let [open, closed] = [false, true].map(|asks| LoginRequirements { secret: asks, tls: asks, certificate: asks });
        assert_eq!(closed.dropped(open), ["a password or token", "TLS", "a certificate"]);
        assert_eq!(closed.dropped(LoginRequirements { secret: false, ..closed }), ["a password or token"]);
        assert!(open.dropped(closed).is_empty() && closed.dropped(closed).is_empty());
    }
}
