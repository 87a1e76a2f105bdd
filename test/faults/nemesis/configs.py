"""The configurations that a run can test."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Config:
    sizes: tuple[int, ...] = (3, 4, 5)  # the first at the start, and the others by scaling
    flush: str = "always"
    tiered: bool = False

    @property
    def alone(self) -> bool:
        """Whether the broker runs without a broker list."""
        return self.sizes == (1,)


CONFIGS = {
    "single": Config(sizes=(1,)),
    "two": Config(sizes=(2,)),
    "three": Config(),
    "five": Config(sizes=(5, 4, 3)),
    "interval": Config(flush="interval"),
    "tiered": Config(tiered=True),
    "single-interval": Config(sizes=(1,), flush="interval"),
    "tiered-interval": Config(flush="interval", tiered=True),
}
