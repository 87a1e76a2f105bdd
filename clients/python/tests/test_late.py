"""A receive whose response is overdue costs its jobs no delivery."""

import threading
from collections.abc import Callable
from unittest.mock import patch

from brokers import eventually
from case import BrokerCase

from skeinmq import Job


class LateReceive(BrokerCase):
    """The response to the first receive is held until self.arrive is set."""

    def setUp(self) -> None:
        super().setUp()
        for patcher in (
            patch("skeinmq._cluster.ATTEMPT_TIMEOUT", 3600),  # so only the test ends the wait
            patch("skeinmq._source.ATTEMPT_TIMEOUT", 3600),
        ):
            patcher.start()
            self.addCleanup(patcher.stop)
        self.arrive = threading.Event()
        self.addCleanup(self.arrive.set)
        self.receives = 0
        self.late_client = self.faulty(self.fault, timeout=120)
        self.late_client.declare_queue(self.topic, self.topic, max_deliveries=1, lease=3600)
        self.client.produce(self.topic, "late")
        eventually(lambda: self.client.describe_queue(self.topic).backlog == 1)

    def fault(self, path: str, body: bytes) -> threading.Event | None:
        if "/receive" not in path:
            return None
        self.receives += 1
        return self.arrive if self.receives == 1 else None

    def work(
        self, handler: Callable[[Job], object], stop_timeout: float | None = None
    ) -> threading.Thread:
        return self.in_background(
            lambda: self.late_client.work(
                self.topic, self.topic, handler, stop=self.stop, stop_timeout=stop_timeout
            )
        )

    def check_released(self) -> None:
        jobs = self.client.receive(self.topic, self.topic, wait=20)
        self.assertEqual([(job.value, job.deliveries) for job in jobs], [("late", 1)])

    def test_busy_worker_releases_the_job(self) -> None:
        started = []

        def handle(job: Job) -> None:
            started.append(job.value)
            self.stop.wait()

        self.work(handle)
        eventually(lambda: self.receives > 1)
        self.client.produce(self.topic, "next")
        eventually(lambda: started)
        self.arrive.set()
        self.check_released()
        self.assertEqual(started, ["next"])

    def test_stopping_worker_waits_for_the_response(self) -> None:
        worker = self.work(lambda _: None)
        eventually(lambda: self.receives > 1)
        self.stop.set()
        worker.join(3)  # longer than its last receive
        self.assertTrue(worker.is_alive())
        self.arrive.set()
        worker.join()
        self.check_released()

    def test_stop_timeout_ends_the_wait_for_the_response(self) -> None:
        with patch("skeinmq._service._REPORT_SECONDS", 3600):
            worker = self.work(lambda _: None, stop_timeout=0.1)
            eventually(lambda: self.receives > 1)
            self.stop.set()
            worker.join()
        self.assertEqual(self.client.describe_queue(self.topic).leased, 1)
        self.arrive.set()
        self.check_released()

    def test_manual_receive_releases_the_job_after_close(self) -> None:
        def produce_next() -> None:
            eventually(lambda: self.receives > 1)
            self.client.produce(self.topic, "next")

        self.in_background(produce_next)
        jobs = self.late_client.receive(self.topic, self.topic, wait=5)
        self.assertEqual([job.value for job in jobs], ["next"])
        self.late_client.close()
        self.arrive.set()
        self.check_released()
