//! Rules and the decisions that follow from them.
//!
//! A request is allowed if a rule allows it and no rule denies it. Rules have no order.

mod action;
mod invalid;
mod policy;
mod resource;
mod rule;
mod subjects;
#[cfg(test)]
mod tests;

pub use action::{Action, ActionSet};
pub use invalid::{InvalidRule, check_name};
pub use policy::{Explanation, Policy, Rights};
pub use resource::{Kind, Resource};
pub use rule::{Named, Placeholder, Rule, Scope, Target};
pub use subjects::push_subject_token;
