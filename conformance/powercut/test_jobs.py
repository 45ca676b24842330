"""The rules for a queue that no plant breaks."""

import time
from collections import Counter
from unittest.mock import Mock

from clients.jobs import Job, Jobs, Progress
from clients.queues import QueueUser


def jobs_of(*listed):
    jobs = Jobs()
    jobs.by_label = {job.label: job for job in listed}
    return jobs


def test_delivery_before_the_end_of_a_delay_is_a_fault():
    job = Job("first", "key", "ack", due_at_earliest=time.time() + 1000)
    assert list(jobs_of(job).faults_of_delivery(job)) == ["job `first` is delivered before its delay is over"]


def test_job_must_wait_for_an_open_one_of_its_key():
    first = Job("first", "key", "ack", blocks_its_key=True)
    second = Job("second", "key", "ack", blocks_its_key=True)
    jobs = jobs_of(first, second)
    assert list(jobs.faults_of_delivery(second)) == ["job `second` is delivered before `first` of the same key is done"]
    first.progress = Progress.IN_DOUBT
    assert list(jobs.faults_of_delivery(second)) == []


def test_rejected_job_has_exactly_one_dead_letter():
    jobs = jobs_of(Job("first", "key", "reject", is_stored=True, progress=Progress.DONE))
    fault_counts = [len(list(jobs.faults_of_the_rest(time.time(), Counter(first=count)))) for count in range(3)]
    assert fault_counts == [1, 0, 1]


def test_stalling_jobs_never_block_all_keys():
    user = QueueUser(Mock())
    jobs = [user._new_job() for _ in range(10_000)]
    assert {job.key for job in jobs if job.stalling} < {job.key for job in jobs}
