#!/usr/bin/env bash
# Stands in for rustdoc in CI. It runs all lints, and writes no pages, which would take most of the time.
#
# The option is unstable, so rustdoc needs RUSTC_BOOTSTRAP. If cargo saw that variable, it would build many libraries
# again.
RUSTC_BOOTSTRAP=1 exec rustdoc "$@" -Z unstable-options --check
