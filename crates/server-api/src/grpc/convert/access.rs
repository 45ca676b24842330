//! What this server says about its own part in access control. Rules and quotas are in `liftbridge-access-wire`.

use liftbridge_access_wire::Wire as _;
use liftbridge_broker::AccessStatus;
use liftbridge_gate::AppliedLimit;
use liftbridge_proto::v1;

pub(crate) fn access_status(AccessStatus { version, policy_file, audit_trouble }: AccessStatus) -> v1::AccessStanding {
    v1::AccessStanding { version, policy_file, audit_trouble }
}

pub(crate) fn applied_limit(AppliedLimit { limit, value, holder, used, delay }: &AppliedLimit) -> v1::AppliedLimit {
    let delay_ms = delay.as_millis().try_into().unwrap_or(u64::MAX);
    v1::AppliedLimit { limit: Some((*limit, *value).to_wire()), holder: Some(holder.to_wire()), used: *used, delay_ms }
}
