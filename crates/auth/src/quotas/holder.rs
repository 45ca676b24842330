//! Whom a quota is for, and which quota applies to a client.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;
use std::sync::Arc;

use thiserror::Error;

use super::{Limit, Quota};
use crate::identity::Identity;
use crate::shell::shell_word;
use crate::state::AccessState;

/// The clients that share a quota.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Holder {
    /// The clients of this user that send this client id.
    UserClient(Arc<str>, Arc<str>),
    /// The clients of this user.
    User(Arc<str>),
    /// The clients that send this client id: those of each user or address by themselves.
    Client(Arc<str>),
    /// The clients in this network.
    Network(Network),
    /// Each user by itself, and each address of anonymous clients by itself.
    Default,
}

impl Holder {
    /// The user, if the quota is only for clients of one.
    pub fn user(&self) -> Option<&str> {
        match self {
            Self::UserClient(user, _) | Self::User(user) => Some(user),
            Self::Client(_) | Self::Network(_) | Self::Default => None,
        }
    }

    /// The command of `liftbridge-admin` that gives it these limits.
    #[doc(hidden)]
    pub fn command_to_set(&self, quota: Quota) -> String {
        let holder = match self {
            Self::UserClient(user, client) => format!("user {} --client {}", shell_word(user), shell_word(client)),
            Self::User(user) => format!("user {}", shell_word(user)),
            Self::Client(client) => format!("client {}", shell_word(client)),
            Self::Network(_) | Self::Default => self.to_string(),
        };
        let limits = Vec::from_iter(quota.limits().map(|(limit, value)| format!("--{} {value}", limit.name())));
        format!("quotas set {holder} {}", limits.join(" "))
    }
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UserClient(user, client) => write!(f, "user {user} client {client}"),
            Self::User(user) => write!(f, "user {user}"),
            Self::Client(client) => write!(f, "client {client}"),
            Self::Network(network) => write!(f, "address {network}"),
            Self::Default => f.write_str("default"),
        }
    }
}

/// An address, or all addresses with the same first bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Network {
    address: IpAddr,
    bits: u32,
}

/// The text is no address and no network.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("`{0}` is no IP address and no network such as `10.0.0.0/8`")]
pub struct InvalidHolder(String);

impl Network {
    /// The addresses that count as one client. An IPv6 host can choose any address of its /64.
    pub fn of_client(address: IpAddr) -> Self {
        let address = address.to_canonical();
        Self::around(address, if address.is_ipv4() { 32 } else { 64 })
    }

    fn around(address: IpAddr, bits: u32) -> Self {
        let address = match address {
            IpAddr::V4(it) => Ipv4Addr::from_bits(it.to_bits() & !u32::MAX.unbounded_shr(bits)).into(),
            IpAddr::V6(it) => Ipv6Addr::from_bits(it.to_bits() & !u128::MAX.unbounded_shr(bits)).into(),
        };
        Self { address, bits }
    }

    fn contains(self, address: IpAddr) -> bool {
        Self::around(address.to_canonical(), self.bits) == self
    }
}

impl FromStr for Network {
    type Err = InvalidHolder;

    fn from_str(text: &str) -> Result<Self, InvalidHolder> {
        let parse = || {
            let (address, bits) = text.split_once('/').map_or((text, None), |(address, bits)| (address, Some(bits)));
            let address = address.parse::<IpAddr>().ok()?.to_canonical();
            let bits_max = if address.is_ipv4() { 32 } else { 128 };
            let bits = bits.map_or(Ok(bits_max), str::parse).ok().filter(|bits| *bits <= bits_max)?;
            Some(Self::around(address, bits))
        };
        parse().ok_or_else(|| InvalidHolder(text.to_owned()))
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.address, self.bits)
    }
}

impl AccessState {
    /// The holders and the values of each limit for a client. It has to keep all of them, and the lowest comes first.
    ///
    /// One is from the most specific of its user, its networks and the default. The other is from its client id, and
    /// is left out unless it is lower: a client chooses its id itself, so an id must never give it more.
    pub fn quotas_of(
        &self,
        identity: &Identity,
        client_id: Option<&str>,
        address: Option<IpAddr>,
    ) -> [[Option<(Holder, u64)>; 2]; Limit::ALL.len()] {
        let user = (!identity.is_anonymous()).then(|| Arc::clone(&identity.name));
        let client: Option<Arc<str>> = client_id.map(Arc::from);
        let both = user.clone().zip(client.clone()).map(|(user, client)| Holder::UserClient(user, client));
        let (client, mut proved) = (client.map(Holder::Client), Vec::from_iter(user.map(Holder::User)));
        let lowest = Holder::Network(Network::around(Ipv4Addr::UNSPECIFIED.into(), 0));
        // Networks that contain one address sort from the largest to the smallest.
        let networks = self.quotas.range(lowest..).rev().map(|(holder, _)| holder);
        let has_client =
            |holder: &&Holder| matches!((holder, address), (Holder::Network(it), Some(ip)) if it.contains(ip));
        proved.extend(networks.filter(has_client).cloned().chain([Holder::Default]));
        Limit::ALL.map(|limit| {
            let value_of = |holder: &Holder| Some((holder.clone(), self.quotas.get(holder)?.get(limit)?));
            let proved = proved.iter().find_map(value_of);
            let is_of_user = matches!(proved, Some((Holder::User(_), _)));
            let claimed = both.iter().chain(client.iter().filter(|_| !is_of_user)).find_map(value_of);
            [claimed.filter(|(_, value)| proved.as_ref().is_none_or(|(_, most)| value < most)), proved]
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Quota, Source};

    #[test]
    fn the_most_specific_quota_with_a_value_applies() {
        let network = |text: &str| Holder::Network(text.parse().unwrap());
        let holders = [
            Holder::UserClient("ada".into(), "app".into()),
            Holder::User("ada".into()),
            Holder::Client("app".into()),
            network("10.0.0.0/16"),
            network("10.9.9.9/8"),
            Holder::Default,
        ];
        // Each holder has one limit more than the one before, and higher values.
        let quota = |count| Limit::ALL.into_iter().take(count).map(|limit| (limit, count as u64)).collect::<Quota>();
        let quotas = holders.iter().cloned().zip((1..).map(quota)).chain([(network("10.1.0.0/16"), quota(6))]);
        let state = AccessState { quotas: Arc::new(quotas.collect()), ..AccessState::default() };
        let found = state.quotas_of(&Identity::new(Source::Agreed, "ada"), Some("app"), "::ffff:10.0.2.3".parse().ok());
        assert_eq!(found.map(|found| found.into_iter().flatten().next().unwrap().0), holders);
        let found = state.quotas_of(&Identity::anonymous(), None, "::1".parse().ok());
        assert!(found.iter().all(|found| *found == [None, Some((Holder::Default, 6))]));
    }

    #[test]
    fn a_client_id_can_only_add_a_lower_limit() {
        let (both, client) = (Holder::UserClient("ada".into(), "app".into()), Holder::Client("app".into()));
        let (user, network) = (Holder::User("ada".into()), Holder::Network("10.0.0.0/8".parse().unwrap()));
        let values = |claimed: &Holder, value, proved: &Holder| {
            let quota = |value| Quota::from_iter([(Limit::Produce, value)]);
            let quotas = [(claimed.clone(), quota(value)), (proved.clone(), quota(10))];
            let state = AccessState { quotas: Arc::new(quotas.into_iter().collect()), ..AccessState::default() };
            let [found, ..] =
                state.quotas_of(&Identity::new(Source::Agreed, "ada"), Some("app"), "10.0.0.1".parse().ok());
            Vec::from_iter(found.into_iter().flatten().map(|(_, value)| value))
        };
        for proved in [&user, &network, &Holder::Default] {
            assert_eq!([values(&both, 99, proved), values(&client, 99, proved)], [[10], [10]], "{proved}");
            assert_eq!(values(&both, 1, proved), [1, 10], "{proved}");
        }
        assert_eq!(values(&client, 1, &Holder::Default), [1, 10]);
        assert_eq!(values(&client, 1, &user), [10], "a user's own quota replaces that of an id for all users");
    }

    #[test]
    fn a_network_is_written_without_the_bits_of_its_hosts() {
        let written = |text: &str| text.parse::<Network>().ok().map(|network| network.to_string());
        assert_eq!(written("10.1.2.3/8").unwrap(), "10.0.0.0/8");
        assert_eq!(written("2001:db8::1").unwrap(), "2001:db8::1/128");
        assert_eq!([written("10.0.0.0/33"), written("host"), written("10.0.0.0/")], [None, None, None]);
    }
}
