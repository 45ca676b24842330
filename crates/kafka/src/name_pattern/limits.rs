//! The limits of a pattern. Each has an error that names it.

/// Room for a list of a thousand long names.
pub(super) const PATTERN_BYTES_MAX: usize = 64 * 1024;
/// Bounds the stack of each recursive walk over a tree, its drop included.
pub(super) const NESTING_MAX: usize = 250;
/// RE2's own limit for `{n,m}`.
pub(super) const REPEAT_COUNT_MAX: u16 = 1000;
/// The budget of one pattern. Each folded character takes one entry, and a range has about 3,000 at most.
pub(super) const TABLE_ENTRIES_MAX: usize = 200_000;
/// The number of byte values outside ASCII, and of bits in a `Membership`.
pub(super) const VARIETY_MAX: usize = 128;
/// The longest list of plain names fits.
pub(super) const SIZE_MAX: usize = 70_000;
/// A step takes up to 35 ns, and each `.*` may take 2,050 steps.
pub(super) const STEPS_MAX: usize = 600_000;
