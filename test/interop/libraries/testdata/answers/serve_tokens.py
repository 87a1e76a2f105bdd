"""Serves the Python backend's tokens at POST /JOB_ID, and prints its port."""

from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from importlib import import_module

backend = import_module("backend")  # the test saves it from the guide


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        token = backend.feed_token(self.path.removeprefix("/"))
        self.send_response_only(200)
        self.end_headers()
        self.wfile.write(token.encode())


server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
print(f"port {server.server_port}.", flush=True)
server.serve_forever()
