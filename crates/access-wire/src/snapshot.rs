//! The whole agreed state.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_auth::{
    AccessMode, AccessState, DecoyKey, FormerPassword, Holder, Overlap, PublicKey, Quota, TokenKey, User, check_name,
};
use liftbridge_proto::v1;
use liftbridge_types::Timestamp;

use crate::change::user;
use crate::{InvalidMessage, Wire, all_from_wire, invalid};

impl Wire for AccessState {
    type Message = v1::AccessSnapshot;

    fn to_wire(&self) -> v1::AccessSnapshot {
        let roles = self.roles.iter().map(|(name, members)| v1::Role {
            name: name.to_string(),
            members: members.iter().map(Wire::to_wire).collect(),
        });
        let users = self.users.iter().map(|(name, user)| v1::User {
            name: name.to_string(),
            version: user.version,
            verifiers: user.verifiers.expose(),
            overlap: user.overlap.as_ref().map(Wire::to_wire),
        });
        let former = |it: &Arc<FormerPassword>| v1::FormerPassword {
            name: it.name.to_string(),
            verifiers: it.verifiers.expose(),
        };
        v1::AccessSnapshot {
            version: self.version,
            revision: self.revision,
            mode: self.mode.to_wire(),
            rules: self.rules.iter().map(Wire::to_wire).collect(),
            roles: roles.collect(),
            users: users.collect(),
            former_passwords: self.former_passwords.iter().map(former).collect(),
            quotas: self.quotas.iter().map(|(holder, quota)| (holder.clone(), *quota).to_wire()).collect(),
            token_keys: self.token_keys.iter().map(Wire::to_wire).collect(),
            decoy_key: self.decoy_key.as_ref().map(Wire::to_wire),
        }
    }

    fn from_wire(message: v1::AccessSnapshot) -> Result<Self, InvalidMessage> {
        let role =
            |role: v1::Role| Ok((check_name(&role.name).map_err(invalid("roles"))?, all_from_wire(role.members)?));
        let former = |v1::FormerPassword { name, verifiers }| {
            user(&name, &verifiers).map(|(name, verifiers)| Arc::new(FormerPassword { name, verifiers }))
        };
        let user = |v1::User { name, version, verifiers, overlap }| {
            let overlap = overlap.map(Overlap::from_wire).transpose()?;
            user(&name, &verifiers).map(|(name, verifiers)| (name, Arc::new(User { verifiers, version, overlap })))
        };
        Ok(Self {
            version: message.version,
            revision: message.revision,
            mode: AccessMode::from_wire(message.mode)?,
            rules: Arc::new(all_from_wire(message.rules)?),
            roles: Arc::new(message.roles.into_iter().map(role).collect::<Result<_, InvalidMessage>>()?),
            users: Arc::new(message.users.into_iter().map(user).collect::<Result<_, _>>()?),
            former_passwords: Arc::new(message.former_passwords.into_iter().map(former).collect::<Result<_, _>>()?),
            quotas: Arc::new(all_from_wire::<(Holder, Quota), _>(message.quotas)?),
            token_keys: Arc::new(all_from_wire(message.token_keys)?),
            decoy_key: message.decoy_key.map(DecoyKey::from_wire).transpose()?,
        })
    }
}

impl Wire for Overlap {
    type Message = v1::Overlap;

    fn to_wire(&self) -> v1::Overlap {
        v1::Overlap { ends_at: self.ends_at.as_nanos(), version: self.version, verifiers: self.verifiers.expose() }
    }

    fn from_wire(message: v1::Overlap) -> Result<Self, InvalidMessage> {
        let verifiers = message.verifiers.parse().map_err(invalid("overlap"))?;
        Ok(Self { verifiers, version: message.version, ends_at: Timestamp::from_nanos(message.ends_at) })
    }
}

impl Wire for TokenKey {
    type Message = v1::TokenKey;

    fn to_wire(&self) -> v1::TokenKey {
        v1::TokenKey {
            server: self.server.to_string(),
            public_key: Bytes::copy_from_slice(&self.key.0),
            lifetime_seconds: self.lifetime.as_secs(),
            until: self.until.map(Timestamp::as_nanos),
        }
    }

    fn from_wire(message: v1::TokenKey) -> Result<Self, InvalidMessage> {
        Ok(Self {
            server: check_name(&message.server).map_err(invalid("server"))?,
            key: message.public_key[..].try_into().map(PublicKey).map_err(invalid("public_key"))?,
            lifetime: Duration::from_secs(message.lifetime_seconds),
            until: message.until.map(Timestamp::from_nanos),
        })
    }
}
