//! The allowed dependencies of the crates that no user installs. They lie above all crates of the product.

use super::layer::{Layer, MayUse};

/// From bottom to top.
pub(super) const TOOLS: &[Layer] = &[
    Layer { name: "liftbridge-dice", may_use: MayUse::Only(&[]), never: &[] },
    Layer { name: "liftbridge-test-mqtt-client", may_use: MayUse::Only(&[]), never: &[] },
    Layer { name: "liftbridge-simulation", may_use: MayUse::Everything, never: &[] },
    Layer { name: "liftbridge-tests", may_use: MayUse::Everything, never: &[] },
    Layer { name: "liftbridge-released", may_use: MayUse::Only(&["liftbridge-cli"]), never: &[] },
    Layer { name: "liftbridge-benches", may_use: MayUse::Everything, never: &[] },
    Layer { name: "liftbridge-shop", may_use: MayUse::Only(&["liftbridge-client"]), never: &[] },
    Layer { name: "liftbridge-fuzz", may_use: MayUse::Everything, never: &[] },
    Layer { name: "xtask", may_use: MayUse::Only(&[]), never: &["tokio"] },
    // Built before the programs, so it depends on nothing.
    Layer { name: "liftbridge-install", may_use: MayUse::Only(&[]), never: &["clap", "serde"] },
];
