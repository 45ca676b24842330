//! Encodes the reports of broken network links.

use liftbridge_proto::v1;

use super::{DecodeError, decode_life, encode_life};
use crate::command::ReportUnreachable;

pub(super) fn encode_report(command: &ReportUnreachable) -> v1::ReportUnreachableCommand {
    let unreachable = command.unreachable.iter().map(encode_life).collect();
    v1::ReportUnreachableCommand { broker: Some(encode_life(&command.broker)), unreachable }
}

pub(super) fn decode_report(wire: v1::ReportUnreachableCommand) -> Result<ReportUnreachable, DecodeError> {
    Ok(ReportUnreachable {
        broker: decode_life(&wire.broker.unwrap_or_default())?,
        unreachable: wire.unreachable.iter().map(decode_life).collect::<Result<_, _>>()?,
    })
}
