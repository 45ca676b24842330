"""A NATS client that hides nothing: tests see each status, header and reply subject."""

import json
import socket
from collections import defaultdict, deque
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from server import DEADLINE

Body = bytes | str | dict[str, Any]
Headers = Iterable[tuple[str, str]]


@dataclass(frozen=True)
class Message:
    subject: str
    reply: str
    # The first line of the header block without `NATS/1.0`, such as `404 No Messages`.
    status: str
    headers: list[tuple[str, str]]
    payload: bytes

    def json(self) -> Any:
        return json.loads(self.payload)

    def numbers(self) -> dict[str, int]:
        """What the reply subject of a delivery says about it."""
        names = ["deliveries", "stream_seq", "consumer_seq", "time", "pending"]
        return dict(zip(names, map(int, self.reply.split(".")[4:]), strict=True))


class BareClient:
    def __init__(self, address: str, **fields: object) -> None:
        host, port = address.split(":")
        self.socket = socket.create_connection((host, int(port)), DEADLINE)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.file = self.socket.makefile("rb")
        self.info = json.loads(self.file.readline().removeprefix(b"INFO"))
        self.received: defaultdict[str, deque[Message]] = defaultdict(deque)
        self.errors: list[str] = []
        self.subscription_count = 0
        self.send(f"CONNECT {json.dumps({'headers': True, 'no_responders': True, 'verbose': False} | fields)}")
        self.flush()

    def close(self) -> None:
        self.file.close()
        self.socket.close()

    def send(self, line: str, body: bytes | None = None) -> None:
        self.socket.sendall(line.encode() + b"\r\n" + (b"" if body is None else body + b"\r\n"))

    def subscribe(self, subject: str, group: str = "") -> str:
        """Returns the id of the subscription."""
        self.subscription_count += 1
        self.send(f"SUB {subject} {group} {self.subscription_count}")
        return str(self.subscription_count)

    def unsubscribe(self, subscription: str) -> None:
        self.send(f"UNSUB {subscription}")

    def publish(self, subject: str, body: Body = b"", headers: Headers = (), reply: str = "") -> None:
        text = json.dumps(body) if isinstance(body, dict) else body
        payload = text.encode() if isinstance(text, str) else text
        if lines := "".join(f"{name}: {value}\r\n" for name, value in headers):
            block = f"NATS/1.0\r\n{lines}\r\n".encode()
            self.send(f"HPUB {subject} {reply} {len(block)} {len(block) + len(payload)}", block + payload)
        else:
            self.send(f"PUB {subject} {reply} {len(payload)}", payload)

    def ask(self, subject: str, body: Body = b"", headers: Headers = ()) -> str:
        """Publishes with a new inbox, and returns the id of the subscription to that."""
        inbox = f"_INBOX.{self.socket.getsockname()[1]}.{self.subscription_count}"
        subscription = self.subscribe(inbox)
        self.publish(subject, body, headers, inbox)
        return subscription

    def request(self, subject: str, body: Body = b"", headers: Headers = ()) -> Message:
        subscription = self.ask(subject, body, headers)
        answer = self.next(subscription)
        self.unsubscribe(subscription)
        return answer

    def try_call(self, call: str, body: Body = b"") -> Any:
        """The answer to a call such as `STREAM.INFO.ORDERS`. It may be an error."""
        return self.request(f"$JS.API.{call}", body).json()

    def call(self, call: str, body: Body = b"") -> Any:
        answer = self.try_call(call, body)
        assert "error" not in answer, answer
        return answer

    def next(self, subscription: str) -> Message:
        while not self.received[subscription]:
            self._read()
        return self.received[subscription].popleft()

    def flush(self) -> None:
        """Returns when the server has read all that was sent."""
        self.send("PING")
        while self._read() != "PONG":
            pass

    def _read(self) -> str:
        line = self.file.readline().decode()
        assert line, f"the server has closed the connection: {self.errors}"
        operation, *words = line.split()
        if operation == "PING":
            self.send("PONG")
        elif operation == "-ERR":
            self.errors.append(line.strip())
        elif operation in {"MSG", "HMSG"}:
            body = self.file.read(int(words.pop()) + 2)[:-2]
            header_bytes = int(words.pop()) if operation == "HMSG" else 0
            first, *lines = body[:header_bytes].decode().split("\r\n")
            headers = [(name, value.removeprefix(" ")) for name, _, value in (it.partition(":") for it in lines if it)]
            status = first.removeprefix("NATS/1.0").strip()
            self.received[words[1]].append(Message(words[0], "".join(words[2:]), status, headers, body[header_bytes:]))
        return operation
