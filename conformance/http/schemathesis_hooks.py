"""Tells Schemathesis how to send the media types that it does not know."""

import schemathesis

schemathesis.serializer.alias(
    ["application/csv", "application/x-influxdb-line-protocol", "application/x-ndjson"], "text/plain"
)
schemathesis.serializer.alias(["application/msgpack", "application/x-msgpack-columnar"], "application/octet-stream")


@schemathesis.hook
def filter_case(_context: schemathesis.HookContext, case: schemathesis.Case) -> bool:
    """A CSV body `false` is meant as a wrong type. On the wire it is a valid header row."""
    return not ("csv" in (case.media_type or "") and isinstance(case.body, (bool, int, float)))
