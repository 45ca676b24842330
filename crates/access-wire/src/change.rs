//! Changes of the agreed state, and their rejections.

use std::sync::Arc;

use bytes::Bytes;
use liftbridge_auth::{
    AccessChange, AccessMode, AccessRejection, DecoyKey, Holder, Identity, Member, RejectionKind, Rule, TokenKey,
    UserWrite, Verifiers, check_name,
};
use liftbridge_proto::v1::{self, access_command::Change, put_user_request::OnlyIf};
use liftbridge_types::Timestamp;

use crate::{InvalidMessage, Wire, all_from_wire, invalid, required};

/// The numbers of the kinds, from 1. They travel between servers, so never reuse one.
const REJECTION_KINDS: [RejectionKind; 4] =
    [RejectionKind::NotFound, RejectionKind::Exists, RejectionKind::Outdated, RejectionKind::TooMany];

impl Wire for AccessChange {
    type Message = Change;

    fn to_wire(&self) -> Change {
        let of_rules = |rules: &[Rule], if_version| v1::ChangePolicy {
            policies: rules.iter().map(Rule::to_wire).collect(),
            if_version,
        };
        let texts = |members: &[Member]| members.iter().map(Member::to_wire).collect();
        match self {
            Self::AddRules { rules, if_version } => Change::AddRules(of_rules(rules, *if_version)),
            Self::RevokeRules { rules, if_version } => Change::RevokeRules(of_rules(rules, *if_version)),
            Self::SetMode(mode) => Change::SetMode(v1::SetAccessModeRequest { mode: mode.to_wire() }),
            Self::PutRole { name, added, removed } => Change::PutRole(v1::PutRoleRequest {
                name: name.to_string(),
                added: texts(added),
                removed: texts(removed),
            }),
            Self::RemoveRole(name) => Change::RemoveRole(v1::RemoveNamedRequest { name: name.to_string() }),
            Self::PutUser { name, verifiers, write } => {
                let only_if = match write {
                    UserWrite::Any => None,
                    UserWrite::Create => Some(OnlyIf::IsNew(true)),
                    UserWrite::Replace => Some(OnlyIf::Exists(true)),
                    UserWrite::ReplaceVersion(version) => Some(OnlyIf::HasVersion(*version)),
                };
                Change::PutUser(v1::PutUserRequest { name: name.to_string(), verifiers: verifiers.expose(), only_if })
            }
            Self::RotatePassword { name, verifiers, ends_at } => Change::RotatePassword(v1::RotatePasswordCommand {
                name: name.to_string(),
                verifiers: verifiers.expose(),
                ends_at: ends_at.as_nanos(),
            }),
            Self::EndOverlap { name, if_over_at } => Change::EndOverlap(v1::EndOverlapCommand {
                name: name.to_string(),
                if_over_at: if_over_at.map(Timestamp::as_nanos),
            }),
            Self::RemoveUser(name) => Change::RemoveUser(v1::RemoveNamedRequest { name: name.to_string() }),
            Self::PutQuota(holder, quota) => Change::PutQuota((holder.clone(), *quota).to_wire()),
            Self::RemoveQuota(holder, limits) => Change::RemoveQuota(v1::RemoveQuotaRequest {
                holder: Some(holder.to_wire()),
                limits: limits.iter().map(Wire::to_wire).collect(),
            }),
            Self::PutTokenKey { key, decoy_key, at } => Change::PutTokenKey(v1::PutTokenKeyCommand {
                key: Some(key.to_wire()),
                decoy_key: decoy_key.to_wire(),
                at: at.as_nanos(),
            }),
            Self::Found { mode, user } => {
                let user = user.as_ref().map(|(name, it)| v1::User {
                    name: name.to_string(),
                    verifiers: it.expose(),
                    ..v1::User::default()
                });
                Change::Found(v1::FoundAccessCommand { mode: mode.to_wire(), user })
            }
        }
    }

    fn from_wire(message: Change) -> Result<Self, InvalidMessage> {
        let name = |name: &str| check_name(name).map_err(invalid("name"));
        Ok(match message {
            Change::AddRules(it) => Self::AddRules { rules: all_from_wire(it.policies)?, if_version: it.if_version },
            Change::RevokeRules(it) => {
                Self::RevokeRules { rules: all_from_wire(it.policies)?, if_version: it.if_version }
            }
            Change::SetMode(it) => Self::SetMode(AccessMode::from_wire(it.mode)?),
            Change::PutRole(it) => Self::PutRole {
                name: name(&it.name)?,
                added: all_from_wire(it.added)?,
                removed: all_from_wire(it.removed)?,
            },
            Change::RemoveRole(it) => Self::RemoveRole(name(&it.name)?),
            Change::PutUser(it) => {
                let write = match it.only_if {
                    Some(OnlyIf::IsNew(true)) => UserWrite::Create,
                    Some(OnlyIf::Exists(true)) => UserWrite::Replace,
                    Some(OnlyIf::HasVersion(version)) => UserWrite::ReplaceVersion(version),
                    Some(OnlyIf::IsNew(false) | OnlyIf::Exists(false)) | None => UserWrite::Any,
                };
                let (name, verifiers) = user(&it.name, &it.verifiers)?;
                Self::PutUser { name, verifiers, write }
            }
            Change::RotatePassword(it) => {
                let (name, verifiers) = user(&it.name, &it.verifiers)?;
                Self::RotatePassword { name, verifiers, ends_at: Timestamp::from_nanos(it.ends_at) }
            }
            Change::EndOverlap(it) => {
                Self::EndOverlap { name: name(&it.name)?, if_over_at: it.if_over_at.map(Timestamp::from_nanos) }
            }
            Change::RemoveUser(it) => Self::RemoveUser(name(&it.name)?),
            Change::PutQuota(it) => Wire::from_wire(it).map(|(holder, quota)| Self::PutQuota(holder, quota))?,
            Change::RemoveQuota(it) => {
                Self::RemoveQuota(Holder::from_wire(required("holder", it.holder)?)?, all_from_wire(it.limits)?)
            }
            Change::PutTokenKey(it) => Self::PutTokenKey {
                key: TokenKey::from_wire(required("key", it.key)?)?,
                decoy_key: DecoyKey::from_wire(it.decoy_key)?,
                at: Timestamp::from_nanos(it.at),
            },
            Change::Found(it) => Self::Found {
                mode: AccessMode::from_wire(it.mode)?,
                user: it.user.map(|it| user(&it.name, &it.verifiers)).transpose()?,
            },
        })
    }
}

/// The name and the verifiers of a user.
pub(crate) fn user(name: &str, verifiers: &str) -> Result<(Arc<str>, Verifiers), InvalidMessage> {
    let name = Identity::check_user_name(name).map_err(invalid("name"))?;
    Ok((name, verifiers.parse().map_err(invalid("verifiers"))?))
}

impl Wire for Member {
    type Message = String;

    fn to_wire(&self) -> String {
        self.to_string()
    }

    fn from_wire(message: String) -> Result<Self, InvalidMessage> {
        message.parse().map_err(invalid("members"))
    }
}

impl Wire for DecoyKey {
    type Message = Bytes;

    fn to_wire(&self) -> Bytes {
        Bytes::copy_from_slice(&self.0)
    }

    fn from_wire(message: Bytes) -> Result<Self, InvalidMessage> {
        message[..].try_into().map(Self).map_err(invalid("decoy_key"))
    }
}

impl Wire for AccessRejection {
    type Message = v1::AccessRejected;

    fn to_wire(&self) -> v1::AccessRejected {
        let kind = (1..).zip(REJECTION_KINDS).find(|(_, kind)| *kind == self.kind).map_or(0, |(number, _)| number);
        v1::AccessRejected { kind, text: self.text.clone() }
    }

    fn from_wire(message: v1::AccessRejected) -> Result<Self, InvalidMessage> {
        let kind = (1..).zip(REJECTION_KINDS).find(|(number, _)| *number == message.kind).map(|(_, kind)| kind);
        Ok(Self { kind: required("kind", kind)?, text: message.text })
    }
}
