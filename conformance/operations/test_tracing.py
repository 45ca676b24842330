"""Spans as a collector gets them.

The tests need `openssl`. `--full` also needs `kcat`, `nats-server`, Go, Java and Maven. It builds Jaeger and a small
OpenTelemetry Collector, and downloads Zipkin. They stay in `target/operations-tools`, or in `LIFTBRIDGE_TEST_TOOLS`.
"""

import json
import secrets
import signal
import socket
import time
from contextlib import ExitStack

import grpc
import httpx
import pytest

from observing import tools
from observing.clients import call, publish, publish_by_nats
from observing.receiver import Receiver
from observing.tools import PATIENT, fetch, running, write_certificate
from server import DEADLINE, reserve_port, run, wait_until

APPEND, PUBLISH, REPLICATE = (f"{operation} weather" for operation in ("append", "publish", "replicate"))
OFFSET = "liftbridge.offset"
AS_MESSAGES = {"as": "messages"}
PROTOCOLS = ["grpc", "http"]


class Context:
    """The span of an application, in a new trace."""

    def __init__(self, flags="01"):
        self.trace, self.id = secrets.token_hex(16), secrets.token_hex(8)
        self.text = f"00-{self.trace}-{self.id}-{flags}"
        self.headers = {"traceparent": self.text}


@pytest.fixture
def new_receiver():
    with ExitStack() as cleanup:

        def make(protocol="grpc", tls=None):
            receiver = Receiver(protocol, tls)
            cleanup.callback(receiver.close)
            return receiver

        yield make


@pytest.fixture
def receiver(new_receiver):
    return new_receiver()


@pytest.fixture
def traced(new_server):
    """Starts a server with these settings, a NATS endpoint and the stream `weather`."""

    def start(settings, *flags, **variables):
        server = new_server(settings=settings)
        server.nats = server.reserve_address()
        server.configure({"nats.embedded": "true", "nats.listen": server.nats})
        server.environment = {name: value for name, value in server.environment.items() if "OTEL_" not in name}
        server.environment |= variables
        server.start_with(*flags)
        server.create("weather")
        return server

    return start


def publish_by_http(server, headers):
    url = f"{server.url}/v1/streams/weather/publish/raw"
    httpx.post(url, content="rain", headers=headers, timeout=DEADLINE).raise_for_status()


def publish_by_rust(server, headers, *flags):
    server.admin("publish", "weather", "rain", *flags, *(f"--header={name}={value}" for name, value in headers.items()))


# Each way in which a context can arrive, and the span that the gRPC call gets.
WAYS = {
    "header of Publish": (publish, None),
    "header of PublishAsync": (lambda server, headers: publish(server, headers, rpc="PublishAsync"), None),
    "header in a batch of the Rust client": (publish_by_rust, None),
    "header of a NATS message": (lambda server, headers: publish_by_nats(server.nats, headers), None),
    "header of an HTTP request": (publish_by_http, None),
    "metadata of Publish": (lambda server, headers: publish(server, metadata=headers), "proto.API/Publish"),
    "metadata of PublishToSubject": (
        lambda server, headers: publish(server, metadata=headers, rpc="PublishToSubject"),
        "proto.API/PublishToSubject",
    ),
}


def of_weather(operation, more):
    return {
        "messaging.system.name": "liftbridge",
        "messaging.operation.name": operation,
        "messaging.destination.name": "weather",
        "messaging.destination.partition.id": "0",
    } | more


def of_call(method, code="OK"):
    return {"rpc.system.name": "grpc", "rpc.method": method, "rpc.status_code": code}


def names(spans):
    return [span.name for span in spans]


def counted(server, outcome):
    return server.metric(f'liftbridge_trace_spans_total{{outcome="{outcome}"}}') or 0


def spans_so_far(server, receiver):
    """All spans of earlier requests. They are sent before those of one more message, or with them."""
    last = Context()
    publish(server, last.headers)
    receiver.of(last.trace, 2)
    return [span for span in receiver.spans if span.trace != last.trace]


def replicated_weather(cluster):
    """Creates the stream on all servers. Returns the id of its leader and those of its followers."""
    cluster.a.admin("streams", "create", "weather", "--replication-factor", "3")
    for server in cluster:
        wait_until(lambda: server.metric('liftbridge_isr_count{stream="weather"}') == 3, "the stream at each server")
    leader = cluster.a.shown("streams", "describe", "weather")["partitions"][0]["leader"]
    return leader, sorted(set(cluster.servers) - {leader})


def test_a_publish_is_one_trace_on_three_servers(new_cluster, receiver):
    cluster = new_cluster(receiver.settings | PATIENT).start()
    leader, followers = replicated_weather(cluster)
    publish(cluster.servers[leader])
    context = Context()

    # A follower takes the call, so the context has to travel to the leader and back.
    publish(cluster.servers[followers[0]], metadata=context.headers | {"tracestate": "shop=7"}, key=b"secret key")

    append, rpc, published, *copies = spans = receiver.of(context.trace, 5)
    stages = ["appended", "synced", "committed"]
    assert [(span.name, span.kind, span.server, span.parent, span.links, span.events) for span in spans] == [
        (APPEND, "INTERNAL", leader, published.id, [(context.trace, published.id)], stages),
        ("proto.API/Publish", "SERVER", followers[0], context.id, [], []),
        (PUBLISH, "SERVER", leader, context.id, [], []),
        *((REPLICATE, "INTERNAL", follower, append.id, [], ["appended"]) for follower in followers),
    ]
    epoch = cluster.a.shown("partitions", "explain", "weather", "0")["leader_epoch"]
    batch = {OFFSET: 1, "messaging.batch.message_count": 1, "liftbridge.leader.epoch": epoch}
    assert append.attributes == of_weather("append", batch)
    assert rpc.attributes == of_call("proto.API/Publish")
    assert published.attributes == of_weather("publish", {OFFSET: 1})
    assert [copy.attributes for copy in copies] == [of_weather("replicate", {})] * 2
    assert rpc.raw.trace_state == published.raw.trace_state == "shop=7"
    version = run(cluster.a.programs / "liftbridged", "--version").split()[1].decode()
    for span in spans:
        assert span.resource == {
            "service.name": "liftbridge",
            "service.version": version,
            "service.instance.id": span.server,
        }
        assert span.schema == "https://opentelemetry.io/schemas/1.45.0"
        assert rpc.raw.start_time_unix_nano <= span.raw.start_time_unix_nano <= span.raw.end_time_unix_nano
        assert not span.raw.HasField("status")


def test_every_listener_continues_a_sampled_trace_and_consumers_get_its_context(traced, receiver):
    server = traced(receiver.settings)
    contexts = {way: Context() for way in WAYS}

    for way, (send, _) in WAYS.items():
        send(server, contexts[way].headers)

    for offset, (way, (_, rpc)) in enumerate(WAYS.items()):
        context, expected = contexts[way], [APPEND, rpc, PUBLISH] if rpc else [APPEND, PUBLISH]
        append, *others = spans = receiver.of(context.trace, len(expected))
        assert names(spans) == expected, way
        assert {span.parent for span in others} == {context.id} and append.parent == others[-1].id, way
        assert others[-1].attributes == of_weather("publish", {OFFSET: offset}), way
    stored = [message["headers"]["traceparent"] for message in server.messages()]
    assert stored == [context.text for context in contexts.values()]
    wait_until(lambda: counted(server, "sent") == len(receiver.spans), "the count of sent spans")


def test_an_unsampled_or_malformed_context_gives_no_span_and_refuses_no_message(traced, receiver):
    server = traced(receiver.settings)
    good = Context()
    texts = [Context("00").text, "rain", good.text[:-1], good.text.replace(good.trace, "0" * 32), f"ff{good.text[2:]}"]

    for send, _ in WAYS.values():
        for headers in [{}, *({"traceparent": text} for text in texts)]:
            send(server, headers)

    assert spans_so_far(server, receiver) == []
    assert len(server.messages()) == len(WAYS) * (len(texts) + 1) + 1


def test_the_header_of_a_message_counts_in_any_case_and_is_never_replaced(traced, receiver):
    server = traced(receiver.settings)
    of_message, of_request, of_nats = Context(), Context(), Context()

    publish(server, of_message.headers, metadata=of_request.headers)
    publish_by_nats(server.nats, {"Traceparent": of_nats.text})

    assert names(receiver.of(of_message.trace, 2)) == names(receiver.of(of_nats.trace, 2)) == [APPEND, PUBLISH]
    assert names(receiver.of(of_request.trace, 1)) == ["proto.API/Publish"]
    first, second = (message["headers"] for message in server.messages())
    assert (first["traceparent"], second["Traceparent"]) == (of_message.text, of_nats.text)


def test_without_store_context_a_message_stays_as_it_was_sent(traced, receiver):
    server = traced(receiver.settings | {"tracing.store.context": "false"})
    context = Context()

    publish(server, metadata=context.headers)

    assert names(spans_so_far(server, receiver)) == ["proto.API/Publish"]
    assert "traceparent" not in server.messages()[0]["headers"]


def test_a_batch_links_to_its_first_128_sampled_messages(traced, receiver):
    server = traced(receiver.settings)
    contexts = [Context() for _ in range(130)]
    rows = [{"value": "untraced"}, *({"value": "rain", "headers": context.headers} for context in contexts)]

    server.publish(json.dumps(rows), "application/json", **AS_MESSAGES)

    spans = spans_so_far(server, receiver)
    published = sorted((span for span in spans if span.name == PUBLISH), key=lambda span: span.attributes[OFFSET])
    assert [span.attributes[OFFSET] for span in published] == list(range(1, 131))
    assert [span.trace for span in published] == [context.trace for context in contexts]
    # The server decides how many batches the rows become.
    for append in (span for span in spans if span.name == APPEND):
        start = append.attributes[OFFSET]
        offsets = range(start, start + append.attributes["messaging.batch.message_count"])
        members = [(span.trace, span.id) for span in published if span.attributes[OFFSET] in offsets]
        assert (append.trace, append.parent) == members[0]
        assert (append.links, append.raw.dropped_links_count) == (members[:128], len(members[128:]))
    assert sum(len(span.links) + span.raw.dropped_links_count for span in spans) == len(contexts)


def test_failures_duplicates_and_subscriptions_are_told_apart(traced, receiver):
    server = traced(receiver.settings)
    server.admin("streams", "create", "ledger", "--optimistic-concurrency-control", "true")
    missing, refused, repeated, reading = (Context() for _ in range(4))

    with pytest.raises(grpc.RpcError):
        publish(server, metadata=missing.headers, stream="nowhere")
    with pytest.raises(grpc.RpcError):
        publish(server, refused.headers, stream="ledger", expectedOffset=7)
    for headers in ({}, repeated.headers):
        publish(server, headers | {"Liftbridge-Message-Id": "order-7"})
    call(server, "Subscribe", reading.headers, stream="weather")

    [span] = receiver.of(missing.trace, 1)
    assert span.attributes == of_call("proto.API/Publish", "NOT_FOUND") | {"error.type": "NOT_FOUND"}
    assert span.raw.status.code == span.raw.status.STATUS_CODE_ERROR
    [span] = receiver.of(refused.trace, 1)
    assert (span.name, span.attributes["error.type"]) == ("publish ledger", "refused")
    assert span.raw.status.code == span.raw.status.STATUS_CODE_ERROR
    [span] = receiver.of(repeated.trace, 1)
    assert span.attributes == of_weather("publish", {OFFSET: 0, "liftbridge.duplicate": "id"})
    [span] = receiver.of(reading.trace, 1)
    assert (span.kind, span.parent, span.attributes) == ("SERVER", reading.id, of_call("proto.API/Subscribe"))


def test_a_ratio_of_1_traces_all_but_unsampled_messages_and_internal_streams(traced, receiver):
    server = traced(receiver.settings | {"tracing.ratio": 1})

    publish(server)
    publish(server, Context("00").headers)
    publish(server, metadata=Context("00").headers)
    publish_by_http(server, Context("00").headers)
    server.admin("cursors", "set", "place", "weather", "0")

    append, published = sorted(spans_so_far(server, receiver), key=lambda span: span.name)
    assert (published.name, published.parent, published.attributes[OFFSET]) == (PUBLISH, "", 0)
    assert (append.name, append.trace, append.parent) == (APPEND, published.trace, published.id)


def test_a_ratio_traces_that_share_of_the_messages(traced, receiver):
    server = traced(receiver.settings | {"tracing.ratio": 0.2})

    server.publish(json.dumps([{}] * 1000), "application/json")

    # The standard deviation is 12.6. The bounds are more than six times as far away.
    assert 120 < names(spans_so_far(server, receiver)).count(PUBLISH) < 280


def test_spans_beyond_the_limit_of_a_second_are_dropped_and_counted(traced, receiver):
    server = traced(receiver.settings | {"tracing.spans.per.second": 5})
    began = time.monotonic()

    server.publish(json.dumps([{"value": "", "headers": Context().headers}] * 500), "application/json", **AS_MESSAGES)

    seconds, dropped = int(time.monotonic() - began) + 2, counted(server, "dropped")
    wait_until(lambda: counted(server, "sent") + dropped >= 500, "each span in one of the counts")
    wait_until(lambda: len(receiver.spans) >= 5, "the spans of the first second")
    assert len(receiver.spans) <= 5 * seconds
    assert len(server.messages()) == 500


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_opentelemetrys_variables_reach_a_collector_with_tls(traced, new_receiver, tmp_path, protocol):
    tls = write_certificate(tmp_path, "collector", days=1)
    receiver, context = new_receiver(protocol, tls), Context()
    server = traced(
        {},
        SSL_CERT_FILE=str(tls[0]),
        OTEL_EXPORTER_OTLP_ENDPOINT=receiver.endpoint,
        OTEL_EXPORTER_OTLP_PROTOCOL={"grpc": "grpc", "http": "http/protobuf"}[protocol],
        OTEL_EXPORTER_OTLP_HEADERS="authorization=Bearer%20of-the-test",
        OTEL_SERVICE_NAME="queue",
        OTEL_RESOURCE_ATTRIBUTES="region=east",
    )

    publish(server, context.headers)

    append, published = receiver.of(context.trace, 2)
    assert (published.parent, append.parent) == (context.id, published.id)
    assert (published.resource["service.name"], published.resource["region"]) == ("queue", "east")
    assert receiver.headers["authorization"] == "Bearer of-the-test"
    assert "of-the-test" not in server.logged()


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_refused_spans_are_counted_and_later_ones_arrive(traced, new_receiver, protocol):
    receiver = new_receiver(protocol)
    server = traced(receiver.settings)
    receiver.is_refusing = True

    publish(server, Context().headers)

    wait_until(lambda: counted(server, "failed") == 2, "the count of failed spans")
    receiver.is_refusing = False
    assert spans_so_far(server, receiver) == []
    wait_until(lambda: "the collector takes spans again" in server.logged(), "the line in the log")
    assert server.logged().count("spans are lost") == 1


def test_publishes_do_not_wait_for_a_collector_that_hangs_or_is_gone(traced):
    with reserve_port() as holder:
        server = traced({"tracing.endpoint": f"http://127.0.0.1:{holder.getsockname()[1]}"})
        with socket.create_server(holder.getsockname()) as collector:
            collector.settimeout(DEADLINE)
            publish(server, Context().headers)

            with collector.accept()[0]:
                offsets = [publish(server, Context().headers) for _ in range(3)]

                # The first export still waits for its answer, so no publish has waited for it.
                assert (offsets, counted(server, "failed")) == ([1, 2, 3], 0)

        wait_until(lambda: counted(server, "failed") == 8, "the count of failed spans")
    assert counted(server, "sent") == 0


def test_a_reload_turns_tracing_on_and_a_stop_sends_the_last_spans(traced, receiver, tmp_path):
    file = tmp_path / "liftbridge.yaml"
    file.write_text("{}")
    server = traced({}, "--config", file)
    before, after = Context(), Context()
    publish(server, metadata=before.headers)
    assert "traceparent" not in server.messages()[0]["headers"]

    file.write_text(json.dumps(receiver.settings))
    server.process.send_signal(signal.SIGHUP)
    wait_until(lambda: "settings read again" in server.logged(), "the reload")
    publish(server, after.headers)
    server.stop()

    assert [span.trace for span in receiver.spans] == [after.trace] * 2


@pytest.fixture
def real_tools(full):
    if not full:
        pytest.skip("needs --full")


def test_kafkas_clients_continue_a_trace(real_tools, new_server, receiver):
    server = new_server(settings=receiver.settings)
    address = server.reserve_address()
    server.configure({"kafka.listen": address})
    server.start()
    server.create("weather")
    kcat = ["kcat", "-b", address, "-t", "weather"]
    contexts = {codec: Context() for codec in ("none", "zstd")}
    unsampled = Context("00")

    for codec, context in [*contexts.items(), ("none", unsampled)]:
        run(*kcat, "-P", "-z", codec, "-H", f"traceparent={context.text}", input=b"rain " * 100)

    for offset, context in enumerate(contexts.values()):
        append, published = receiver.of(context.trace, 2)
        assert (published.parent, append.parent) == (context.id, published.id)
        assert published.attributes == of_weather("publish", {OFFSET: offset})
    assert len(spans_so_far(server, receiver)) == 4
    headers = run(*kcat, "-C", "-c", "3", "-o", "beginning", "-f", "%h\n").decode().split()
    assert headers == [f"traceparent={context.text}" for context in [*contexts.values(), unsampled]]


def otlp_receivers(by_grpc, by_http):
    return {"otlp": {"protocols": {"grpc": {"endpoint": by_grpc}, "http": {"endpoint": by_http}}}}


def collector_file(path, receivers, exporters, extensions=None):
    """Writes the configuration of a collector with one pipeline. JSON is also YAML."""
    pipelines = {"traces": {"receivers": list(receivers), "exporters": list(exporters)}}
    # Without metrics of its own, the collector opens no further port.
    telemetry = {"metrics": {"level": "none"}}
    service = {"extensions": list(extensions or {}), "pipelines": pipelines, "telemetry": telemetry}
    parts = {"receivers": receivers, "exporters": exporters, "extensions": extensions or {}, "service": service}
    path.write_text(json.dumps(parts))
    return path


def listens(address):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", int(address.split(":")[1]))) == 0


def check_clients_with(cluster, by_grpc, by_http, spans_of):
    """Publishes with each client. `spans_of` gives the id, the name and the parent of each span that a tool shows."""
    nats = cluster.a.reserve_address()
    cluster.a.configure({"clustering.raft.bootstrap.seed": "true"})
    for server in cluster:
        protocol, address = ("http", by_http) if server is cluster.b else ("grpc", by_grpc)
        server.configure({"tracing.endpoint": f"http://{address}", "tracing.protocol": protocol})
        server.configure({"nats.servers": f"nats://{nats}"})
    go = ["go", "run", tools.HERE / "publish" / "main.go", cluster.a.grpc]
    clients = {
        "gRPC": lambda context: publish(cluster.a, context.headers),
        "NATS": lambda context: wait_until(lambda: publish_by_nats(nats, context.headers), "a subscriber"),
        "Go": lambda context: run(*go, context.text, cwd=tools.ROOT / "conformance" / "go", timeout=None),
    }
    with running("nats-server", "-a", "127.0.0.1", "-p", nats.split(":")[1], until=lambda: listens(nats)):
        replicated_weather(cluster.start())
        for client, send in clients.items():
            unsampled, sampled = Context("00"), Context()
            send(unsampled)
            send(sampled)

            wait_until(lambda: len(spans_of(sampled.trace)) >= 4, f"the spans of {client}")
            spans = spans_of(sampled.trace)
            name_of = {id: name for id, name, _ in spans} | {sampled.id: "application"}
            edges = sorted((name, name_of[parent]) for _, name, parent in spans)
            assert edges == [(APPEND, PUBLISH), (PUBLISH, "application"), *[(REPLICATE, APPEND)] * 2], client
            assert spans_of(unsampled.trace) == [], client
        assert [counted(server, "failed") for server in cluster] == [0, 0, 0]


def test_jaeger_shows_the_traces_of_unchanged_clients(real_tools, new_cluster, tmp_path):
    cluster = new_cluster(PATIENT)
    by_grpc, by_http, query, query_grpc = (cluster.a.reserve_address() for _ in range(4))
    extensions = {
        "jaeger_storage": {"backends": {"kept": {"memory": {"max_traces": 100}}}},
        "jaeger_query": {"storage": {"traces": "kept"}, "http": {"endpoint": query}, "grpc": {"endpoint": query_grpc}},
    }
    exporters = {"jaeger_storage_exporter": {"trace_storage": "kept"}}
    file = collector_file(tmp_path / "jaeger.yaml", otlp_receivers(by_grpc, by_http), exporters, extensions)

    def spans_of(trace):
        answer = fetch(f"http://{query}/api/traces/{trace}")
        spans = answer.json()["data"][0]["spans"] if answer else []
        return [(span["spanID"], span["operationName"], span["references"][0]["spanID"]) for span in spans]

    with running(tools.jaeger(), "--config", file, until=lambda: all(map(listens, [by_grpc, by_http, query]))):
        check_clients_with(cluster, by_grpc, by_http, spans_of)


def test_zipkin_shows_them_through_the_collector(real_tools, new_cluster, tmp_path):
    cluster = new_cluster(PATIENT)
    by_grpc, by_http, zipkin = (cluster.a.reserve_address() for _ in range(3))
    exporters = {"zipkin": {"endpoint": f"http://{zipkin}/api/v2/spans"}}
    file = collector_file(tmp_path / "collector.yaml", otlp_receivers(by_grpc, by_http), exporters)
    port = [f"--armeria.ports[0].{it}" for it in ("ip=127.0.0.1", f"port={zipkin.split(':')[1]}", "protocols[0]=http")]

    def spans_of(trace):
        answer = fetch(f"http://{zipkin}/api/v2/trace/{trace}")
        return [(span["id"], span["name"], span["parentId"]) for span in (answer.json() if answer else [])]

    with (
        running("java", "-jar", tools.zipkin(), *port, until=lambda: fetch(f"http://{zipkin}/health")),
        running(tools.collector(), "--config", file, until=lambda: listens(by_grpc) and listens(by_http)),
    ):
        check_clients_with(cluster, by_grpc, by_http, spans_of)
