//! Decides by the Casbin model and policy files of the Go server, or converts them to rules.
//!
//! The crate `casbin` evaluates the rules. It reads files differently from Go's Casbin, and it panics on some of them.
//! So this crate reads and checks both files itself, and gives `casbin` only what it evaluates as Go does.
//!
//! | module | job |
//! |---|---|
//! | `source` | reads a file, and makes the errors that name its lines |
//! | `syntax` | comments, continued lines and fields |
//! | `model`, `matcher` | the model file, and its expression |
//! | `lines` | the policy file |
//! | `patterns` | `keyMatch`, `regexMatch` and their relatives |
//! | `cache` | recent decisions |
//! | `policy_file` | joins them |
//! | `import` | turns both files into rules and roles |

mod cache;
mod import;
mod lines;
mod matcher;
mod model;
mod patterns;
mod policy_file;
mod source;
mod syntax;

pub use import::{Conversion, ConvertibleModel, ModelError, Obstacle, Unconverted};
pub use policy_file::{PolicyFile, PolicyPaths};
pub use source::PolicyFileError;

#[cfg(test)]
mod tests;
