#!/bin/sh
# Stands in for the C compiler and the archiver of another system. `cargo check` links nothing, so the build scripts
# only need their output files to exist.
for word in "$@"; do
    file=${word#-Fo}
    file=${file#-out:}
    case "${file}" in
        /*.o | /*.a | /*.lib) [ -e "${file}" ] || : >"${file}" ;;
    esac
done
