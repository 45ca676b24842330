"""Tells Schemathesis how to send the media types that it does not know."""

import schemathesis

schemathesis.serializer.alias(
    ["application/csv", "application/x-influxdb-line-protocol", "application/x-ndjson"], "text/plain"
)
schemathesis.serializer.alias(["application/msgpack", "application/x-msgpack-columnar"], "application/octet-stream")
