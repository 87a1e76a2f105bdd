"""Faults that leave a broker half working. Each lasts as long as its context."""

import math
import random
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import NamedTuple

from .cluster import HOSTS, PEER_PORTS, Cluster, nft

GRACE_SECONDS = 10  # how long the cluster may take to work around an impaired broker
RELAYED = "relayed"  # the condition of a broker with a broken link
BEHIND = "behind"  # that of a broker that does not keep up with a leader

LOSS_PERCENT = 30
MTU = 1400
NARROW_RATE = "2mbit"
NARROW_RECORD_BYTES = 40_000  # the canaries then send about 300 KB/s to each of three brokers
HUNG_SECONDS, WORKING_SECONDS = 3, 7
RUNNING_SECONDS, STOPPED_SECONDS = 0.015, 0.3

# Freezes the file system mounted at $0 until the standard input is closed.
FREEZE = """
mountpoint -q "$0" && fsfreeze --freeze "$0" || exit
trap '' PIPE TERM
echo frozen
read -r _
fsfreeze --unfreeze "$0"
"""


@contextmanager
def delayed_syncs(cluster: Cluster, i: int, seconds: float) -> Iterator[str]:
    cluster.sync_control(i).write_text(str(seconds))
    try:
        yield f"each sync takes {seconds} s"
    finally:
        cluster.sync_control(i).unlink(missing_ok=True)


def hung_disk(cluster: Cluster, i: int, _: random.Random) -> AbstractContextManager[str]:
    return delayed_syncs(cluster, i, math.inf)


def slow_disk(cluster: Cluster, i: int, rng: random.Random) -> AbstractContextManager[str]:
    return delayed_syncs(cluster, i, rng.choice([0.2, 0.4, 0.6, 0.8]))


@contextmanager
def frozen_disk(cluster: Cluster, i: int, _: random.Random) -> Iterator[str]:
    """Blocks writes too. The disk must have been made freezable.

    A process that writes to a frozen disk cannot be killed, so the thaw must happen even if this
    program is killed. It is left to a shell that outlives the run's network namespace.
    """
    command = ["unshare", "--net", "sh", "-c", FREEZE, str(cluster.disk(i))]
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True
    ) as shell:
        assert shell.stdout
        if not shell.stdout.readline():
            raise SystemExit(f"the disk of broker {i} could not be frozen")
        with delayed_syncs(cluster, i, math.inf):
            yield "writes and syncs block"


@contextmanager
def hung_reads(cluster: Cluster, i: int, _: random.Random) -> Iterator[str]:
    cluster.read_control(i).write_text("inf")
    try:
        yield "reads of its logs block"
    finally:
        cluster.read_control(i).write_text("")


@contextmanager
def intermittent_hangs(cluster: Cluster, i: int, _: random.Random) -> Iterator[str]:
    ended = threading.Event()

    def hang() -> None:
        while not ended.is_set():
            with delayed_syncs(cluster, i, math.inf):
                ended.wait(HUNG_SECONDS)
            ended.wait(WORKING_SECONDS)

    thread = threading.Thread(target=hang, daemon=True)
    thread.start()
    try:
        yield f"syncs block for {HUNG_SECONDS} s, then work for {WORKING_SECONDS} s"
    finally:
        ended.set()
        thread.join()


@contextmanager
def cut_link(cluster: Cluster, i: int, rng: random.Random) -> Iterator[str]:
    other = rng.choice([peer for peer in range(cluster.size) if peer != i])
    try:
        cluster.cut(i, other, PEER_PORTS, replies=True)
        cluster.cut(other, i, PEER_PORTS, replies=True)
        yield f"its link to broker {other} is cut"
    finally:
        cluster.heal()


def packet_loss(cluster: Cluster, i: int, _: random.Random) -> AbstractContextManager[str]:
    match = f"numgen random mod 100 < {LOSS_PERCENT}"
    return dropped_packets(i, match, f"{LOSS_PERCENT}% of the packets are lost")


def wrong_mtu(cluster: Cluster, i: int, _: random.Random) -> AbstractContextManager[str]:
    return dropped_packets(i, f"meta length > {MTU}", f"packets over {MTU} bytes are lost")


@contextmanager
def dropped_packets(i: int, match: str, description: str) -> Iterator[str]:
    """Drops packets in both directions of the broker's peer connections."""
    dialed = f"ct mark {i + 1}"
    accepted_in = f"ip daddr {HOSTS[i]} tcp dport {{ {PEER_PORTS} }}"
    accepted_out = f"ip saddr {HOSTS[i]} tcp sport {{ {PEER_PORTS} }}"
    try:
        for packets in (dialed, accepted_in, accepted_out):
            nft(f"add rule ip t loss {packets} {match} drop")
        yield description
    finally:
        nft("flush chain ip t loss")


@contextmanager
def narrow_link(cluster: Cluster, i: int, rng: random.Random) -> Iterator[str]:
    """Limits the broker's peer traffic in each direction, with a queue too short to delay pings."""
    queue = rng.choice(["24kb", "64kb"])
    dialed = f"ct mark {i + 1} ct direction"
    ports = f"{{ {PEER_PORTS} }}"
    classes = {
        "1:1": [f"{dialed} original", f"ip saddr {HOSTS[i]} tcp sport {ports}"],
        "1:2": [f"{dialed} reply", f"ip daddr {HOSTS[i]} tcp dport {ports}"],
    }
    _run("ip link set lo mtu 1500 gso_max_size 1500")
    _run("tc qdisc add dev lo root handle 1: htb")
    nft("add chain ip t narrow { type filter hook output priority 10; }")
    try:
        for name, matches in classes.items():
            _run(f"tc class add dev lo parent 1: classid {name} htb rate {NARROW_RATE}")
            _run(f"tc qdisc add dev lo parent {name} bfifo limit {queue}")
            for packets in matches:
                nft(f"add rule ip t narrow {packets} meta priority set {name}")
        yield f"its peer traffic is limited to {NARROW_RATE} each way, with a queue of {queue}"
    finally:
        nft("flush chain ip t narrow")
        _run("tc qdisc delete dev lo root")
        _run("ip link set lo mtu 65536 gso_max_size 65536")


def _run(command: str) -> None:
    subprocess.run(command.split(), check=True)


@contextmanager
def throttled_cpu(cluster: Cluster, i: int, _: random.Random) -> Iterator[str]:
    ended = threading.Event()

    def throttle() -> None:
        while not ended.wait(RUNNING_SECONDS):
            cluster.send(i, signal.SIGSTOP)
            time.sleep(STOPPED_SECONDS)
            cluster.send(i, signal.SIGCONT)

    thread = threading.Thread(target=throttle, daemon=True)
    thread.start()
    try:
        yield f"runs for {RUNNING_SECONDS} s, then stops for {STOPPED_SECONDS} s"
    finally:
        ended.set()
        thread.join()


# Impairs one broker. The context's value is a description for the log.
Inject = Callable[[Cluster, int, random.Random], AbstractContextManager[str]]


class Impairment(NamedTuple):
    inject: Inject
    causes: list[str]  # of which the cluster's status must report one
    grace_seconds: float = GRACE_SECONDS
    record_bytes: int = 0  # of random padding that the fault needs in order to show


IMPAIRMENTS = {
    "hung": Impairment(hung_disk, ["disk-stalled"]),
    "slow": Impairment(slow_disk, ["disk-slow"]),
    "loss": Impairment(packet_loss, ["network"]),
    "cpu": Impairment(throttled_cpu, ["cpu"]),
    "frozen": Impairment(frozen_disk, ["disk-stalled"]),
    "mtu": Impairment(wrong_mtu, ["network"], record_bytes=2 * MTU),
    "narrow": Impairment(narrow_link, [BEHIND, "network"], record_bytes=NARROW_RECORD_BYTES),
    "link": Impairment(cut_link, [RELAYED]),
    "reads": Impairment(hung_reads, ["disk-stalled"]),
    "intermittent": Impairment(intermittent_hangs, ["disk-slow", "disk-stalled"], 30),
}
DEFAULT_IMPAIRMENTS = [fault for fault in IMPAIRMENTS if fault not in ("frozen", "narrow")]
