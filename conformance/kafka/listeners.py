"""The ways to publish to the stream `orders`. Each sends values in order, and returns a refusal or None for each."""

import asyncio
import base64
import json
from pathlib import Path

import nats
from brokers import java
from clients import config, values
from confluent_kafka import KafkaError, Producer
from registries import ORDER, curl, framed
from server import DEADLINE, run
from websockets.sync.client import connect

WITH_NATS = {"nats.embedded": "true", "nats.listen": "127.0.0.1:0"}
# `ORDER` in each type, without the id.
GOOD = {
    "AVRO": b"\x0e\x0eZ\xc3\xbcrich\x088001",
    "PROTOBUF": b"\0\x08\x07\x12\x0f\x0a\x07Z\xc3\xbcrich\x12\x048001",
    "JSON": json.dumps(ORDER).encode(),
}
# `address.zip` is not UTF-8, or is a number.
WRONG = {kind: value.replace(b'"8001"', b"8001") for kind, value in GOOD.items() if kind == "JSON"}
WRONG |= {kind: value.replace(b"8001", b"80\xff1") for kind, value in GOOD.items() if kind != "JSON"}


def by_librdkafka(server, sent):
    """librdkafka shows only the code. The field is named for Java's producer."""
    producer, errors = Producer(config(server, enable_idempotence=True, compression_type="zstd", linger_ms=0)), []
    for value in sent:
        # Without the header, the batch would be too small to be compressed.
        producer.produce("orders", value, headers={"pad": "x" * 500}, on_delivery=lambda it, _: errors.append(it))
        assert producer.flush(DEADLINE) == 0
    assert {it.code() for it in errors if it} <= {KafkaError.INVALID_RECORD}, errors
    return [it and it.str() for it in errors]


def by_java(server, sent):
    source = Path(__file__).parent / "java/Refusals.java"
    return [json.loads(line) for line in run(*java(source, server.address, *(it.hex() for it in sent))).splitlines()]


def nats_url(server):
    """The NATS server that the server is attached to, or its own endpoint."""
    own = server.logged().split(" nats=")[-1].split()[0]
    return server.settings.get("LIFTBRIDGE_NATS_SERVERS", f"nats://{own}")


def by_nats(server, sent):
    async def requests():
        async with await nats.connect(nats_url(server)) as client:
            return [await client.request("orders", it, DEADLINE, headers={"Liftbridge-Ack": "all"}) for it in sent]

    return [json.loads(it.data).get("error") for it in asyncio.run(requests())]


def by_curl(server, sent):
    answers = [curl(f"{server.url}/v1/streams/orders/publish/raw", it) for it in sent]
    assert {(status, it.get("code")) for status, it in answers} <= {(200, None), (400, "bad_row")}, answers
    return [it.get("error") for _, it in answers]


def by_websocket(server, sent):
    refusals = {}
    with connect(f"ws://{server.http}/v1/streams/orders/messages?credit=0", proxy=None) as socket:
        for number, value in enumerate(sent):
            socket.send(json.dumps({"publish": {"id": number, "value_base64": base64.b64encode(value).decode()}}))
        while len(refusals) < len(sent):
            frame = json.loads(socket.recv(DEADLINE))
            if answer := frame.get("ack") or frame.get("error"):
                assert "ack" in frame or (answer["code"], answer["stored"]) == ("bad_row", "no"), frame
                refusals[answer["id"]] = answer.get("message")
    return [refusals[number] for number in range(len(sent))]


LISTENERS = [by_librdkafka, by_nats, by_curl, by_websocket]


def assert_checked(server, listeners, kind, schema_id):
    good, wrong = framed(schema_id, GOOD[kind]), framed(schema_id, WRONG[kind])
    before = values(server, "orders")
    for listener in listeners:
        first, refusal, last = listener(server, [good, wrong, good])
        assert (first, last) == (None, None) and refusal, listener.__name__
        if listener is not by_librdkafka:
            assert "orders-value version 1" in refusal and "`address.zip`" in refusal, listener.__name__
    assert values(server, "orders") == before + [good] * 2 * len(listeners)
