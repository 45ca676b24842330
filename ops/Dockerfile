# The context is the folder that `cargo xtask dist` writes: buildah build -f ops/Dockerfile -t liftbridge dist
FROM scratch

# The static programs, the CA bundle and the licenses.
COPY image/root/ /
# A new volume takes its owner from this empty directory.
COPY --chown=65532:65532 image/data/ /var/lib/liftbridge/

# These are variables, so that they still apply when a user passes flags. No client reaches a container's loopback.
ENV PATH=/ \
    LIFTBRIDGE_DATA_DIR=/var/lib/liftbridge \
    LIFTBRIDGE_LISTEN=:9292 \
    LIFTBRIDGE_HTTP_LISTEN=:9293

USER 65532:65532
VOLUME /var/lib/liftbridge
# The API; health and metrics; other servers of the cluster.
EXPOSE 9292 9293 9294
STOPSIGNAL SIGTERM
ENTRYPOINT ["/liftbridged"]
