"""A publisher that keeps running while a test stops and starts servers."""

import subprocess
import tempfile
import threading
from collections import Counter

from server import DEADLINE, wait_until

# The publisher gets so many messages at a time, with this pause in seconds between them.
BURST = 3
PAUSE = 0.05


class Load:
    """Publishes numbered messages under `ALL` during a `with` block. Each of them must be acknowledged."""

    def __init__(self, cluster, stream, name="load", *flags, programs=None):
        self.stream, self.name, self.sent = stream, name, []
        self.cluster = cluster
        addresses = ",".join(server.grpc for server in cluster)
        self.command = [(programs or cluster.a.programs) / "liftbridge-admin", "--address", addresses]
        self.command += ["--timeout", f"{DEADLINE}s", "publish", stream, "--stdin", "--ack", "all", *flags]
        self.is_over = threading.Event()

    def __enter__(self):
        self.output = tempfile.TemporaryFile()
        streams = {"stdin": subprocess.PIPE, "stdout": self.output, "stderr": self.output}
        self.process = subprocess.Popen(self.command, env=self.cluster.a.environment, bufsize=0, **streams)
        self.feeder = threading.Thread(target=self._feed, daemon=True)
        self.feeder.start()
        return self

    def __exit__(self, failure, *_):
        self.is_over.set()
        try:
            assert failure or self.process.wait(DEADLINE) == 0, self._printed()
        finally:
            self.process.kill()
            self.process.wait()
            self.feeder.join()
            self.output.close()

    def _feed(self):
        with self.process.stdin as lines:
            while not self.is_over.wait(PAUSE):
                burst = [f"{self.name}-{len(self.sent) + number}" for number in range(BURST)]
                self.sent += burst
                try:
                    lines.write("".join(f"{value}\n" for value in burst).encode())
                except BrokenPipeError:
                    # The exit code of the publisher fails the test.
                    return

    def _printed(self):
        self.output.seek(0)
        return self.output.read().decode(errors="replace")[-4000:]

    def wait_for_progress(self, server):
        """Waits until more messages are committed, so that the next step of the test meets a working publisher."""

        def committed():
            assert self.process.poll() is None, self._printed()
            # A partition whose leader has just changed shows no number.
            return [partition["high_watermark"] for partition in partitions(server, self.stream)]

        def has_grown():
            return any(None not in (old, new) and new > old for old, new in zip(before, committed()))

        before = wait_until(lambda: (marks := committed()) and None not in marks and marks, "all leaders")
        wait_until(has_grown, "more committed messages")

    def check_stored(self, values, *, allows_repeats=False):
        """Checks that the `values` of the stream have each message of this publisher."""
        stored = Counter(value for value in values if value.startswith(f"{self.name}-"))
        lost, unknown = set(self.sent) - set(stored), set(stored) - set(self.sent)
        repeated = [value for value, count in stored.items() if count > 1]
        assert self.sent, "nothing was published"
        assert not lost and not unknown, f"lost: {sorted(lost)[:20]}, never published: {sorted(unknown)[:20]}"
        assert allows_repeats or not repeated, f"stored twice: {repeated[:20]}"


def partitions(server, stream):
    return server.shown("streams", "describe", stream)["partitions"]


def create_replicated(server, stream, partition_count, *flags):
    """Creates a stream with a replica of each partition on all three servers."""
    sizes = ["--partitions", str(partition_count), "--replication-factor", "3"]
    server.admin("streams", "create", "--name", stream, *sizes, *flags)
