"""Broker processes, their disks and the links between them."""

import base64
import functools
import http.client
import json
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import threading
import uuid
from pathlib import Path
from typing import Any, NamedTuple

from .clock import say
from .configs import Config
from .history import History

HOSTS = [f"127.0.0.{i + 1}" for i in range(6)]
HTTP_PORT, METRICS_PORT, KAFKA_PORT = 9250, 9253, 9092
POLARSTREAMS_PORT = 9252
BINARY_PORT = 9254
DATA_PORT, PEER_PORTS = "9256", "9255, 9256"
DISK_MIB = 400

# A broker must keep running on a full disk, but it cannot initialize an empty directory on one.
NEW_DISK_IS_FULL = b"db/SCHEMA: no space left on device\n"

# Each broker runs under a group id of its own, by which nftables marks the connections it dials.
FIRST_GID = 61000

ADMIN_PASSWORD = "password of admin"

# Runs a command in a mount namespace of its own, in which the file $0 is the machine's boot id.
WITH_BOOT_ID = 'mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$@"'

SLOW_DISK = [sys.executable, "-I", "-S", str(Path(__file__).with_name("slowdisk.py"))]


def basic_auth(user: str, password: str) -> dict[str, str]:
    return {"Authorization": "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()}


ADMIN = basic_auth("admin", ADMIN_PASSWORD)


def nft(command: str) -> None:
    subprocess.run(["nft", command], check=True)


@functools.cache
def inherited_environment(binary: str) -> dict[str, str]:
    """Omit the SKEIN_* variables that a broker would reject, such as SKEIN_SOAK."""
    usage = subprocess.check_output([binary, "serve", "--help"], text=True)
    settings = re.findall(r"\[(SKEIN_\w+)\]", usage)
    return {k: v for k, v in os.environ.items() if k in settings or not k.startswith("SKEIN_")}


class Response(NamedTuple):
    host: str
    status: int  # 0 without a complete response
    body: Any
    headers: dict[str, str]


def _request(
    host: str, port: int, method: str, path: str, body: str | bytes | None, headers: dict[str, str]
) -> Response:
    connection = http.client.HTTPConnection(host, port, timeout=6)
    try:
        connection.request(method, path, body, headers)
        response = connection.getresponse()
        data = response.read()
        decoded = json.loads(data) if data[:1] in (b"{", b"[") else data
        return Response(host, response.status, decoded, dict(response.headers))
    except OSError, http.client.HTTPException:
        return Response(host, 0, None, {})
    finally:
        connection.close()


class Cluster:
    """Up to six brokers, each with a tmpfs for its disk."""

    def __init__(
        self,
        binary: str,
        root: Path,
        config: Config,
        settings: dict[str, str],
        zones: bool,
        history: History,
    ) -> None:
        self.binary = binary
        self.root = root
        self.config = config
        self.settings = settings
        self.zones = zones
        self.history = history
        self.lock = threading.RLock()
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.killed: set[int] = set()  # stay down until revived
        self.size = 0
        self.epoch = 0

        nft("add table ip t")
        nft("add chain ip t cuts { type filter hook input priority 0; }")
        nft("add chain ip t loss { type filter hook input priority 0; }")
        nft("add chain ip t mark_dialer { type filter hook output priority 0; }")
        (root / "admin").write_text(ADMIN_PASSWORD)
        for i in range(max(config.sizes)):
            self.reboot(i)
            self.disk(i).mkdir()
            mount = ["mount", "-t", "tmpfs", "-o", f"size={DISK_MIB}m", "tmpfs", str(self.disk(i))]
            subprocess.run(mount, check=True)
            dialed = f"tcp dport {{ {PEER_PORTS} }} meta skgid {FIRST_GID + i}"
            nft(f"add rule ip t mark_dialer {dialed} ct mark set {i + 1}")

    def hosts(self) -> list[str]:
        return HOSTS[: self.size]

    def running_hosts(self) -> list[str]:
        """Includes the brokers that are decommissioning, which may still lead."""
        return [HOSTS[i] for i in sorted(self.processes)]

    def reboot(self, i: int) -> None:
        """Gives a broker another boot id from its next start on."""
        draft = self.root / "boot.new"
        draft.write_text(f"{uuid.uuid4()}\n")
        draft.rename(self.root / f"boot{i}")

    def disk(self, i: int) -> Path:
        return self.root / f"disk{i}"

    def data_dir(self, i: int) -> Path:
        return self.disk(i) / "skein"

    def sync_control(self, i: int) -> Path:
        """Returns the file that holds the delay of a broker's syncs."""
        return self.root / f"sync{i}"

    def read_control(self, i: int) -> Path:
        """Likewise for its reads. The file must exist when the broker starts."""
        return self.root / f"sync{i}.reads"

    def make_freezable(self, i: int) -> None:
        """Covers an unused disk with an ext4 image stored on it, since a tmpfs cannot be frozen."""
        image = self.disk(i) / "image"
        subprocess.run(["mkfs.ext4", image, f"{DISK_MIB}m"], check=True, capture_output=True)
        subprocess.run(["mount", "-o", "loop", image, self.disk(i)], check=True)

    def wipe(self, i: int) -> None:
        """Replaces a disk. A new one has free space, which an empty data directory needs."""
        shutil.rmtree(self.data_dir(i), ignore_errors=True)
        (self.disk(i) / "filler").unlink(missing_ok=True)

    def send(self, i: int, sig: signal.Signals) -> None:
        with self.lock:
            if i not in self.processes:
                return
            self.processes[i].send_signal(sig)
            if sig == signal.SIGKILL:
                self.killed.add(i)
                self.processes.pop(i).wait()

    def revive(self, victims: list[int]) -> None:
        with self.lock:
            for i in self.killed & set(victims):
                self._start(i)
            self.killed -= set(victims)

    def supervise(self) -> None:
        """Restarts brokers that exited and deletes the disks of those that were decommissioned."""
        with self.lock:
            for i in [i for i, process in self.processes.items() if process.poll() is not None]:
                status = self.processes.pop(i).returncode
                say(f"broker {i} exited with status {status}")
                if status == 0:
                    self.wipe(i)
                elif not self._log(i).endswith(NEW_DISK_IS_FULL):
                    self.history.violate("a broker exited", f"broker {i}, status {status}")
                if status != 0 or i < self.size:
                    self._start(i)

    def resize(self, size: int) -> None:
        with self.lock:
            self.size = size
            self.epoch += 1
            draft = self.root / "brokers.new"
            draft.write_text(f"# epoch {self.epoch}\n" + "\n".join(HOSTS[:size]) + "\n")
            draft.rename(self.root / "brokers")
            for i in set(range(size)) - set(self.processes) - self.killed:
                self._start(i)

    def cut(self, source: int, target: int, ports: str, replies: bool) -> None:
        """Drops what source sends on the connections that it dialed to target.

        With replies, it also drops what source sends on the connections that target dialed.
        """
        rule, on = "add rule ip t cuts ct mark", f"{{ {ports} }}"
        nft(f"{rule} {source + 1} ip daddr {HOSTS[target]} tcp dport {on} drop")
        if replies:
            nft(f"{rule} {target + 1} ip saddr {HOSTS[source]} tcp sport {on} drop")

    def heal(self) -> None:
        nft("flush chain ip t cuts")

    def http(
        self,
        method: str,
        path: str,
        body: dict[str, Any] | str | bytes | None = None,
        headers: dict[str, str] | None = None,
        host: str | None = None,
        port: int = HTTP_PORT,
    ) -> Response:
        """Sends one request, by default to a random broker. A dict is sent as JSON."""
        host = host or random.choice(self.hosts())
        is_sqs = path == "/"
        if not is_sqs and not path.startswith("/registry/"):
            path = "/v1" + path
        if isinstance(body, dict):
            body = json.dumps(body)
        return _request(host, port, method, path, body, headers or {})

    def probe(self, i: int, path: str) -> Response:
        return _request(HOSTS[i], METRICS_PORT, "GET", path, None, {})

    def save_goroutines(self, label: str) -> None:
        """Writes the stacks of each broker that responds next to its log."""
        for i in list(self.processes):
            stacks = self.probe(i, "/debug/pprof/goroutine?debug=1")
            if stacks.status == 200:
                (self.root / f"goroutines-{label}-{i}.txt").write_bytes(stacks.body)

    def save_data(self) -> None:
        """Copies the stopped brokers' data directories, whose disks vanish with the namespace."""
        for i in range(max(self.config.sizes)):
            if self.data_dir(i).exists():
                copy = self.root / f"data{i}"
                subprocess.run(["cp", "-a", "--sparse=always", self.data_dir(i), copy], check=False)

    def problems(self) -> str:
        """Returns "" if scaling has finished and `broker cluster verify` finds nothing."""
        surplus = [i for i in list(self.processes) if i >= self.size]
        if leaving := [i for i in surplus if not self._is_waiting_to_join(i)]:
            return f"{leaving} did not leave"
        verify = ["timeout", "60", self.binary, "cluster", "verify", "--broker", HOSTS[0]]
        result = subprocess.run(verify, capture_output=True, text=True)
        if result.returncode == 0 and f"{self.size} broker" in result.stdout:
            return ""
        return (result.stdout + result.stderr)[:1500] or "timed out"

    def _log(self, i: int) -> bytes:
        return (self.root / f"broker{i}.log").read_bytes()

    def _is_waiting_to_join(self, i: int) -> bool:
        """A broker that starts outside the list waits, and opens its data only once it is added."""
        log = self._log(i)
        return log.rfind(b"waiting to be added") > log.rfind(b"data directory opened")

    def _start(self, i: int) -> None:
        settings = {
            "SKEIN_AUTH": "optional",  # only the clients of the users log in
            "SKEIN_ADMIN_PASSWORD_FILE": str(self.root / "admin"),
            "SKEIN_DATA_DIR": str(self.data_dir(i)),
            "SKEIN_KAFKA_PORT": str(KAFKA_PORT),
            "SKEIN_TOPIC_AUTO_CREATE": "false",
            "SKEIN_PPROF": "true",
            "SKEIN_FLUSH": self.config.flush,
            "SKEIN_ZONE": "abc"[i % 3] if self.zones else "",
        }
        if self.config.alone:
            settings["SKEIN_BIND"] = HOSTS[0]
        else:
            settings |= {"SKEIN_ORDINAL": str(i), "SKEIN_BROKERS_FILE": str(self.root / "brokers")}
        machine = ["unshare", "--mount", "sh", "-c", WITH_BOOT_ID, str(self.root / f"boot{i}")]
        with open(self.root / f"broker{i}.log", "ab") as log:
            self.processes[i] = subprocess.Popen(
                [*machine, *SLOW_DISK, str(self.sync_control(i)), self.binary, "serve"],
                env=settings | self.settings | inherited_environment(self.binary),
                stdout=log,
                stderr=log,
                group=FIRST_GID + i,
                start_new_session=True,
            )
