"""An HTTPS server for webhooks that tests define as functions."""

import base64
import contextlib
import json
import ssl
import tempfile
import threading
import time
from collections import defaultdict
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from swarmpy.security.certificates import Authority


@dataclass(frozen=True)
class Raw:
    """A response that is sent as it is."""

    code: int
    body: bytes = b""
    headers: dict[str, str] = field(default_factory=dict)


def encoded(data: bytes) -> str:
    return base64.b64encode(data).decode()


def issue(*hosts: str) -> tuple[str, bytes]:
    """Return a new `caBundle`, and the PEM of a certificate for `hosts` and of its key."""
    authority = Authority.create("webhooks", time.time())
    chain, key = authority.sign_api_server(hosts, ttl_s=86400, now_s=time.time())
    return encoded(authority.ca_certificate_pem), chain + key


def allow(_request=None, **fields):
    return {"allowed": True, **fields}


def deny(**status):
    return {"allowed": False, "status": status}


def patch(*operations):
    """Each operation is (op, path, value)."""
    data = json.dumps([{"op": op, "path": path, "value": value} for op, path, value in operations])
    return allow(patchType="JSONPatch", patch=encoded(data.encode()))


class WebhookServer(ThreadingHTTPServer):
    """A handler gets a review's request, and returns its response or a `Raw` one."""

    request_queue_size = 64

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.ca_bundle, pem = issue("127.0.0.1")
        self.handlers = {}
        self.requests = defaultdict(list)
        """Handler -> the requests that it got."""
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        with tempfile.NamedTemporaryFile() as file:
            file.write(pem)
            file.flush()
            self.tls.load_cert_chain(file.name)

    def client_config(self, handler):
        path = f"/{len(self.handlers)}"
        self.handlers[path] = handler
        return {"url": f"https://127.0.0.1:{self.server_port}{path}", "caBundle": self.ca_bundle}

    def finish_request(self, request, client_address) -> None:
        with contextlib.suppress(OSError), self.tls.wrap_socket(request, server_side=True) as tls:
            _Handler(tls, client_address, self)


class _Handler(BaseHTTPRequestHandler):
    disable_nagle_algorithm = True

    def do_POST(self) -> None:
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        request, handler = review.pop("request"), self.server.handlers[self.path.partition("?")[0]]
        self.server.requests[handler].append(request)
        response = handler(request)
        if not isinstance(response, Raw):
            body = json.dumps(review | {"response": {"uid": request["uid"], **response}})
            response = Raw(200, body.encode(), {"Content-Type": "application/json"})
        self.send_response(response.code)
        for name, value in (response.headers | {"Content-Length": len(response.body)}).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(response.body)

    def log_message(self, *_arguments) -> None:
        pass


@contextlib.contextmanager
def webhook_server():
    with WebhookServer() as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.05,))
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()
