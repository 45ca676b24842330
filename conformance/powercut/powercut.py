"""Cuts the power of real servers again and again, and checks what they acknowledged. See README.md."""

import os
import signal
import sys
import tempfile
import time
import traceback
from collections import Counter
from contextlib import ExitStack
from pathlib import Path
from random import Random

# The tests get this path from `pytest.ini`.
sys.path.append(str(Path(__file__).resolve().parent.parent / "common"))

import namespace
from clients.base import Patience
from clients.load import Load
from cut import Cut
from installation import Installation
from options import Options, parse_options
from plants import NO_PLANT, PLANTS
from verdict import Fault, Verdict

PATIENCE = Patience(attempt_count=4, read_seconds=45)
# A run that must fail would always use up these times.
PATIENCE_WITH_A_PLANT = Patience(attempt_count=1, read_seconds=6)


class Run:
    def __init__(self, options: Options) -> None:
        self.options = options
        self.plant = PLANTS[options.plant] if options.plant else NO_PLANT
        self.dice = Random(options.seed)
        self.totals: Counter[str] = Counter()
        self.began = time.monotonic()

    def seconds(self) -> float:
        return time.monotonic() - self.began

    def is_over(self) -> bool:
        cut_count = self.totals["cuts"]
        return cut_count >= self.options.cuts or (cut_count > 0 and self.seconds() > self.options.seconds)

    def use_empty_disks(self) -> None:
        """Each check reads all messages. So the servers begin anew from time to time, which keeps the checks short."""
        with ExitStack() as cleanup:
            installation = Installation(Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="powercut-"))))
            cleanup.callback(installation.close)
            try:
                self.set_up(installation)
                self.cut_under_load(installation, cleanup)
            except BaseException:
                if self.options.keep:
                    installation.keep(self.options.keep)
                raise
            finally:
                self.totals.update(installation.disk_counts())

    def set_up(self, installation: Installation) -> None:
        for name in "abc"[: self.options.servers]:
            machine = installation.add_machine(name, self.plant.settings, self.dice)
            if not self.options.new_data_directory:
                machine.make_synced_directory(machine.data)
        installation.start()

    def cut_under_load(self, installation: Installation, cleanup: ExitStack) -> None:
        patience = PATIENCE_WITH_A_PLANT if self.options.plant else PATIENCE
        load = Load(installation, self.options.clients, self.totals, patience)
        # After a failure too, or the operator writes the key file again while its directory is removed.
        cleanup.callback(load.stop)
        for machine in installation.machines:
            machine.disk.behave(ignored_syncs=self.plant.ignored_syncs)
        for _ in range(self.options.cuts_per_disk):
            cut = Cut(self.options, installation, load, self.dice)
            cut.strike()
            print(f"{self.seconds():4.0f} s, cut {self.totals['cuts']}: {', '.join(cut.story)}", flush=True)
            cut.recover_and_check()
            if self.is_over():
                break
        load.close()


def run_and_report(options: Options) -> Verdict:
    run = Run(options)
    print(f"seed {options.seed}", flush=True)
    try:
        while not run.is_over():
            run.use_empty_disks()
        verdict = Verdict.RIGHT
        text = f"right: nothing acknowledged was lost in {run.totals['cuts']} power cuts"
    except Fault as fault:
        verdict = Verdict.FAULT
        text = f"fault after cut {run.totals['cuts']}: {fault}"
    except (Exception, KeyboardInterrupt) as error:  # noqa: BLE001
        traceback.print_exc()
        verdict = Verdict.COULD_NOT_TELL
        text = f"could not tell: {error!r}"
    print("totals:", ", ".join(f"{count} {name}" for name, count in sorted(run.totals.items()) if count))
    print(text, flush=True)
    return verdict


def main() -> None:
    options = parse_options()
    if not namespace.is_inside():
        if obstacle := namespace.obstacle():
            print(f"LEFT OUT: {obstacle}")
            sys.exit(Verdict.COULD_NOT_TELL)
        namespace.enter()
    os.environ["LIFTBRIDGE_PROGRAMS"] = str(options.programs)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    # A usual exit would wait for librdkafka's clients, which wait for servers that are gone.
    os._exit(run_and_report(options))


if __name__ == "__main__":
    main()
