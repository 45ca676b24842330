"""The jobs of a queue, and what the queue has promised about each."""

import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum, auto


class Progress(Enum):
    # The worker has sent no final outcome. So the queue must deliver the job, even if it has done so before.
    OPEN = auto()
    # It has sent one, and the server has not confirmed it.
    IN_DOUBT = auto()
    DONE = auto()


@dataclass
class Job:
    label: str
    key: str
    # `ack` or `reject`.
    final_outcome: str
    # What the worker does instead until the next check: `retry`, or `nothing`. So each cut meets pending jobs.
    stalling: str | None = None
    # In seconds since 1970. A job without a delay has neither. The server's time lies between the two.
    due_at_earliest: float = 0
    due_at_latest: float = 0
    # The publish was acknowledged, or the job was delivered.
    is_stored: bool = False
    # Its publish was acknowledged without a delay, so later jobs of its key must wait for it.
    blocks_its_key: bool = False
    progress: Progress = Progress.OPEN


class Jobs:
    def __init__(self) -> None:
        # In the order of their publishes.
        self.by_label: dict[str, Job] = {}

    def faults_of_delivery(self, job: Job) -> Iterator[str]:
        if job.progress is Progress.DONE:
            yield f"job `{job.label}` is delivered again after its `{job.final_outcome}` was confirmed"
        if time.time() < job.due_at_earliest:
            yield f"job `{job.label}` is delivered before its delay is over"
        if job.blocks_its_key and (blocker := self._open_predecessor(job)):
            yield f"job `{job.label}` is delivered before `{blocker.label}` of the same key is done"

    def faults_of_the_rest(self, moment: float, dead_letters: Counter[str]) -> Iterator[str]:
        """What is wrong if the queue delivers nothing more of what was due at this moment."""
        stored = [job for job in self.by_label.values() if job.is_stored]
        if skipped := [job.label for job in stored if job.progress is Progress.OPEN and job.due_at_latest < moment]:
            yield f"{len(skipped)} jobs are neither done nor delivered, such as `{skipped[0]}`"
        for job in stored:
            expected = int(job.final_outcome == "reject" and job.progress is not Progress.OPEN)
            if dead_letters[job.label] != expected:
                yield f"job `{job.label}` has {dead_letters[job.label]} dead letters instead of {expected}"
                break

    def _open_predecessor(self, job: Job) -> Job | None:
        for earlier in self.by_label.values():
            if earlier is job:
                break
            if earlier.key == job.key and earlier.blocks_its_key and earlier.progress is Progress.OPEN:
                return earlier
        return None
