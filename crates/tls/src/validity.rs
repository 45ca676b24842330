//! The period in which certificates are valid.

use rustls::pki_types::CertificateDer;
use x509_parser::certificate::X509Certificate;
use x509_parser::parse_x509_certificate;

/// A period of validity, in seconds since 1970. Both ends belong to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    /// Its first second.
    pub starts_at: i64,
    /// Its last second.
    pub expires_at: i64,
}

impl Validity {
    fn of(certificate: &X509Certificate<'_>) -> Self {
        let validity = certificate.validity();
        Self { starts_at: validity.not_before.timestamp(), expires_at: validity.not_after.timestamp() }
    }

    /// The period in which all certificates of the chain are valid.
    pub(crate) fn of_chain(chain: &[CertificateDer<'_>]) -> Option<Self> {
        parsed(chain).map(|certificate| Self::of(&certificate)).reduce(|one, other| Self {
            starts_at: one.starts_at.max(other.starts_at),
            expires_at: one.expires_at.min(other.expires_at),
        })
    }

    /// The period of the trusted authority that has issued the chain. Other authorities in a bundle do not matter. A
    /// renewed authority may stand beside its former certificate, so the periods of all with its name are joined.
    pub(crate) fn of_issuer(chain: &[CertificateDer<'_>], trusted: &[CertificateDer<'_>]) -> Option<Self> {
        let chain: Vec<_> = parsed(chain).collect();
        let issuers = parsed(trusted).filter(|authority| chain.iter().any(|it| it.issuer() == authority.subject()));
        issuers.map(|authority| Self::of(&authority)).reduce(|one, other| Self {
            starts_at: one.starts_at.min(other.starts_at),
            expires_at: one.expires_at.max(other.expires_at),
        })
    }
}

fn parsed<'a>(certificates: &'a [CertificateDer<'_>]) -> impl Iterator<Item = X509Certificate<'a>> {
    certificates.iter().filter_map(|der| Some(parse_x509_certificate(der).ok()?.1))
}

#[cfg(test)]
mod tests {
    use rcgen::{DnType, date_time_ymd};

    use super::*;
    use crate::testing::self_signed_with;

    fn authority(name: &str, years: [i32; 2]) -> CertificateDer<'static> {
        let pair = self_signed_with(&["localhost"], |params| {
            params.distinguished_name.push(DnType::CommonName, name);
            [params.not_before, params.not_after] = years.map(|year| date_time_ymd(year, 1, 1));
        });
        pair.der
    }

    fn period(years: [i32; 2]) -> Validity {
        let [starts_at, expires_at] = years.map(|year| date_time_ymd(year, 1, 1).unix_timestamp());
        Validity { starts_at, expires_at }
    }

    #[test]
    fn a_chain_is_valid_while_all_its_certificates_are() {
        let chain = [authority("a", [2020, 2030]), authority("b", [2010, 2025])];
        assert_eq!(Validity::of_chain(&chain), Some(period([2020, 2025])));
    }

    #[test]
    fn only_the_issuer_of_a_chain_counts_together_with_its_renewal() {
        let chain = [authority("ours", [2020, 2040])];
        let trusted =
            [authority("other", [2000, 2001]), authority("ours", [2010, 2025]), authority("ours", [2024, 2035])];
        assert_eq!(Validity::of_issuer(&chain, &trusted[..1]), None);
        assert_eq!(Validity::of_issuer(&chain, &trusted[..2]), Some(period([2010, 2025])));
        assert_eq!(Validity::of_issuer(&chain, &trusted), Some(period([2010, 2035])));
    }
}
