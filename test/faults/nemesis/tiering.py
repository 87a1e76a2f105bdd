"""The checks of a tiered run: that it read from the archive, and that the archive is intact."""

import http.client
import subprocess
import time
from collections import defaultdict

from .clock import eventually
from .store import BROKER_SETTINGS
from .workload import Workload

METRICS_PORT = 9253
COLD_BYTES, EVICTED = "skein_archive_read_bytes_total", "skein_archive_evicted_offsets_total"
MUST_BE_ZERO = ("skein_archive_unreadable_total", "skein_archive_diverged_logs")


class Tiering:
    def __init__(self, w: Workload) -> None:
        self.w = w
        self.last: dict[tuple[str, str], float] = defaultdict(float)  # by host and metric

    def watch(self, host: str) -> None:
        """Sums a broker's counters across its restarts."""
        for name, value in _metrics(host).items():
            if name in MUST_BE_ZERO and value > 0 and self.last[host, name] == 0:
                self.w.history.violate("the archive seems damaged", f"{name} at {host}")
            elif name in (COLD_BYTES, EVICTED):
                before = self.last[host, name]
                self.w.history.counts[name] += int(value - before if value >= before else value)
            self.last[host, name] = value
        time.sleep(1)

    def check(self) -> None:
        history, cluster = self.w.history, self.w.cluster
        if not eventually(lambda: history.counts[COLD_BYTES] > 0 < history.counts[EVICTED], 10):
            history.violate("no cold reads", "the run did not read from the archive")

        def cut_is_recent() -> bool:
            ages = (_metrics(h).get("skein_backup_cut_age_seconds") for h in cluster.hosts())
            return any(age is not None and age < 10 for age in ages)

        if not eventually(cut_is_recent, self.w.recovery_seconds):
            history.violate("no recovery", "backups have stopped")
        verify = [cluster.binary, "backups", "verify"]
        result = subprocess.run(verify, env=BROKER_SETTINGS, capture_output=True, text=True)
        if result.returncode != 0:
            history.violate("the last backup is damaged", (result.stdout + result.stderr)[:1500])


def _metrics(host: str) -> dict[str, float]:
    """Returns the archive's metrics without labels, or none if the broker does not respond."""
    connection = http.client.HTTPConnection(host, METRICS_PORT, timeout=3)
    try:
        connection.request("GET", "/metrics")
        lines = connection.getresponse().read().decode().splitlines()
    except OSError, http.client.HTTPException:
        return {}
    finally:
        connection.close()
    samples = (s.split() for s in lines if s.startswith(("skein_archive_", "skein_backup_")))
    return {sample[0]: float(sample[-1]) for sample in samples}
