"""Replaces test/service.py, which kafka-python's source package imports but does not contain."""

from dataclasses import dataclass


@dataclass
class ExternalService:
    """A broker that is already running."""

    host: str
    port: int


class SpawnedService:
    """Imported by the fixtures, but unused when KAFKA_URI is set."""
