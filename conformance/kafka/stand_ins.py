"""Small HTTP servers that stand in for other makers' schema registries."""

import json
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from typing import Any
from urllib.parse import parse_qsl, unquote, urlsplit
from uuid import UUID

Json = dict[str, Any]
Reply = tuple[int, Any]


@dataclass
class Request:
    method: str
    path: list[str]
    query: dict[str, str]
    content: Any


def serve(cleanup: ExitStack, answer: Callable[[Request], Reply]) -> str:
    """Returns the address."""

    class Handler(BaseHTTPRequestHandler):
        def reply(self) -> None:
            url, content = urlsplit(self.path), self.rfile.read(int(self.headers.get("Content-Length", 0)))
            path, query = [unquote(it) for it in url.path.split("/")[1:]], dict(parse_qsl(url.query))
            status, found = answer(Request(self.command, path, query, json.loads(content or "null")))
            self.send_response(status)
            self.end_headers()
            self.wfile.write(json.dumps(found).encode())

        do_GET = do_POST = do_PUT = do_DELETE = reply

    listener = cleanup.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Handler))
    Thread(target=listener.serve_forever, kwargs={"poll_interval": 0.02}).start()
    cleanup.callback(listener.shutdown)
    return f"http://127.0.0.1:{listener.server_port}"


def error(code: int, message: str = "Not found") -> Reply:
    return int(str(code)[:3]), {"error_code": code, "message": message}


def context_of(subject: str) -> str:
    """Such as `:.prod:`, or nothing for the default context."""
    return subject[: subject.index(":", 1) + 1].removeprefix(":.:") if subject.startswith(":.") else ""


@dataclass
class StandIn:
    """Answers as Confluent's registry does, but checks no schema. The global settings have the empty subject."""

    versions: list[Json] = field(default_factory=list)
    configs: dict[str, Json] = field(default_factory=dict)
    modes: dict[str, str] = field(default_factory=dict)

    def add(self, subject: str, schema_id: int, schema: Any, **more: Any) -> None:
        at = {"subject": subject, "version": len(self.versions_of(subject)) + 1}
        self.versions.append(at | {"id": schema_id, "schema": json.dumps(schema)} | more)

    def versions_of(self, subject: str) -> list[Json]:
        return [it for it in self.versions if it["subject"] == subject]

    def __call__(self, request: Request) -> Reply:
        path, context = request.path, ""
        if path[0] == "contexts" and path[2:]:
            path, context = path[2:], f":{path[1]}:"

        def qualified(subject: str) -> str:
            return subject if context_of(subject) else context + subject

        match request.method, *path:
            case "GET", "subjects":
                return 200, sorted({it["subject"] for it in self.versions if it["subject"].startswith(context)})
            case "GET", "subjects", subject, "versions", *version:
                return self.by_subject(qualified(subject), *version)
            case "POST", "subjects", subject, "versions":
                return self.register(qualified(subject), request.content)
            case "GET", "schemas", "ids", schema_id, *more:
                return self.by_id(int(schema_id), qualified(request.query.get("subject", "")), more == ["versions"])
            case "GET", "schemas", "guids", guid:
                return next(((200, it) for it in self.versions if it.get("guid") == guid), error(40403))
            case _, "config", *names:
                return self.config(qualified("".join(names)), request)
            case _, "mode", *names:
                return self.mode(qualified("".join(names)), request)
        return error(404)

    def by_subject(self, subject: str, version: str | None = None) -> Reply:
        versions = {it["version"]: it for it in self.versions_of(subject)}
        if not versions:
            return error(40401)
        if version is None:
            return 200, list(versions)
        found = versions.get(max(versions) if version == "latest" else int(version))
        return (200, found) if found else error(40402)

    def by_id(self, schema_id: int, subject: str, lists_versions: bool) -> Reply:
        context = context_of(subject)
        found = [it for it in self.versions if (it["id"], context_of(it["subject"])) == (schema_id, context)]
        if not found:
            return error(40403)
        if lists_versions:
            return 200, [{"subject": it["subject"], "version": it["version"]} for it in found]
        return 200, {name: value for name, value in found[0].items() if name != "id"}

    def register(self, subject: str, content: Json) -> Reply:
        if self.modes.get(subject) != "IMPORT":
            return error(42205, "The subject is not in import mode")
        self.versions.append(content | {"subject": subject})
        return 200, content

    def config(self, subject: str, request: Request) -> Reply:
        if request.method == "PUT":
            names = {"compatibility": "compatibilityLevel"}
            self.configs[subject] = {names.get(name, name): value for name, value in request.content.items()}
            return 200, request.content
        if subject and subject not in self.configs and "defaultToGlobal" not in request.query:
            return error(40408)
        return 200, {"compatibilityLevel": "BACKWARD"} | self.configs.get(subject, {})

    def mode(self, subject: str, request: Request) -> Reply:
        if request.method == "PUT":
            self.modes[subject] = request.content["mode"]
        if subject and subject not in self.modes and "defaultToGlobal" not in request.query:
            return error(40401 if request.method == "DELETE" else 40409)
        return 200, {"mode": (self.modes.pop if request.method == "DELETE" else self.modes.get)(subject, "READWRITE")}


class WithOwnGuids(StandIn):
    """Confluent computes each guid, whichever one the request has."""

    def register(self, subject: str, content: Json) -> Reply:
        return super().register(subject, content | {"guid": str(UUID(int=content["id"]))})


class WithoutGuids(StandIn):
    """Redpanda's parser refuses a member that it does not know, and does not name it."""

    def register(self, subject: str, content: Json) -> Reply:
        return error(422, "parse error at offset 7") if "guid" in content else super().register(subject, content)


@dataclass
class WithFixedMode(StandIn):
    """Karapace only tells its mode, and gives each schema an id of its own choice."""

    refusal: int = 405

    def mode(self, subject: str, request: Request) -> Reply:
        return (200, {"mode": "READWRITE"}) if request.method == "GET" else (self.refusal, {"detail": "No such call"})

    def register(self, subject: str, content: Json) -> Reply:
        self.add(subject, 100 + len(self.versions), json.loads(content["schema"]))
        return 200, {"id": self.versions[-1]["id"]}
