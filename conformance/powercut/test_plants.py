"""The checks can fail: each planted fault is found in the first cut, and by the check that is meant for it."""

import re

import pytest
from plants import PLANTS
from verdict import Verdict

# The next message may get the offset of a lost one before the streams are read.
LOST = r"/\d+: (\d+ of \d+ acknowledged messages are lost|offset \d+ was given to)"

# The plant, the client, and the symptom.
CASES = [
    ("journal", "kafka", LOST),
    ("journal-names", "kafka", LOST),
    ("logs", "kafka", LOST),
    ("log-names", "kafka", LOST),
    ("keys", "kafka", f"secret.*{LOST}|cannot be read to their end.*secret"),
    ("raft", "recreator", "a stream that was created has the status 404"),
    ("sync-never", "http", f"http{LOST}"),
    ("queue-goes-back", "queue", "is delivered again after its `(ack|reject)` was confirmed"),
    ("queue-skips", "queue", "jobs are neither done nor delivered"),
    ("all", "nats", f"nats{LOST}"),
    ("all", "mqtt", "messages with a PUBACK are lost"),
    ("all", "cursors", r"`cursor-\d+` was set to \d+, and is at -1"),
    ("all", "group", r"a group has committed offset \d+, and is at -1"),
]


@pytest.mark.parametrize(("plant", "client", "symptom"), CASES, ids=[f"{case[0]} for {case[1]}" for case in CASES])
def test_plant_is_found(powercut, plant, client, symptom):
    outcome = powercut(f"--cuts 1 --plant {plant} --clients {client}")
    assert outcome.verdict is Verdict.FAULT, outcome.reason
    assert re.search(symptom, outcome.reason)


def test_each_plant_has_a_case():
    assert {plant for plant, _, _ in CASES} == set(PLANTS)
