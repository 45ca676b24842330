"""An OTLP receiver that decodes spans with OpenTelemetry's own definitions."""

import ssl
import threading
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import grpc
from opentelemetry.proto.collector.trace.v1 import trace_service_pb2 as otlp
from opentelemetry.proto.collector.trace.v1 import trace_service_pb2_grpc as otlp_grpc
from opentelemetry.proto.trace.v1 import trace_pb2

from server import wait_until


@dataclass
class Span:
    """A span with its ids in hexadecimal digits."""

    name: str
    kind: str
    trace: str
    id: str
    parent: str
    links: list
    events: list
    attributes: dict
    resource: dict
    schema: str
    raw: trace_pb2.Span

    @property
    def server(self):
        return self.resource["service.instance.id"]


def as_dict(attributes):
    values = {pair.key: getattr(pair.value, pair.value.WhichOneof("value")) for pair in attributes}
    assert len(values) == len(attributes), "an attribute occurs twice"
    return values


def decode(raw, resource, schema):
    return Span(
        name=raw.name,
        kind=trace_pb2.Span.SpanKind.Name(raw.kind).removeprefix("SPAN_KIND_"),
        trace=raw.trace_id.hex(),
        id=raw.span_id.hex(),
        parent=raw.parent_span_id.hex(),
        links=[(link.trace_id.hex(), link.span_id.hex()) for link in raw.links],
        events=[event.name for event in raw.events],
        attributes=as_dict(raw.attributes),
        resource=as_dict(resource.attributes),
        schema=schema,
        raw=raw,
    )


class Receiver:
    """Listens on loopback. `protocol` is `grpc` or `http`. `tls` has the paths of a certificate and its key."""

    def __init__(self, protocol, tls=None):
        self.spans, self.headers = [], {}
        # While this is set, every request fails.
        self.is_refusing = False
        port = self._serve_grpc(tls) if protocol == "grpc" else self._serve_http(tls)
        self.endpoint = f"{'https' if tls else 'http'}://127.0.0.1:{port}"
        self.settings = {"tracing.endpoint": self.endpoint, "tracing.protocol": protocol}

    def of(self, trace, count):
        """Waits until a trace has so many spans. Returns them sorted by name and server."""

        def found():
            spans = [span for span in self.spans if span.trace == trace]
            return len(spans) >= count and sorted(spans, key=lambda span: (span.name, span.server))

        return wait_until(found, f"{count} spans of the trace {trace}")

    def _take(self, request, headers):
        self.headers = {name.lower(): value for name, value in headers}
        self.spans += [
            decode(span, of_server.resource, scope.schema_url)
            for of_server in request.resource_spans
            for scope in of_server.scope_spans
            for span in scope.spans
        ]

    def _serve_grpc(self, tls):
        receiver = self

        class Service(otlp_grpc.TraceServiceServicer):
            def Export(self, request, context):
                if receiver.is_refusing:
                    context.abort(grpc.StatusCode.UNAVAILABLE, "not now")
                receiver._take(request, context.invocation_metadata())
                return otlp.ExportTraceServiceResponse()

        server = grpc.server(ThreadPoolExecutor(1))
        otlp_grpc.add_TraceServiceServicer_to_server(Service(), server)
        if tls:
            certificate, key = (path.read_bytes() for path in tls)
            port = server.add_secure_port("127.0.0.1:0", grpc.ssl_server_credentials([(key, certificate)]))
        else:
            port = server.add_insecure_port("127.0.0.1:0")
        server.start()
        self.close = lambda: server.stop(None).wait()
        return port

    def _serve_http(self, tls):
        receiver = self

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self):
                body = self.rfile.read(int(self.headers["Content-Length"]))
                is_otlp = (self.path, self.headers["Content-Type"]) == ("/v1/traces", "application/x-protobuf")
                status = 503 if receiver.is_refusing else 200 if is_otlp else 400
                if status == 200:
                    receiver._take(otlp.ExportTraceServiceRequest.FromString(body), self.headers.items())
                self.send_response(status)
                self.send_header("Content-Length", "0")
                self.end_headers()

        server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        if tls:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(*tls)
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
        self.close = lambda: (server.shutdown(), server.server_close())
        return server.server_port
