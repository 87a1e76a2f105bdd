"""The object store of a tiered run: SeaweedFS, behind a proxy that injects faults."""

import contextlib
import enum
import http.client
import json
import os
import random
import socket
import subprocess
import sys
import threading
import time
from pathlib import Path

from .clock import eventually
from .history import History

HOST = "127.0.0.1"
PROXY_PORT, S3_PORT, MASTER_PORT, VOLUME_PORT, FILER_PORT = 8300, 8310, 8320, 8330, 8340
BUCKET, ACCESS_KEY, SECRET_KEY = "skein", "test-access-key", "test-secret-key"

BROKER_SETTINGS = {
    "SKEIN_ARCHIVE_URL": f"s3://{BUCKET}/nemesis",
    "SKEIN_ARCHIVE_ENDPOINT": f"http://{HOST}:{PROXY_PORT}",
    "SKEIN_ARCHIVE_REGION": "us-east-1",
    "SKEIN_ARCHIVE_ACCESS_KEY": ACCESS_KEY,
    "SKEIN_ARCHIVE_SECRET_KEY": SECRET_KEY,
    "SKEIN_LOCAL_RETENTION_AGE": "1s",
    "SKEIN_BACKUP_INTERVAL": "3s",
}

UNAVAILABLE = b"HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"

# SeaweedFS's components connect through sockets in /tmp that are named after their ports, so two
# runs would share them. The program is opened first, because the mount may hide it.
WITH_PRIVATE_TMP = """
    exec 3<"$(command -v "$0")" && mount --bind . /tmp && cd /tmp && exec /proc/self/fd/3 "$@"
"""


class Fault(enum.Enum):
    OUTAGE = "outage"  # a request gets 503 or a closed connection, and has no effect
    HANG = "hang"  # nothing passes until the fault ends, so a request may take effect very late
    LOSS = "lost response"  # most requests take effect, and then their connection closes


class Store:
    """The end of the network namespace stops SeaweedFS."""

    def __init__(self, root: Path, history: History) -> None:
        self.history = history
        self.fault: Fault | None = None
        _start_seaweedfs(root / "store")
        listener = socket.create_server((HOST, PROXY_PORT), backlog=512)
        threading.Thread(target=self._accept, args=[listener], daemon=True).start()

    def heal(self) -> None:
        self.fault = None

    def _accept(self, listener: socket.socket) -> None:
        while True:
            broker, _ = listener.accept()
            threading.Thread(target=self._serve, args=[broker], daemon=True).start()

    def _serve(self, broker: socket.socket) -> None:
        with broker, socket.create_connection((HOST, S3_PORT)) as server:
            for end in (broker, server):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)
            responses = threading.Thread(target=self._copy, args=[server, broker, True])
            responses.start()
            self._copy(broker, server, False)
            responses.join()

    def _copy(self, source: socket.socket, target: socket.socket, is_response: bool) -> None:
        with contextlib.suppress(OSError):
            while (data := source.recv(1 << 18)) and self._passes(source, is_response):
                target.sendall(data)
        # Only the direction ends, so the server still executes a request that was given up.
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR if is_response else socket.SHUT_WR)

    def _passes(self, source: socket.socket, is_response: bool) -> bool:
        fault = self.fault
        if fault is None or (fault is Fault.LOSS and (not is_response or random.random() < 0.3)):
            return True
        self.history.counts[f"store traffic hit by: {fault.value}"] += 1
        if fault is Fault.OUTAGE and not is_response and random.random() < 0.5:
            source.sendall(UNAVAILABLE)
        while fault is Fault.HANG and self.fault is Fault.HANG:
            time.sleep(0.05)
        return fault is Fault.HANG


def _start_seaweedfs(directory: Path) -> None:
    directory.mkdir()
    keys = [{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}]
    identity = {"name": "test", "credentials": keys, "actions": ["Admin"]}
    (directory / "s3.json").write_text(json.dumps({"identities": [identity]}))
    flags = f"""
        -dir=. -ip={HOST} -ip.bind={HOST} -master.telemetry=false -master.peers=none
        -master.port={MASTER_PORT} -master.volumeSizeLimitMB=1024
        -volume.port={VOLUME_PORT} -volume.max=1000 -volume.minFreeSpace=64MiB
        -filer.port={FILER_PORT} -filer.localSocket=filer.sock
        -s3 -s3.port={S3_PORT} -s3.config=s3.json -s3.localSocket=s3.sock
        -s3.iam=false -s3.port.iceberg=0
    """
    weed = ["unshare", "--mount", "sh", "-c", WITH_PRIVATE_TMP, os.getenv("SKEIN_WEED", "weed")]
    with open(directory / "output", "wb") as log:
        subprocess.Popen(
            [*weed, "-logtostderr", "server", *flags.split()],
            cwd=directory,
            env={"PATH": os.environ["PATH"], "HOME": "/tmp"},
            stdout=log,
            stderr=log,
        )

    def is_ready() -> bool:
        """The filer creates a bucket with its first file, and needs no signature."""
        created = _status(FILER_PORT, "PUT", f"/buckets/{BUCKET}/created") == 201
        return created and _status(S3_PORT, "GET", "/") != 0

    if not eventually(is_ready, 120):
        sys.exit(f"SeaweedFS did not start; see {directory}/output")


def _status(port: int, method: str, path: str) -> int:
    with contextlib.closing(http.client.HTTPConnection(HOST, port, timeout=10)) as connection:
        try:
            connection.request(method, path, b"x" if method == "PUT" else None)
            return connection.getresponse().status
        except OSError, http.client.HTTPException:
            return 0
