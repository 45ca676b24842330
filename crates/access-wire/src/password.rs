//! Salts, and requests for a new password with an overlap.

use std::time::Duration;

use liftbridge_auth::{OVERLAPS, Rotation, Salt, ScramHash};
use liftbridge_proto::v1;

use crate::change::user;
use crate::{InvalidMessage, Wire, invalid, required};

impl Wire for Salt {
    type Message = v1::Salt;

    fn to_wire(&self) -> v1::Salt {
        let mechanism = self.hash.mechanism().to_owned();
        v1::Salt { mechanism, iterations: self.iterations, salt: self.bytes.clone().into() }
    }

    fn from_wire(message: v1::Salt) -> Result<Self, InvalidMessage> {
        let hash = required("mechanism", ScramHash::of_mechanism(&message.mechanism))?;
        Ok(Self { hash, iterations: message.iterations, bytes: message.salt.into() })
    }
}

impl Wire for Rotation {
    type Message = v1::RotatePasswordRequest;

    fn to_wire(&self) -> v1::RotatePasswordRequest {
        let overlap_ms = self.overlap.as_millis().try_into().unwrap_or(u64::MAX);
        v1::RotatePasswordRequest { name: self.name.to_string(), verifiers: self.verifiers.expose(), overlap_ms }
    }

    fn from_wire(message: v1::RotatePasswordRequest) -> Result<Self, InvalidMessage> {
        let (name, verifiers) = user(&message.name, &message.verifiers)?;
        let overlap = Duration::from_millis(message.overlap_ms);
        if !OVERLAPS.contains(&overlap) {
            return Err(invalid("overlap_ms")("an overlap lasts from 1 second to 7 days"));
        }
        Ok(Self { name, verifiers, overlap })
    }
}
