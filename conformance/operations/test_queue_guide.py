"""The first worker of the guide to queues, as the page has it."""

import re
import shlex
import subprocess
import sys
from pathlib import Path

from server import wait_until

GUIDE = (Path(__file__).parents[2] / "docs/queues.md").read_text()


def test_the_first_worker_bills_one_order_and_makes_a_dead_letter_of_the_other(server):
    commands, worker = re.findall(r"```\w+\n(.*?)```", GUIDE, re.DOTALL)[:2]
    for command in commands.splitlines():
        server.admin(*shlex.split(command)[1:])
    program = [sys.executable, "-u", "-c", worker.replace("http://localhost:9293", server.url)]
    with subprocess.Popen(program, stdout=subprocess.PIPE, text=True) as process:
        try:
            wait_until(lambda: b"KeyError: 'amount'" in server.admin("queues", "dead", "billing"), "a dead letter")
        finally:
            process.kill()
        assert process.stdout.read() == "billed 12\n"
