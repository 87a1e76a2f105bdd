"""A webhook receiver. It prints its port, and then a JSON line for each verified request."""

import json
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from cloudevents.core.bindings.http import HTTPMessage, from_http_event
from standardwebhooks.webhooks import Webhook, WebhookVerificationError

SECRET_FILE = Path(sys.argv[1])
PRINTING = threading.Lock()


class Receiver(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        headers = dict(self.headers)
        try:
            Webhook(SECRET_FILE.read_text()).verify(body, headers)
        except WebhookVerificationError:
            self.send_error(401)
            return
        event = from_http_event(HTTPMessage(headers, body))
        seen = {"id": event.get_id(), "subject": event.get_subject(), "data": event.get_data()}
        with PRINTING:
            print(json.dumps(seen), flush=True)
        self.send_response(204)
        self.end_headers()


server = ThreadingHTTPServer(("127.0.0.1", 0), Receiver)
print(server.server_port, flush=True)
server.serve_forever()
