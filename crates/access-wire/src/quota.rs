//! Quotas and their holders.

use liftbridge_auth::{Holder, Limit, Quota, check_name};
use liftbridge_proto::v1;

use crate::{InvalidMessage, Wire, all_from_wire, invalid, required};

impl Wire for Holder {
    type Message = v1::QuotaHolder;

    fn to_wire(&self) -> v1::QuotaHolder {
        let (user, client, address) = match self {
            Self::UserClient(user, client) => (Some(user.to_string()), Some(client.to_string()), None),
            Self::User(user) => (Some(user.to_string()), None, None),
            Self::Client(client) => (None, Some(client.to_string()), None),
            Self::Network(network) => (None, None, Some(network.to_string())),
            Self::Default => (None, None, None),
        };
        v1::QuotaHolder { user, client, address }
    }

    fn from_wire(message: v1::QuotaHolder) -> Result<Self, InvalidMessage> {
        let name = |field, name: Option<String>| name.as_deref().map(check_name).transpose().map_err(invalid(field));
        Ok(match (name("user", message.user)?, name("client", message.client)?, message.address) {
            (Some(user), Some(client), None) => Self::UserClient(user, client),
            (Some(user), None, None) => Self::User(user),
            (None, Some(client), None) => Self::Client(client),
            (None, None, Some(address)) => Self::Network(address.parse().map_err(invalid("address"))?),
            (None, None, None) => Self::Default,
            (_, _, Some(_)) => return Err(invalid("address")("it cannot stand beside a user or a client")),
        })
    }
}

impl Wire for Limit {
    type Message = String;

    fn to_wire(&self) -> String {
        self.name().to_owned()
    }

    fn from_wire(message: String) -> Result<Self, InvalidMessage> {
        let known = || format!("a limit is one of {}", Self::ALL.map(Self::name).join(", "));
        Self::named(&message).ok_or_else(known).map_err(invalid("limits"))
    }
}

impl Wire for (Limit, u64) {
    type Message = v1::QuotaLimit;

    fn to_wire(&self) -> v1::QuotaLimit {
        v1::QuotaLimit { name: self.0.to_wire(), value: self.1 }
    }

    fn from_wire(message: v1::QuotaLimit) -> Result<Self, InvalidMessage> {
        match message.value {
            0 => Err(invalid("value")("a limit is above 0: a rule can deny a client everything")),
            value => Ok((Limit::from_wire(message.name)?, value)),
        }
    }
}

impl Wire for (Holder, Quota) {
    type Message = v1::Quota;

    fn to_wire(&self) -> v1::Quota {
        v1::Quota { holder: Some(self.0.to_wire()), limits: self.1.limits().map(|limit| limit.to_wire()).collect() }
    }

    fn from_wire(message: v1::Quota) -> Result<Self, InvalidMessage> {
        let limits = required("limits", Some(message.limits).filter(|limits| !limits.is_empty()))?;
        Ok((Holder::from_wire(required("holder", message.holder)?)?, all_from_wire::<(Limit, u64), _>(limits)?))
    }
}
