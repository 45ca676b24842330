"""Sends the same generated removals of single messages to nats-server and to our server, and compares the answers.

Differs: a removal takes a sequence here. So both sides number the acknowledged messages instead.
"""

import random
import time
from fnmatch import fnmatch

import pytest
from bad_input import SECOND
from comparison import SETTLING_SECONDS, Pair, comparable

HOUR = 3600 * SECOND
SUBJECTS = ["A.x", "A.y", "A.x.1", "A.y.1"]
FILTERS = [*SUBJECTS, "A.*", "A.>", "A.*.1", "A.none"]
# The first two overlap with the last one, which a work queue refuses.
CONSUMER_FILTERS = {"c": "A.x", "d": "A.*.1", "e": "A.>"}
STEP_COUNT = 150


class Side:
    """A client of one server. Its methods take and return the numbers of messages, and 0 for none."""

    def __init__(self, client):
        self.client = client
        self.sequences = [0]
        # The reply subject of each delivery, by its consumer and the number of its message.
        self.replies = {}

    def number(self, sequence):
        return self.sequences.index(sequence)

    def call(self, call, body=b""):
        return comparable(self.client.try_call(call, body))

    def publish(self, subject, payload, headers, expected):
        conditions = [(name, str(self.sequences[number])) for name, number in expected.items()]
        ack = self.client.request(subject, payload, headers + conditions).json()
        if "error" in ack:
            is_wrong_sequence = ack["error"]["err_code"] == 10071
            last = self.number(int(ack["error"]["description"].split()[-1])) if is_wrong_sequence else None
            return comparable(ack), last
        self.sequences.append(ack["seq"])
        return "stored"

    def get(self, request):
        if "seq" in request:
            request = request | {"seq": self.sequences[request["seq"]]}
        answer = self.call("STREAM.MSG.GET.A", request)
        message = answer.get("message")
        # The expected sequences in the headers differ.
        return (self.number(message["seq"]), message["subject"], message.get("data")) if message else answer

    def delete(self, number, keeps_bytes):
        return self.call("STREAM.MSG.DELETE.A", {"seq": self.sequences[number], "no_erase": keeps_bytes})

    def purge(self, request):
        return self.call("STREAM.PURGE.A", request | {"seq": self.sequences[request.get("seq", 0)]})

    def state(self):
        state = self.client.call("STREAM.INFO.A", {"subjects_filter": ">", "deleted_details": True})["state"]
        sequences = set(range(state["first_seq"], state["last_seq"] + 1)) - {0, *state.get("deleted", [])}
        counts = {name: state.get(name) for name in ["messages", "subjects", "num_subjects", "consumer_count"]}
        return counts | {"numbers": sorted(map(self.number, sequences)), "last": self.number(state["last_seq"])}

    def create_consumer(self, name, config):
        answer = self.call(f"CONSUMER.CREATE.A.{name}", {"stream_name": "A", "config": {"name": name} | config})
        return answer if "error" in answer else answer["config"]

    def backlog(self, name):
        info = self.call(f"CONSUMER.INFO.A.{name}")
        return info if "error" in info else (self.pending(name, info["num_pending"]), info["num_ack_pending"])

    def pending(self, _name, stated):
        return stated

    def pull(self, name):
        message = self.client.request(f"$JS.API.CONSUMER.MSG.NEXT.A.{name}", {"batch": 1, "no_wait": True})
        if message.status:
            return message.status[:3]
        numbers = message.numbers()
        self.replies[name, self.number(numbers["stream_seq"])] = message.reply
        return self.number(numbers["stream_seq"]), message.subject, self.pending(name, numbers["pending"])

    def list_last(self, wanted):
        """Reads the last message of each subject, as a client does that lists the keys of a bucket."""
        config = {"deliver_policy": "last_per_subject", "filter_subject": wanted, "ack_policy": "none"}
        answer = self.create_consumer("list", config | {"inactive_threshold": HOUR})
        if "error" in answer:
            return answer
        found = [self.backlog("list"), *iter(lambda: self.pull("list"), "404")]
        self.client.call("CONSUMER.DELETE.A.list")
        self.replies = {key: reply for key, reply in self.replies.items() if key[0] != "list"}
        return found

    def ack(self, name, number, ack):
        return self.client.request(self.replies.pop((name, number)), ack).status


class CountedSide(Side):
    """nats-server can state one pending message too many after a rollup or a purge. So its messages are counted."""

    def pending(self, name, _stated):
        info = self.client.call(f"CONSUMER.INFO.A.{name}")
        request = {"next_by_subj": info["config"]["filter_subject"], "seq": info["delivered"]["stream_seq"] + 1}
        subjects = []
        while message := self.call("STREAM.MSG.GET.A", request).get("message"):
            subjects.append(message["subject"])
            request["seq"] = message["seq"] + 1
        return len(set(subjects) if info["config"]["deliver_policy"] == "last_per_subject" else subjects)


class Session:
    def __init__(self, pair, seed):
        self.pair = pair
        self.theirs = CountedSide(pair.theirs)
        self.ours = Side(pair.ours)
        self.random = random.Random(seed)
        retention = ["limits", "limits", "workqueue", "interest"][seed % 4]
        self.config = {"name": "A", "subjects": ["A.>"], "retention": retention}
        # Differs: an update that lowers two limits.
        self.config["max_msgs"] = self.one_of(-1, -1, 6)
        self.consumers = set()

    def both(self, method, *arguments):
        theirs, ours = (method(side, *arguments) for side in (self.theirs, self.ours))
        self.pair.compare(f"{method.__name__}{arguments} gives {theirs!r:.200}", theirs, ours)
        return theirs

    def settled(self, method, *arguments):
        """Both servers remove a message a moment after its ack, and tell consumers a moment after a removal."""
        deadline = time.monotonic() + SETTLING_SECONDS
        while method(self.theirs, *arguments) != method(self.ours, *arguments) and time.monotonic() < deadline:
            time.sleep(0.02)
        return self.both(method, *arguments)

    def play(self):
        weights = {self.publish: 30, self.get: 10, self.delete: 5, self.purge: 3, self.update: 2, self.list_last: 4}
        weights |= {self.create_consumer: 4, self.delete_consumer: 1, self.pull: 14, self.ack: 14}
        self.put_stream("CREATE")
        for step in self.random.choices(list(weights), list(weights.values()), k=STEP_COUNT):
            step()
            self.settled(Side.state)

    def one_of(self, *choices):
        return self.random.choice(choices)

    def some_number(self):
        last = len(self.theirs.sequences) - 1
        return self.random.randint(max(last - 6, 0), last)

    def put_stream(self, verb):
        settings = {
            "max_msgs_per_subject": self.one_of(-1, 1, 1, 3),
            "allow_rollup_hdrs": self.one_of(True, True, False),
            "allow_msg_ttl": self.config.get("allow_msg_ttl") or self.one_of(True, False),
            "discard": self.one_of("old", "new"),
        }
        is_limited = settings["discard"] == "new" and settings["max_msgs_per_subject"] > 0
        self.config |= settings | {"discard_new_per_subject": is_limited and self.one_of(True, False, False)}
        theirs, ours = (side.call(f"STREAM.{verb}.A", self.config)["config"] for side in (self.theirs, self.ours))
        self.pair.compare(f"{verb} {self.config}", theirs, ours)

    def update(self):
        self.put_stream("UPDATE")

    def publish(self):
        subject = self.one_of(*SUBJECTS)
        headers = self.one_of(*[[]] * 8, [("Nats-Rollup", "sub")], [("Nats-TTL", "1h")])
        if self.config["retention"] != "limits" and self.theirs.state()["messages"] == self.config["max_msgs"]:
            # Differs: nats-server discards an old message although a rollup makes room.
            headers = [header for header in headers if header[0] != "Nats-Rollup"]
            # Differs: it acknowledges a message without interest, where we refuse it.
            has_consumer = any(fnmatch(subject, CONSUMER_FILTERS[name].replace(">", "*")) for name in self.consumers)
            if self.config["retention"] == "interest" and self.config["discard"] == "new" and not has_consumer:
                return
        expected = {}
        # Differs: the error of a request with several faults.
        if not headers and self.random.random() < 0.3:
            last = self.theirs.get({"last_by_subj": subject})
            right = last[0] if isinstance(last, tuple) else 0
            expected["Nats-Expected-Last-Subject-Sequence"] = self.one_of(right, right, self.some_number())
        elif not headers and self.random.random() < 0.1:
            expected["Nats-Expected-Last-Sequence"] = self.one_of(len(self.theirs.sequences) - 1, self.some_number())
        self.both(Side.publish, subject, self.random.randbytes(4).hex(), headers, expected)

    def get(self):
        number, wanted = self.some_number(), self.one_of(*FILTERS)
        by_number = [{"seq": number}, {"seq": number, "next_by_subj": wanted}] if number else []
        self.both(Side.get, self.one_of({"last_by_subj": wanted}, *by_number))

    def delete(self):
        self.both(Side.delete, self.some_number(), self.one_of(True, False))

    def purge(self):
        bound = self.one_of({}, {"keep": self.random.randint(1, 3)}, {"seq": self.some_number()})
        self.both(Side.purge, {"filter": self.one_of(*FILTERS)} | bound)

    def list_last(self):
        if self.config["retention"] != "interest":
            self.both(Side.list_last, self.one_of(*FILTERS))

    def create_consumer(self):
        name = self.one_of(*CONSUMER_FILTERS)
        config = {"durable_name": name, "filter_subject": CONSUMER_FILTERS[name], "ack_policy": "explicit"}
        if "error" not in self.both(Side.create_consumer, name, config | {"ack_wait": HOUR}):
            self.consumers.add(name)

    def delete_consumer(self):
        name = self.one_of(*CONSUMER_FILTERS)
        self.both(Side.call, f"CONSUMER.DELETE.A.{name}")
        self.consumers.discard(name)
        for side in (self.theirs, self.ours):
            side.replies = {key: reply for key, reply in side.replies.items() if key[0] != name}

    def pull(self):
        if self.consumers:
            name = self.one_of(*sorted(self.consumers))
            self.settled(Side.backlog, name)
            self.both(Side.pull, name)

    def ack(self):
        if self.theirs.replies:
            name, number = self.one_of(*self.theirs.replies)
            self.both(Side.ack, name, number, self.one_of("+ACK", "+ACK", "+TERM"))
            self.settled(Side.backlog, name)


@pytest.mark.parametrize("first_seed", range(4))
def test_generated_removals_get_the_same_answers(nats_server, server, connect, full, first_seed):
    pair = Pair(connect(nats_server), connect(server.nats))
    for seed in range(first_seed, 200 if full else 8, 4):
        pair.history[:] = [f"the seed is {seed}"]
        try:
            Session(pair, seed).play()
        finally:
            for client in pair:
                client.try_call("STREAM.DELETE.A")
