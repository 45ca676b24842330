"""Clients that know nothing of tracing, so a test decides about every header."""

import json
import socket
import sys
from pathlib import Path

import grpc

from server import DEADLINE, wait_until

# grpcio looks for `api.proto` in the module path.
sys.path.append(str(Path(__file__).parents[3] / "proto"))
api, services = grpc.protos_and_services("api.proto")
transactions, transaction_services = grpc.protos_and_services("liftbridge/v1/transactions.proto")


def connect(server):
    return grpc.insecure_channel(server.grpc, [("grpc.enable_http_proxy", 0)])


def call(server, name, metadata=None, **fields):
    """Makes one gRPC call. Of a subscription, it returns the first answer."""
    with connect(server) as channel:
        request = getattr(api, f"{name.removesuffix('Async')}Request")(**fields)
        method = getattr(services.APIStub(channel), name)
        request = iter([request]) if name == "PublishAsync" else request
        answer = method(request, metadata=list((metadata or {}).items()), timeout=DEADLINE)
        return next(answer) if name in ("PublishAsync", "Subscribe") else answer


def publish(server, headers=None, metadata=None, rpc="Publish", **fields):
    """Publishes one message under `ALL`, by default to the stream `weather`. Returns its offset."""
    headers = {name: value.encode() for name, value in (headers or {}).items()}
    fields = {"subject" if rpc == "PublishToSubject" else "stream": "weather", "value": b"rain"} | fields
    answer = call(server, rpc, metadata, headers=headers, ackPolicy=api.ALL, **fields)
    assert answer.HasField("ack"), answer
    return answer.ack.offset


def call_coordinator(channel, method, /, **fields):
    """Makes a call about transactions, and repeats it after `UNAVAILABLE`."""
    request = getattr(transactions, f"{method}Request")(**fields)

    def attempt():
        try:
            return getattr(transaction_services.TransactionsStub(channel), method)(request, timeout=DEADLINE)
        except grpc.RpcError as error:
            assert error.code() == grpc.StatusCode.UNAVAILABLE, error

    return wait_until(attempt, "a coordinator")


class Transactional:
    """A producer that writes transactions to the first partition of the stream `weather`."""

    def __init__(self, leader, name, timeout_ms=600_000):
        self.leader, self.name, self.count = leader, name, 0
        self.producer = self._call("OpenTransactional", timeout_ms=timeout_ms)

    def write(self, value="rain", key=""):
        stamp = {"id": self.producer.id, "epoch": self.producer.epoch, "sequence": self.count, "transactional": True}
        publish(self.leader, value=value.encode(), key=key.encode(), producer=stamp)
        self.count += 1

    def end(self, *, commit):
        """Returns when the marker is committed."""
        last = {"stream": "weather", "sequence": self.count - 1}
        fields = {"producer": self.producer, "commit": commit, "last_messages": [last]}
        ended = wait_until(lambda: (answer := self._call("EndTransaction", **fields)).visible and answer, "the marker")
        assert ended.committed == commit, ended
        self.producer, self.count = ended.next, 0

    def _call(self, method, **fields):
        with connect(self.leader) as channel:
            return call_coordinator(channel, method, name=self.name, **fields)


def publish_by_nats(address, headers):
    """Publishes one message on the subject `weather`. Returns the acknowledgement, or None without a subscriber."""
    lines = ["NATS/1.0", "Liftbridge-Ack: all", *(f"{name}: {value}" for name, value in headers.items()), "", ""]
    head = "\r\n".join(lines).encode()
    with socket.create_connection(address.split(":"), DEADLINE) as connection, connection.makefile("rb") as answers:
        connection.sendall(b'CONNECT {"verbose":false,"headers":true,"no_responders":true}\r\nSUB ack 1\r\n')
        connection.sendall(b"HPUB weather ack %d %d\r\n%srain\r\n" % (len(head), len(head) + 4, head))
        words = next(line for line in answers if line.startswith((b"MSG ", b"HMSG "))).split()
        body = answers.read(int(words[-1]))[int(words[-2]) if words[0] == b"HMSG" else 0 :]
        return json.loads(body) if body else None
