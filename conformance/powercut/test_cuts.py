"""Nothing that a server has acknowledged is lost in a power cut. Each run has a new seed."""

from clients.load import CLIENTS
from verdict import Verdict


def assert_right(outcome, cut_count):
    assert outcome.verdict is Verdict.RIGHT, outcome.reason
    assert outcome.totals["cuts"] == cut_count
    assert [name for name, client in CLIENTS.items() if not outcome.totals[client.success]] == []


def test_one_server(powercut):
    assert_right(powercut("--cuts 3"), cut_count=3)


def test_cluster(powercut):
    assert_right(powercut("--cuts 2 --servers 3"), cut_count=2)


def test_failed_sync(powercut):
    outcome = powercut("--cuts 1 --sync-errors")
    assert_right(outcome, cut_count=1)
    assert outcome.totals["failed syncs"] == 1


def test_full_disk(powercut):
    outcome = powercut("--cuts 1 --full-disk")
    assert_right(outcome, cut_count=1)
    assert outcome.totals["refusals of a full disk"] > 0


def test_data_directory_that_the_server_has_just_created(powercut):
    outcome = powercut("--cuts 1 --new-data-directory --clients http")
    assert outcome.verdict is Verdict.RIGHT, outcome.reason
    assert outcome.totals["HTTP acks"] > 0
