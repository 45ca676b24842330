#!/bin/sh
# Compiles the crates of the workspace in CI. Clippy is the Rust compiler with more lints, so one pass gives both the
# programs and the findings. `cargo clippy` would go through all crates and their dependencies a second time.
exec clippy-driver "$@" --deny warnings
