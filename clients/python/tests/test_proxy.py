"""Tests of the proxies that the environment sets. Each proxy also plays the broker."""

import asyncio
import os
import ssl
import subprocess
import tempfile
import threading
import unittest
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from unittest.mock import patch

from skeinmq import AsyncClient, Client, NotWritten, OutcomeUnknown
from skeinmq._http import Address

BROKER = "http://broker.invalid"


class Proxy(ThreadingHTTPServer):
    def __init__(self, scheme: str, tls: ssl.SSLContext) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.scheme = scheme
        self.tls = tls
        self.connections = 0
        self.polling = threading.Event()
        self.abandoned = threading.Event()
        if scheme == "https":
            self.socket = tls.wrap_socket(self.socket, server_side=True)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: Proxy

    def handle(self) -> None:
        self.server.connections += 1
        port = self.accept_socks() if self.server.scheme == "socks5" else 80
        if port == 80:
            super().handle()
            return
        self.serve_tls()

    def serve_tls(self) -> None:
        self.finish()
        with self.server.tls.wrap_socket(self.request, server_side=True) as self.request:
            self.setup()
            super().handle()

    def accept_socks(self) -> int:
        """Return the port that the client asks for."""
        self.rfile.read(3)
        self.wfile.write(b"\x05\x00")
        host_length = self.rfile.read(5)[-1]
        self.rfile.read(host_length)
        port = int.from_bytes(self.rfile.read(2), "big")
        self.wfile.write(b"\x05\x00\x00\x01" + bytes(6))
        return port

    def do_CONNECT(self) -> None:
        is_valid = self.request_version == "HTTP/1.1" and self.headers["Host"] == self.path
        if self.server.scheme != "http" or not is_valid:
            self.send_error(403)
            return
        self.send_response_only(200)
        self.end_headers()
        self.serve_tls()

    def do_GET(self) -> None:
        """Send one event of a stream, which stays open until the client leaves."""
        self.send_response_only(200)
        self.send_header("Content-Type", "text/event-stream")
        self.end_headers()
        position = b'"topic":"orders","partition":0,"offset":7,"timestamp":0'
        self.wfile.write(b'data: {%b,"key":null,"headers":[],"value":null}\n\n' % position)
        self.rfile.read()
        self.server.abandoned.set()
        self.close_connection = True

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        if "/receive" in self.path:
            self.server.polling.set()
            self.rfile.read()
            self.server.abandoned.set()
        elif "/dropped/" in self.path:
            self.close_connection = True
        else:
            body = b'[{"partition":0,"offset":7}]'
            self.send_response_only(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)


class Proxies(unittest.TestCase):
    def setUp(self) -> None:
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        command = (
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=proxy "
            "-addext subjectAltName=IP:127.0.0.1,DNS:broker.invalid -keyout key -out cert"
        )
        subprocess.run(command.split(), cwd=directory.name, check=True, capture_output=True)
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(f"{directory.name}/cert", f"{directory.name}/key")
        environment = patch.dict(os.environ, clear=True, SSL_CERT_FILE=f"{directory.name}/cert")
        environment.start()
        self.addCleanup(environment.stop)

    def start(self, scheme: str) -> Proxy:
        proxy = Proxy(scheme, self.tls)
        threading.Thread(target=proxy.serve_forever, args=(0.01,)).start()
        self.addCleanup(proxy.server_close)
        self.addCleanup(proxy.shutdown)
        os.environ["ALL_PROXY"] = f"{scheme}://127.0.0.1:{proxy.server_port}"
        return proxy

    def test_calls_share_a_connection(self) -> None:
        secure = "https://broker.invalid"
        cases = [("http", secure), ("https", BROKER), ("socks5", BROKER), ("socks5", secure)]
        for scheme, url in cases:
            proxy = self.start(scheme)
            with self.subTest(scheme=scheme, url=url), Client(url) as client:
                self.assertEqual(client.produce("orders", 1).offset, 7)
                self.assertEqual(client.produce("orders", 2).offset, 7)
                self.assertEqual(proxy.connections, 1)

    def test_stream(self) -> None:
        proxy = self.start("socks5")
        with Client(BROKER) as client:
            self.assertEqual(next(client.stream("orders")).offset, 7)
            self.assertTrue(proxy.abandoned.wait(20))

    def test_lost_response(self) -> None:
        self.start("socks5")
        with Client(BROKER, timeout=1) as client:
            self.assertRaises(OutcomeUnknown, client.produce, "dropped", 1)

    def test_rejected_tunnel(self) -> None:
        self.start("https")
        with Client("https://broker.invalid", timeout=0.2) as client:
            self.assertRaises(NotWritten, client.produce, "orders", 1)

    def test_untrusted_proxy(self) -> None:
        self.start("https")
        del os.environ["SSL_CERT_FILE"]
        with Client(BROKER) as client, self.assertRaises(NotWritten) as caught:
            client.produce("orders", 1)
        self.assertFalse(caught.exception.transient)

    def test_canceled_receive_disconnects(self) -> None:
        async def cancel(proxy: Proxy) -> None:
            async with AsyncClient(BROKER) as client:
                await client.produce("orders", 1)
                task = asyncio.create_task(client.receive("billing", "orders", wait=30))
                self.assertTrue(await asyncio.to_thread(proxy.polling.wait, 20))
                task.cancel()
                self.assertTrue(await asyncio.to_thread(proxy.abandoned.wait, 20))

        asyncio.run(cancel(self.start("https")))

    def test_no_proxy(self) -> None:
        self.start("https")
        for entry in ("broker.invalid", ".invalid", "*", BROKER, "all://*.invalid"):
            os.environ["NO_PROXY"] = f"other, {entry}"
            self.assertIsNone(Address(f"{BROKER}:9250").proxy, entry)
        for entry in ("", "https://broker.invalid", f"{BROKER}:1"):
            os.environ["NO_PROXY"] = f"other, {entry}"
            self.assertIsNotNone(Address(f"{BROKER}:9250").proxy, entry)
