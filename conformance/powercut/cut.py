"""One power cut: the load before it, its moment, the start after it, and the checks."""

import time
from random import Random

import moments
from clients.load import Load
from disk.names import KeptNames
from disk.tearing import KeptBytes
from installation import Installation
from machine import Machine
from options import Options
from plants import NO_PLANT, PLANTS
from waiting import wait_at_most

BYTES_CHOICES = [KeptBytes.NOTHING, KeptBytes.MIXED, KeptBytes.MIXED, KeptBytes.PAGES, KeptBytes.SECTORS]
NAMES_CHOICES = [KeptNames.NOTHING, KeptNames.PREFIX, KeptNames.SOME, KeptNames.SOME, KeptNames.ALL]
PANIC = "panicked"
DAMAGE = "(WARN|ERROR).*(is damaged|are damaged|what it held is lost|has lost)"
# Only a failing run waits so long for something that the load must cause.
EVENT_SECONDS_MAX = 90


class Cut:
    def __init__(self, options: Options, installation: Installation, load: Load, dice: Random) -> None:
        self.options = options
        self.installation = installation
        self.load = load
        self.dice = dice
        self.totals = load.context.totals
        self.plant = PLANTS[options.plant] if options.plant else NO_PLANT
        # The first cut leaves less to chance, so that even a run of one cut tests what its options say.
        self.is_first = self.totals["cuts"] == 0
        machines = installation.machines
        hit_count = len(machines) if self.is_first else min(len(machines), dice.choice([1, 2, 3, 3]))
        self.hit = dice.sample(machines, hit_count)
        # Traps and faults are set on this disk.
        self.disk = self.hit[0].disk
        self.story = ["+".join(machine.name for machine in self.hit)]

    def strike(self) -> None:
        """Runs the load, and cuts the power."""
        if self.is_first and (self.options.plant or self.options.new_data_directory):
            self._strike_aimed()
        else:
            self._strike_at_random()
        self.totals["cuts"] += 1

    def recover_and_check(self) -> None:
        for machine in self.hit:
            machine.disk.behave(free_pages=None)
        # With a plant, the clients must find the loss.
        if (self.is_first or self.dice.random() < 0.3) and not self.options.plant:
            self.hit[0].check_files()
        for machine in self.hit:
            machine.begin_start()
        self.installation.wait_until_ready()
        if self.plant.command:
            self.hit[0].admin(*self.plant.command)
        self.load.check()
        for machine in self.installation.machines:
            # After a failed sync, readers do meet damage, until the journal has written the bytes again.
            machine.check_log(PANIC if self.options.sync_errors else f"{PANIC}|{DAMAGE}")

    def _strike_aimed(self) -> None:
        """Loses all that was not synced, at a moment when that must show."""
        self.load.resume(pause_seconds=0.003, may_delete=False)
        for pattern in self.plant.awaited_calls:
            self.disk.set_trap(pattern, 1)
            if not wait_at_most(EVENT_SECONDS_MAX, self.disk.trapped_call):
                raise TimeoutError(f"the load causes no call like `{pattern}`")
        self.disk.thaw()
        self.load.wait_for_acks(EVENT_SECONDS_MAX)
        self._freeze()
        self.load.rest()
        for machine in self.hit:
            self._cut_power(machine, KeptBytes.NOTHING, KeptNames.NOTHING)

    def _strike_at_random(self) -> None:
        dice = self.dice
        self.load.resume(pause_seconds=dice.choice([0.003, 0.01, 0.05]), may_delete=dice.random() < 0.4)
        # After ten seconds, partitions without messages are parked.
        time.sleep(11 if dice.random() < 0.05 else dice.uniform(0.1, 2.5))
        if self.is_first:
            self.load.wait_for_acks(EVENT_SECONDS_MAX)
        if self.options.sync_errors and (self.is_first or dice.random() < 0.5):
            self._fail_a_sync()
        if self.options.full_disk and (self.is_first or dice.random() < 0.5):
            self._fill_the_disk()
        if dice.random() < 0.6:
            self._run_into_trap(dice.choice(moments.UNDER_LOAD), dice.randint(1, 4), seconds_max=3)
        self._freeze()
        if dice.random() < 0.25:
            self._kill_and_start()
        self.load.rest()
        self._cut_power_at_random()
        if dice.random() < 0.25:
            self._cut_during_the_start()

    def _fail_a_sync(self) -> None:
        # Some kinds of files are synced seldom. If none of the chosen kind is, any file will do.
        for pattern, seconds_max in (self.dice.choice(moments.FAILING_SYNCS), 2), (".", EVENT_SECONDS_MAX):
            if self._provoke("failed syncs", seconds_max, failing_sync=pattern):
                self.story.append(f"a sync like `{pattern}` fails")
                break
        time.sleep(self.dice.uniform(0, 2))

    def _fill_the_disk(self) -> None:
        for free_pages, seconds_max in (self.dice.randrange(300), 3), (0, 10):
            if self._provoke("refusals of a full disk", seconds_max, free_pages=free_pages):
                self.story.append("the disk is full")
                break
        time.sleep(self.dice.uniform(0, 2.5))

    def _provoke(self, event: str, seconds_max: float, **behaviour: float | str) -> bool:
        """Changes the behaviour of the disk, and waits until the disk counts the event."""
        count_before = self.disk.counts()[event]
        self.disk.behave(**behaviour)
        return wait_at_most(seconds_max, lambda: self.disk.counts()[event] > count_before)

    def _kill_and_start(self) -> None:
        """The new process sees what the killed one wrote. It must not take that for durable."""
        self.story.append("kill and start")
        self.totals["kills before a cut"] += 1
        for machine in self.hit:
            machine.kill()
        if self.dice.random() < 0.6:
            for machine in self.hit:
                machine.begin_start()
            # A full disk can end a start.
            wait_at_most(20, lambda: all(machine.has_ended() or machine.is_ready() for machine in self.hit))
            time.sleep(self.dice.uniform(0, 1.5))
        else:
            self._start_into_trap()
        self._freeze()

    def _cut_during_the_start(self) -> None:
        self.story.append("start")
        self.totals["further cuts during a start"] += 1
        self._start_into_trap()
        self._freeze()
        self._cut_power_at_random()

    def _start_into_trap(self) -> None:
        for machine in self.hit:
            machine.begin_start()
        self._run_into_trap(self.dice.choice(moments.DURING_A_START), self.dice.randint(1, 20), seconds_max=2)

    def _run_into_trap(self, pattern: str, count: int, seconds_max: float) -> None:
        self.disk.set_trap(pattern, count)
        if call := wait_at_most(seconds_max, self.disk.trapped_call):
            self.story.append(f"up to `{call}`")

    def _freeze(self) -> None:
        for machine in self.hit:
            machine.disk.freeze()
        # Every ack that the finished syncs allow reaches its client, and so does an ack that has not waited for one.
        time.sleep(0.15)

    def _cut_power_at_random(self) -> None:
        for machine in self.hit:
            self._cut_power(machine, self.dice.choice(BYTES_CHOICES), self.dice.choice(NAMES_CHOICES))

    def _cut_power(self, machine: Machine, kept_bytes: KeptBytes, kept_names: KeptNames) -> None:
        self.story.append(f"cut (bytes: {kept_bytes}, names: {kept_names})")
        machine.cut_power(kept_bytes, kept_names)
        if self.options.keep:
            machine.disk.save(machine.directory / "after-the-cut")
