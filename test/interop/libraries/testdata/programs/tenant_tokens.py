"""Concurrent writes each carry the token of their own context."""

import asyncio
import re
from contextvars import ContextVar

from _common import NAME, Proxy
from skeinmq import AsyncClient

tenant: ContextVar[str] = ContextVar("tenant")
seen: set[tuple[str, str]] = set()


class Gateway(Proxy):
    def forward(self, body: bytes) -> None:
        for value in re.findall(r"tenant-\d", body.decode()):
            seen.add((value, self.headers["Authorization"]))
        del self.headers["Authorization"]
        super().forward(body)


async def main() -> None:
    async def produce(name: str) -> None:
        tenant.set(name)
        await client.produce(NAME, name, key="shared")

    async with AsyncClient(Gateway.start(), token=tenant.get) as client:
        await asyncio.gather(*(produce(f"tenant-{n}") for n in range(5)))


asyncio.run(main())
print(sorted(seen))
