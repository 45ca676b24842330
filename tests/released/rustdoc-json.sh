#!/usr/bin/env bash
# Stands in for rustdoc in `cargo xtask released`, and writes the API of a crate as JSON into the folder RUSTDOC_JSON_OUT.
#
# Cargo starts this script to run doctests. For those it passes the libraries that the tests have built, while
# `cargo doc` would check all of them once more. So the flags that ask for doctests are dropped here.
#
# JSON is an unstable option, so rustdoc needs RUSTC_BOOTSTRAP. If cargo saw that variable, it would build many
# libraries again.
set -euo pipefail

kept=()
while (($#)); do
    case "$1" in
        --test) ;;
        --test-run-directory | --test-args) shift ;;
        *) kept+=("$1") ;;
    esac
    shift
done
RUSTC_BOOTSTRAP=1 exec rustdoc "${kept[@]}" -Z unstable-options --output-format json --out-dir "${RUSTDOC_JSON_OUT}"
