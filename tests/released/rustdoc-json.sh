#!/usr/bin/env bash
# Stands in for rustdoc in `cargo xtask released`, and writes the API of a crate as JSON.
#
# JSON is an unstable option, so rustdoc needs RUSTC_BOOTSTRAP. If cargo saw that variable, it would build many
# libraries again.
set -euo pipefail

RUSTC_BOOTSTRAP=1 exec rustdoc "$@" -Z unstable-options --output-format json
