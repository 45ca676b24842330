"""What the command line and HTTP make of each value of each stream setting, and what Kafka's clients then see.

The answers are recorded in `stream_settings.txt`. `RECORD=1` writes that file again.
"""

import os
from pathlib import Path

import httpx
from clients import Admin
from server import DEADLINE

RECORDED = Path(__file__).with_name("stream_settings.txt")
SIZES = ["10MiB", "0", "-1", "-5", "18446744073709551615", "much"]
COUNTS = ["1", "0", "-1", "-5", "70000", "many"]
TIMES = ["90m", "0", "-1", "-1h", "500us", "25h", "7"]
FLAGS = ["true", "false", "yes"]
VALUES = {
    "retention-max-bytes": SIZES,
    "retention-max-messages": COUNTS,
    "retention-max-age": TIMES,
    "cleaner-interval": TIMES,
    "segment-max-bytes": SIZES,
    "segment-max-age": TIMES,
    "compact-max-goroutines": COUNTS,
    "compact-enabled": FLAGS,
    "auto-pause-time": TIMES,
    "auto-pause-disable-if-subscribers": FLAGS,
    "min-isr": ["1", "0", "1", "-1", "1", "majority", "70000"],
    "optimistic-concurrency-control": FLAGS,
    "encryption": FLAGS,
    "compression": ["zstd:1", "none", "producer", "rar"],
    "sync": ["never", "90s", "commit", "often"],
    "duplicate-window": TIMES,
    "tiered": FLAGS,
    "local-retention": TIMES,
    "schema-check": ["full", "off", "true"],
    "schema-subject": ["%-@", ""],
    "schema-key-check": ["id", "off"],
    "schema-key-subject": ["keys"],
    "schema-failures": ["count", "refuse", "drop"],
    "delete-retention": TIMES,
    "key-hash": ["murmur2", "crc32", "md5"],
}


def test_each_value_has_its_recorded_effect(server):
    kafka = Admin(server)
    api = httpx.Client(base_url=f"{server.url}/v1/streams", timeout=DEADLINE)
    server.create("plain")
    defaults = kafka.configs("plain")

    def effect(stream):
        own = [f"{it['name']}={it['value']}" for it in api.get(stream).json()["settings"] if it["own"]]
        configs = [f"{name}={value}" for name, value in kafka.configs(stream).items() if defaults[name] != value]
        return " ".join(own + sorted(configs)) or "default"

    lines = [f"default {it['name']}: {it['value']} ({it['readable']})" for it in api.get("plain").json()["settings"]]
    lines += [
        f"described {it['name']}: {it['value']}" for it in server.shown("streams", "describe", "plain")["settings"]
    ]
    lines += [f"config {name}={value}" for name, value in sorted(defaults.items())]
    for name, values in VALUES.items():
        server.create(f"command-{name}")
        server.create(f"http-{name}")
        for value in values:
            ran = server.try_admin("streams", "alter", f"command-{name}", f"--{name}={value}")
            by_command = effect(f"command-{name}") if ran.returncode == 0 else "refused"
            answer = api.patch(f"http-{name}", json={"settings": {name: value}})
            by_http = effect(f"http-{name}") if answer.is_success else "refused"
            both = by_command if by_command == by_http else f"by command {by_command}, by HTTP {by_http}"
            lines.append(f"set {name} `{value}`: {both}")
    if os.environ.get("RECORD"):
        RECORDED.write_text("\n".join(lines) + "\n")
    assert lines == RECORDED.read_text().splitlines()
