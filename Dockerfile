# Builds an image from a clone, so that the machine needs no Rust: docker build -t liftbridge:local .
# The image of a release comes from ops/Dockerfile. A test keeps the variables, user, ports and command of both the same.
FROM rust:1.100.1-bookworm AS build

# `--build-arg PROFILE=trial` builds much sooner, and gives programs that are only fast enough for a first try.
ARG PROFILE=release
# The commit that `--version` shows. It is needed only if the context has no `.git` folder, as in a worktree.
ARG SOURCE_REVISION
# Otherwise rustup would download the linters that rust-toolchain.toml names.
ENV RUSTUP_TOOLCHAIN=1.100.1
WORKDIR /source
COPY . .
# The caches keep the compiled libraries. Cargo goes by the times of files, so without `touch` it could take the code of
# another clone for that of this one.
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/source/target,sharing=locked \
    find bins crates proto -type f -exec touch {} + \
    && cargo build --locked --profile "${PROFILE}" \
    && mkdir /programs /empty \
    && for name in liftbridged liftbridge-admin liftbridge; do strip -o "/programs/${name}" "target/${PROFILE}/${name}" || exit; done

FROM debian:bookworm-slim

COPY --from=build /programs/ /
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
# A new volume takes its owner from this empty directory.
COPY --from=build --chown=65532:65532 /empty/ /var/lib/liftbridge/

# These are variables, so that they still apply when a user passes flags. No client reaches a container's loopback.
ENV PATH=/:/usr/bin:/usr/sbin \
    LIFTBRIDGE_DATA_DIR=/var/lib/liftbridge \
    LIFTBRIDGE_LISTEN=:9292 \
    LIFTBRIDGE_HTTP_LISTEN=:9293

USER 65532:65532
VOLUME /var/lib/liftbridge
# The API; health and metrics; other servers of the cluster.
EXPOSE 9292 9293 9294
STOPSIGNAL SIGTERM
ENTRYPOINT ["/liftbridged"]
