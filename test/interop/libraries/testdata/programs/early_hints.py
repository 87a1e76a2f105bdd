"""Each write gets its own position through a proxy that sends interim responses."""

from _common import NAME, Proxy
from skeinmq import Client


class Hinting(Proxy):
    def forward(self, body: bytes) -> None:
        self.wfile.write(b"HTTP/1.1 103 Early Hints\r\nLink: </style.css>\r\n\r\n")
        super().forward(body)


client = Client(Hinting.start())
print([client.produce(NAME, n, partition=0).offset for n in range(20)])
