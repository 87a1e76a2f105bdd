"""The faults, and how a round combines them."""

import contextlib
import glob
import itertools
import random
import signal
import time
from collections.abc import Callable

from . import impairments
from .clock import say
from .cluster import DATA_PORT, DISK_MIB, HOSTS, PEER_PORTS, Cluster
from .history import History
from .store import Fault, Store

Step = Callable[[], object]


class Nemesis:
    """Each fault returns a description for the log, and adds its own end to `undo`."""

    def __init__(
        self, cluster: Cluster, store: Store | None, history: History, seed: int, sabotage: bool
    ) -> None:
        self.store = store
        self.cluster = cluster
        self.history = history
        self.rng = random.Random(seed)
        self.sabotage = sabotage
        self.unflushed = cluster.config.flush == "interval"
        self.undo: list[Step] = []

    def run_round(self) -> None:
        """Overlaps two to four faults. At most one destroys data: the guarantees allow no more."""
        common, losses = self._menu()
        faults = self.rng.sample(common, self.rng.randint(2, 3))
        if self.sabotage or self.rng.random() < (0.9 if self.unflushed else 0.6):
            at = self.rng.randrange(len(faults) + 1)
            faults.insert(at, self.wipe if self.sabotage else self.rng.choice(losses))
        if self.cluster.config.alone:  # its only protection is its own recovery
            faults.insert(0, self.kill_often)
        if self.store:
            faults.insert(self.rng.randrange(len(faults) + 1), self.disturb_store)

        for fault in faults:
            say(f"fault {fault.__name__} {fault()}")
            self.history.counts["fault " + fault.__name__] += 1
            time.sleep(self.rng.choice([0, 0.3, 1, 2, 4]))
        time.sleep(self.rng.choice([1, 3, 5, 15]))

        self.rng.shuffle(self.undo)
        while self.undo:
            self.undo.pop()()
            time.sleep(self.rng.choice([0, 0.5, 2]))
        self.history.counts["rounds"] += 1

    def _menu(self) -> tuple[list[Step], list[Step]]:
        """Returns the faults that the configuration must survive together, and only one of."""
        config = self.cluster.config
        common: list[Step] = [self.hung_disk, self.slow_disk, self.throttled_cpu]
        if config.alone:
            common += [self.kill_one, self.kill_all, self.pause, self.full_disk]
            return common, [self.reboot_all]
        common += [self.kill_one, self.kill_one, self.kill_two, self.kill_all, self.kill_zone]
        common += [self.pause, self.pause, self.full_disk]
        common += [self.bridge, self.one_way, self.one_way, self.data_ports, self.packet_loss]
        if len(config.sizes) > 1:
            common += [self.scale] * 3
        losses = [self.wipe, self.damage]
        if self.unflushed:
            losses += [self.reboot_one, self.reboot_two, self.reboot_all] * 2
        else:
            common += [self.reboot_all]
        return common, losses

    def kill_one(self) -> object:
        return self._kill(self._pick(1))

    def kill_two(self) -> object:
        return self._kill(self._pick(2))

    def kill_zone(self) -> object:
        zone = range(self.rng.randrange(3), len(HOSTS), 3)
        return self._kill([i for i in zone if i in self.cluster.processes])

    def kill_all(self) -> object:
        victims = self._kill(sorted(self.cluster.processes))
        self.cluster.revive(victims)
        return victims

    def kill_often(self) -> object:
        """Kills all brokers several times, some of them during the start."""
        pauses = [self.rng.choice([0.1, 1, 2, 2, 3]) for _ in range(8)]
        for seconds in pauses:
            self.kill_all()
            time.sleep(seconds)
        return pauses

    def reboot_one(self) -> object:
        return self._reboot(self._pick(1))

    def reboot_two(self) -> object:
        return self._reboot(self._pick(2))

    def reboot_all(self) -> object:
        return self._reboot(self._brokers())

    def pause(self) -> object:
        [i] = self._pick(1)
        self.cluster.send(i, signal.SIGSTOP)
        self.undo.append(lambda: self.cluster.send(i, signal.SIGCONT))
        return i

    def hung_disk(self) -> object:
        return self._impair(impairments.hung_disk)

    def slow_disk(self) -> object:
        return self._impair(impairments.slow_disk)

    def packet_loss(self) -> object:
        return self._impair(impairments.packet_loss)

    def throttled_cpu(self) -> object:
        return self._impair(impairments.throttled_cpu)

    def bridge(self) -> object:
        """Separates two brokers, which both still reach the others."""
        return self._cut(list(itertools.permutations(self._pick(2), 2)), PEER_PORTS, True)

    def data_ports(self) -> object:
        """Stops replication between two brokers, but not their gossip."""
        return self._cut(list(itertools.permutations(self._pick(2), 2)), DATA_PORT, True)

    def one_way(self) -> object:
        [i] = self._pick(1)
        outbound = self.rng.random() < 0.5
        links = [(i, j) if outbound else (j, i) for j in range(len(HOSTS)) if j != i]
        return self._cut(links, PEER_PORTS, self.rng.random() < 0.5)

    def full_disk(self) -> object:
        [i] = self._pick(1)
        filler = self.cluster.disk(i) / "filler"
        with contextlib.suppress(OSError), open(filler, "ab", buffering=0) as file:
            for _ in range(DISK_MIB + 1):
                file.write(bytes(1 << 20))
        self.undo.append(lambda: filler.unlink(missing_ok=True))
        return i

    def disturb_store(self) -> object:
        """Runs through all faults of the store, of which the last stays until it is undone."""
        assert self.store
        faults = self.rng.sample(list(Fault), len(Fault))
        for fault in faults:
            self.store.fault = fault
            time.sleep(self.rng.choice([1.5, 3]))
        self.undo.append(self.store.heal)
        return [fault.value for fault in faults]

    def scale(self) -> object:
        sizes = self.cluster.config.sizes
        self.cluster.resize(self.rng.choice([n for n in sizes if n != self.cluster.size]))
        return self.cluster.size

    def wipe(self) -> object:
        victims = self._kill(self._pick(3 if self.sabotage else 1))
        for i in victims:
            self.cluster.wipe(i)
        return self._usually_restart(victims)

    def damage(self) -> object:
        """Overwrites eight bytes in each of four segments of one broker."""
        [i] = self._pick(1)
        root = self.cluster.data_dir(i)
        # Unlike Path.glob, this skips the directory of a topic that is being deleted.
        segments = sorted(root / name for name in glob.glob("data/logs/*/*/*.log", root_dir=root))
        damaged = self.rng.sample(segments, min(4, len(segments)))
        for path in damaged:
            # The segment may be empty, or deleted by now.
            with contextlib.suppress(OSError, ValueError), open(path, "r+b") as file:
                file.seek(self.rng.randrange(path.stat().st_size - 8))
                file.write(self.rng.randbytes(8))
        return i, [str(path)[-36:] for path in damaged]

    def _brokers(self) -> list[int]:
        return sorted(set(self.cluster.processes) | self.cluster.killed)

    def _pick(self, n: int) -> list[int]:
        brokers = self._brokers()
        return self.rng.sample(brokers, min(n, len(brokers)))

    def _impair(self, inject: impairments.Inject) -> object:
        [i] = self._pick(1)
        stack = contextlib.ExitStack()
        description = stack.enter_context(inject(self.cluster, i, self.rng))
        self.undo.append(stack.close)
        return f"{i}: {description}"

    def _reboot(self, victims: list[int]) -> list[int]:
        for i in self._kill(victims):
            self.cluster.reboot(i)
        if self.unflushed and (len(victims) > 1 or self.cluster.config.alone):
            self.history.counts["power losses"] += 1
        return self._usually_restart(victims)

    def _usually_restart(self, victims: list[int]) -> list[int]:
        """May undo the last kill now instead of at the end of the round."""
        if self.rng.random() < 0.7:
            self.undo.pop()()
        return victims

    def _kill(self, victims: list[int]) -> list[int]:
        for i in victims:
            self.cluster.send(i, signal.SIGKILL)
        self.undo.append(lambda: self.cluster.revive(victims))
        return victims

    def _cut(self, links: list[tuple[int, int]], ports: str, replies: bool) -> object:
        for source, target in links:
            self.cluster.cut(source, target, ports, replies)
        self.undo.append(self.cluster.heal)
        return f"{links}, replies {'too' if replies else 'pass'}"
