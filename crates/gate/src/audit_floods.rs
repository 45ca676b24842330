//! Shows operators the clients that flood the audit log.

use liftbridge_audit::{AuditLog, CLIENT_RECORDS_MAX};
use liftbridge_auth::Share;
use liftbridge_broker::{Broker, SharedTable, TableUse};

const AUDIT: SharedTable = SharedTable {
    label: "audit",
    name: "the audit log",
    unit: "records in a minute",
    remedy: "its further events are only counted; `liftbridge-admin audit tail` shows what it tries",
};

pub(crate) fn show_floods(broker: &Broker, audit: AuditLog) {
    // Each client has records of its own. So it is shown as the only owner of a table, which gets half.
    let share = Share { size: 2 * CLIENT_RECORDS_MAX, used: CLIENT_RECORDS_MAX, held: CLIENT_RECORDS_MAX };
    let look = move || audit.flooders().into_iter().map(|owner| TableUse { owner: Some(owner), share }).collect();
    broker.shared_tables().watch(&AUDIT, look);
}
