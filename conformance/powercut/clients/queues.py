"""Publishes jobs and works on them through HTTP. `jobs.py` has the rules.

One thread does both. So a delivery that follows a confirmed outcome was also requested after it.
"""

import random
import time
from collections import Counter
from collections.abc import Iterator
from typing import Any

from verdict import Fault

from . import reading
from .base import Client, Context
from .jobs import Job, Jobs, Progress
from .ledger import Logs, Partition, Record
from .streams import JOBS

NAME = "work"
PATH = f"/v1/queues/{NAME}"
DEAD_LETTERS = Partition(f"{NAME}.dead", 0)
# No job runs out of attempts, so only a `reject` makes a dead letter.
FLAGS = ["--streams", JOBS.name, "--order", "key", "--lock", "1s", "--retry", "500ms", "--tries", "1000"]
KEY_COUNT = 20
# A stalling job blocks its key until the next check. If it could have any key, a long load would block them all.
STALLING_KEY_COUNT = 15
DRAIN_SECONDS_MAX = 60
# The queue's own figures may lag. So they must say for so long that nothing is left.
IDLE_SECONDS = 3


class QueueUser(Client):
    streams = (JOBS,)
    success = "confirmed outcomes of jobs"
    successes_needed = 10

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.jobs = Jobs()
        context.must_admin("queues", "create", NAME, *FLAGS)

    def step(self) -> None:
        self._publish(self._new_job())
        self._work()
        self.context.pause(2)

    def check(self, logs: Logs) -> Iterator[str]:
        """Works until all jobs are done that are due, or the queue says that it has no more."""
        began = time.time()
        last_busy = began
        for job in self.jobs.by_label.values():
            job.stalling = None
        while time.time() < began + DRAIN_SECONDS_MAX:
            if self._work(wait_seconds=1):
                last_busy = time.time()
            elif not any(self._faults_of_the_rest(began)):
                return
            elif not self._claims_to_be_idle():
                last_busy = time.time()
            elif time.time() > last_busy + IDLE_SECONDS:
                break
        yield from self._faults_of_the_rest(began)

    def _new_job(self) -> Job:
        count = len(self.jobs.by_label)
        # The kinds take turns, so that the first few jobs have all of them.
        stalling = {3: "retry", 8: "nothing"}.get(count % 16)
        job = Job(
            label=f"job{count}",
            key=f"key-{random.randrange(STALLING_KEY_COUNT if stalling else KEY_COUNT)}",
            final_outcome="reject" if count % 5 == 2 else "ack",
            stalling=stalling,
        )
        self.jobs.by_label[job.label] = job
        return job

    def _publish(self, job: Job) -> None:
        delay_seconds = random.randint(1, 10) if not job.stalling and random.random() < 0.2 else 0
        parameters = {"as": "messages"}
        if delay_seconds:
            parameters["delay"] = f"{delay_seconds}s"
            # The server counts whole milliseconds.
            job.due_at_earliest = time.time() + delay_seconds - 0.001
        message = {"key": job.key, "value": f"{job.label}|{'x' * random.randrange(500)}"}
        answer = self.context.request(
            "POST", f"/v1/streams/{JOBS.name}/publish/json", params=parameters, json=[message]
        )
        if delay_seconds:
            job.due_at_latest = time.time() + delay_seconds
        if answer.status_code == 200:
            job.is_stored = True
            job.blocks_its_key = not delay_seconds
            [place] = answer.json()["partitions"]
            self._promise(message | {"partition": place["partition"], "offset": place["first"]})
            self.context.totals["published jobs"] += 1

    def _work(self, wait_seconds: int = 0) -> bool:
        """Takes jobs, and settles them. Returns whether there was one."""
        answer = self.context.request("POST", f"{PATH}/take", params={"limit": 50, "wait": wait_seconds})
        if answer.status_code != 200:
            time.sleep(0.1)
            return False
        taken = {message["ticket"]: self._note_delivery(message) for message in answer.json()["messages"]}
        self._settle({ticket: job for ticket, job in taken.items() if job.stalling != "nothing"})
        return bool(taken)

    def _note_delivery(self, message: Any) -> Job:
        job = self.jobs.by_label[self._promise(message).label]
        for fault in self.jobs.faults_of_delivery(job):
            raise Fault(fault)
        job.is_stored = True
        return job

    def _settle(self, taken: dict[str, Job]) -> None:
        if not taken:
            return
        outcomes = [{"ticket": ticket, "outcome": job.stalling or job.final_outcome} for ticket, job in taken.items()]
        answer = self.context.request("POST", f"{PATH}/settle", json=outcomes)
        results = answer.json()["results"] if answer.status_code == 200 else ["unavailable"] * len(taken)
        for job, result in zip(taken.values(), results, strict=True):
            if job.stalling:
                continue
            if result == "ok":
                job.progress = Progress.DONE
                self.count_success()
            else:
                job.progress = Progress.IN_DOUBT

    def _promise(self, message: Any) -> Record:
        record = Record.of(message["value"].encode(), message["key"].encode())
        self.context.ledger.promise(Partition(JOBS.name, message["partition"]), message["offset"], record)
        return record

    def _faults_of_the_rest(self, moment: float) -> Iterator[str]:
        [letters] = reading.read(self.context, [DEAD_LETTERS]).values()
        return self.jobs.faults_of_the_rest(moment, Counter(record.label for record in letters.values()))

    def _claims_to_be_idle(self) -> bool:
        answer = self.context.request("GET", PATH)
        return answer.status_code == 200 and all(answer.json()[figure] == 0 for figure in ["backlog", "open"])
