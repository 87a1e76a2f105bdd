"""What the Python programs share. See testPrograms."""

import os
import threading
from contextlib import closing
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlsplit

URL = os.environ["SKEIN_URL"]
NAME = os.environ["NAME"]
TIMEOUT = 20


class _Server(ThreadingHTTPServer):
    request_queue_size = 512


class Proxy(BaseHTTPRequestHandler):
    """Forwards requests to the broker. An instance serves one connection."""

    protocol_version = "HTTP/1.1"

    @classmethod
    def start(cls) -> str:
        server = _Server(("127.0.0.1", 0), cls)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        return f"http://127.0.0.1:{server.server_port}"

    def do_POST(self) -> None:
        self.forward(self.rfile.read(int(self.headers.get("Content-Length", 0))))

    do_GET = do_POST

    def before_response(self, status: int) -> None:
        """Called when the broker has responded."""

    def forward(self, body: bytes) -> None:
        with closing(HTTPConnection(urlsplit(URL).netloc)) as broker:
            broker.request(self.command, self.path, body, dict(self.headers))
            response = broker.getresponse()
            content = response.read()
        self.before_response(response.status)
        self.send_response_only(response.status)
        for name, value in response.getheaders():
            if name not in ("Transfer-Encoding", "Content-Length"):
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)
