"""A large request tells the broker when it will be given up. These tests need no broker."""

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from skeinmq import Client


def test_large_request_announces_its_timeout() -> None:
    announced: list[str | None] = []

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            announced.append(self.headers["Client-Timeout"])
            body = b'[{"topic":"t","partition":0,"offset":0,"generation":1,"timestamp":1}]'
            self.send_response_only(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        with Client(f"http://127.0.0.1:{server.server_port}", timeout=300) as client:
            for value in ("x" * 5000, "x" * 5000, "x"):
                client.produce("t", value)
        server.shutdown()
    assert announced == ["10000", "4500", None]  # a reused connection is abandoned sooner
