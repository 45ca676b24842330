"""Sends the same request to nats-server and to our server, and compares the answers."""

import json
import time
from collections.abc import Callable, Iterator
from typing import Any

from bare_client import BareClient, Body, Headers, Message

# Both servers update a consumer a moment after its stream has changed. Only a failing test waits so long.
SETTLING_SECONDS = 30.0
TIMES = {"created", "ts", "time", "first_ts", "last_ts", "last_active", "pause_remaining"}
MISSING = "(missing)"


def comparable(value: Any) -> Any:
    """An answer without its times, its descriptions of errors, and what a server says about itself."""
    match value:
        case list():
            return [comparable(item) for item in value]
        case {"error": error}:
            # nats-server adds the empty fields of a success, which no client reads.
            return {"type": value.get("type"), "error": (error["code"], error.get("err_code"))}
        case dict():
            fields = {name: comparable(item) for name, item in value.items() if name not in TIMES | {"cluster"}}
            if own := {
                name: text for name, text in (fields.pop("metadata", None) or {}).items() if name[:6] != "_nats."
            }:
                fields["metadata"] = own
            return fields
    return value


def shown(message: Message) -> dict[str, Any]:
    """All of a message that does not depend on the time or the inbox."""
    # Clients read the words of these two statuses.
    status = message.status if message.status[:3] in {"404", "409"} else message.status[:3]
    headers = [[name, "a time" if name == "Nats-Time-Stamp" else value] for name, value in message.headers]
    # Differs: "no responders" has no `Nats-Subject`.
    if status == "503":
        headers = [header for header in headers if header[0] != "Nats-Subject"]
    result: dict[str, Any] = {"status": status, "headers": headers}
    if message.reply:
        result |= {"subject": message.subject, "consumer": message.reply.split(".")[:4]}
        result["numbers"] = comparable(message.numbers())
    is_answer = message.payload.startswith(b"{") and not message.reply
    return result | {"payload": comparable(message.json()) if is_answer else message.payload.decode("latin-1")}


def differences(theirs: Any, ours: Any, path: str = "") -> Iterator[str]:
    if isinstance(theirs, dict) and isinstance(ours, dict):
        for name in sorted(theirs.keys() | ours.keys()):
            yield from differences(theirs.get(name, MISSING), ours.get(name, MISSING), f"{path}.{name}")
    elif isinstance(theirs, list) and isinstance(ours, list) and len(theirs) == len(ours):
        for position, (one, other) in enumerate(zip(theirs, ours, strict=True)):
            yield from differences(one, other, f"{path}[{position}]")
    elif theirs != ours:
        yield f"{path}: nats-server has {theirs!r:.400}, and we have {ours!r:.400}"


class Pair:
    """A client at each server. The methods return the answer of nats-server."""

    def __init__(self, theirs: BareClient, ours: BareClient) -> None:
        self.theirs, self.ours = theirs, ours
        self.history: list[str] = []
        # Removes the known differences from the answer to a call.
        self.leave_out: Callable[[Any], None] = lambda _: None

    def __iter__(self) -> Iterator[BareClient]:
        return iter((self.theirs, self.ours))

    def compare(self, what: str, theirs: Any, ours: Any) -> None:
        self.history.append(what)
        if found := list(differences(theirs, ours)):
            raise AssertionError("\n".join([*found, "after these calls:", *self.history]))

    def request(self, subject: str, body: Body = b"", headers: Headers = ()) -> Any:
        theirs, ours = (shown(client.request(subject, body, headers)) for client in self)
        for answer in (theirs, ours):
            self.leave_out(answer["payload"])
        self.compare(describe(subject, body, headers), theirs, ours)
        return theirs["payload"]

    def call(self, call: str, body: Body = b"") -> Any:
        return self.request(f"$JS.API.{call}", body)

    def settled(self, call: str, body: Body = b"") -> Any:
        """Repeats a call that changes nothing, until the answers agree."""
        deadline = time.monotonic() + SETTLING_SECONDS
        while True:
            theirs, ours = (comparable(client.try_call(call, body)) for client in self)
            for answer in (theirs, ours):
                self.leave_out(answer)
            if not any(differences(theirs, ours)) or time.monotonic() > deadline:
                self.compare(describe(call, body), theirs, ours)
                return theirs
            time.sleep(0.02)


def describe(subject: str, body: Body = b"", headers: Headers = ()) -> str:
    return f"{subject} {json.dumps(body) if isinstance(body, dict) else f'{body!r:.60}'} {list(headers) or ''}"
