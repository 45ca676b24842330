//! The setting `alternate.addresses`.

use std::collections::BTreeMap;

use liftbridge_server_api::AlternateAddresses;
use liftbridge_types::BrokerId;
use thiserror::Error;

use super::addresses::{AddressError, reachable_address};

/// An entry of `alternate.addresses` that cannot be used.
#[derive(Debug, PartialEq, Eq, Error)]
pub(crate) enum AlternateAddressError {
    #[error("`alternate.addresses`: write `{0}` as SERVER-ID=HOST:PORT, such as `a=localhost:9292`")]
    Form(String),
    #[error("`alternate.addresses`: {0}")]
    Address(#[from] AddressError),
    #[error("`alternate.addresses` has the server `{0}` twice")]
    Repeated(String),
}

/// Reads entries such as `a=localhost:9292`.
pub(super) fn parse(entries: &[String]) -> Result<AlternateAddresses, AlternateAddressError> {
    // No port is right for most uses, so there is no default.
    const NO_PORT: u16 = 0;
    let mut addresses = BTreeMap::new();
    for entry in entries {
        let parts = entry.split_once('=').filter(|(id, _)| BrokerId::new(id.trim()).is_ok());
        let (id, address) = parts.ok_or_else(|| AlternateAddressError::Form(entry.clone()))?;
        if addresses.insert(id.trim().to_owned(), reachable_address(address.trim(), NO_PORT)?).is_some() {
            return Err(AlternateAddressError::Repeated(id.trim().to_owned()));
        }
    }
    Ok(AlternateAddresses::new(addresses))
}

#[cfg(test)]
mod tests {
    use liftbridge_types::HostPort;

    use super::*;

    fn parsed(text: &str) -> Result<AlternateAddresses, String> {
        parse(&Vec::from_iter(text.split(',').map(str::to_owned))).map_err(|error| error.to_string())
    }

    #[test]
    fn each_entry_names_one_server_with_a_host_and_a_port() {
        let expected = [("a".to_owned(), HostPort::new("localhost", 1)), ("b".to_owned(), HostPort::new("::1", 2))];
        assert_eq!(parsed("a=localhost:1,b = [::1]:2"), Ok(AlternateAddresses::new(expected.into())));
        for (text, reason) in [
            ("localhost:1", "SERVER-ID=HOST:PORT"),
            ("=localhost:1", "SERVER-ID=HOST:PORT"),
            ("a=localhost", "a host and a port"),
            ("a=0.0.0.0:1", "a host and a port"),
            ("a=x:1,a=y:2", "twice"),
        ] {
            assert!(parsed(text).unwrap_err().contains(reason), "{text}");
        }
    }
}
