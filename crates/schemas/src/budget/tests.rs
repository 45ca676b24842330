//! Schemas and values whose cost is far above their size, and large ones that must pass.

mod avro;
mod json;
mod protobuf;
