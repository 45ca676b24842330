//! The bounds for schemas and values.

/// The most bytes of one schema, with its metadata and rules.
pub const TEXT_BYTES_MAX: usize = 512 * 1024;
/// The same with all schemas that it refers to, and their greatest number and depth.
pub(crate) const BUNDLE_BYTES_MAX: usize = 4 * 1024 * 1024;
pub(crate) const BUNDLE_SCHEMAS_MAX: usize = 1000;
pub(crate) const BUNDLE_DEPTH_MAX: usize = 32;
/// The deepest nesting of a schema or a value.
pub(crate) const DEPTH_MAX: usize = 100;
/// The most items of one value. Its size is no bound, because an Avro array of nulls takes no bytes.
pub(crate) const ITEMS_MAX: u32 = 1_000_000;
/// The most bytes of one value as JSON.
pub(crate) const JSON_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The most steps of one comparison, and its longest way through types that name each other.
pub(crate) const COMPARISON_STEPS_MAX: usize = 1_000_000;
pub(crate) const COMPARISON_DEPTH_MAX: usize = 250;
/// The most [steps](crate::budget) to compile a new schema. A stored one may be older than that limit, and gets more.
pub(crate) const NEW_SCHEMA_STEPS_MAX: usize = 100_000_000;
pub(crate) const STORED_SCHEMA_STEPS_MAX: usize = 400_000_000;
/// After so many steps for older versions, a schema is compared with no further one.
pub(crate) const VERSIONS_STEPS_MAX: usize = 200_000_000;
/// The most steps to check or encode one value.
pub(crate) const VALUE_STEPS_MAX: usize = 50_000_000;
/// The most steps to decode one Protobuf value. Nearly all of them stand for memory.
pub(crate) const DECODING_STEPS_MAX: usize = 150_000_000;
