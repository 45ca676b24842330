//! Who holds a part of something that all clients share, and how large that part may be.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::net::IpAddr;
use std::sync::Arc;

use crate::identity::Identity;
use crate::quotas::Network;

const USER: &str = "user:";
const ADDRESS: &str = "address:";

/// The user that holds a part of a shared pool or table. For a client without a name, its address takes that place.
///
/// Owners with the same [text](Self::as_str) are equal.
#[derive(Clone, Debug)]
pub struct Owner(Arc<Details>);

#[derive(Debug)]
struct Details {
    text: String,
    identity: Option<Identity>,
}

impl Owner {
    /// The owner of what this client takes.
    pub fn of(identity: &Identity, address: IpAddr) -> Self {
        if identity.is_anonymous() { Self::at(address) } else { Self::user(&identity.name) }
    }

    /// The same owner in the requests of this client.
    #[must_use]
    pub fn with_identity(&self, identity: Identity) -> Self {
        Self(Arc::new(Details { text: self.0.text.clone(), identity: Some(identity) }))
    }

    fn from_text(text: String) -> Self {
        Self(Arc::new(Details { text, identity: None }))
    }

    /// The client of a request, for a right that follows only from the content of its messages. It is neither stored
    /// nor sent, because the server that has the client decides.
    pub fn identity(&self) -> Option<&Identity> {
        self.0.identity.as_ref()
    }

    /// A user.
    pub fn user(name: &str) -> Self {
        Self::from_text(format!("{USER}{name}"))
    }

    /// The clients without a name at an address.
    pub fn at(address: IpAddr) -> Self {
        let network = Network::of_client(address).to_string();
        Self::from_text(format!("{ADDRESS}{}", network.strip_suffix("/32").unwrap_or(&network)))
    }

    /// The owner that [`Self::as_str`] has written. `None` for any other text.
    pub fn parse(text: &str) -> Option<Self> {
        (text.starts_with(USER) || text.starts_with(ADDRESS)).then(|| Self::from_text(text.to_owned()))
    }

    /// The form in which an owner is stored and sent: `user:ada` or `address:10.0.0.7`.
    pub fn as_str(&self) -> &str {
        &self.0.text
    }

    /// The user's name. `None` for an address.
    pub fn user_name(&self) -> Option<&str> {
        self.as_str().strip_prefix(USER)
    }
}

impl PartialEq for Owner {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.0.text == other.0.text
    }
}

impl Eq for Owner {}

impl Hash for Owner {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.text.hash(state);
    }
}

impl Ord for Owner {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.text.cmp(&other.0.text)
    }
}

impl PartialOrd for Owner {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.user_name() {
            Some(name) => write!(f, "the user `{}`", name.escape_debug()),
            None => write!(f, "the address {}", self.as_str().trim_start_matches(ADDRESS).escape_debug()),
        }
    }
}

/// One owner's part of a shared pool or table.
///
/// An owner may hold as much as is still free afterwards. So one owner gets half, two get a third each, and no number
/// of owners takes all. Switches share their packet buffers by this rule (Choudhury and Hahne, 1998).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Share {
    /// The size of the pool.
    pub size: u64,
    /// What all owners hold.
    pub used: u64,
    /// What this owner holds.
    pub held: u64,
}

impl Share {
    /// Whether the owner may take this much more.
    pub fn allows(self, more: u64) -> bool {
        let free = self.size.checked_sub(self.used.saturating_add(more));
        free.is_some_and(|free| self.held.saturating_add(more) <= free)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What each of these owners holds after they have taken turns until all are refused.
    fn filled(size: u64, owners: usize) -> Vec<u64> {
        let mut held = vec![0; owners];
        for turn in 0..1000 {
            let share = Share { size, used: held.iter().sum(), held: held[turn % owners] };
            held[turn % owners] += u64::from(share.allows(1));
        }
        held
    }

    #[test]
    fn greedy_owners_leave_as_much_as_each_of_them_holds() {
        assert_eq!(filled(120, 1), [60]);
        assert_eq!(filled(120, 2), [40, 40]);
        assert_eq!(filled(120, 3), [30, 30, 30]);
        assert!(!Share { size: 10, used: 0, held: 0 }.allows(u64::MAX));
    }

    #[test]
    fn a_client_without_a_name_counts_by_its_address() {
        let at = |address: &str| Owner::of(&Identity::anonymous(), address.parse().unwrap());
        assert_eq!(at("::ffff:10.0.0.7").as_str(), "address:10.0.0.7");
        assert_eq!(at("2001:db8::1"), at("2001:db8::2"));
        assert_eq!(at("10.0.0.7").to_string(), "the address 10.0.0.7");
        assert_eq!(Owner::parse("user:ada"), Some(Owner::user("ada")));
        assert_eq!(Owner::parse("ada"), None);
    }
}
