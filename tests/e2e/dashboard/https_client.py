"""A client for the hosted dashboard's login, actions and WebSockets, without a browser."""

import contextlib
import http.client
import json
import socket
import ssl
from dataclasses import dataclass, replace
from urllib.parse import urlsplit

from websockets.exceptions import ConnectionClosed

from tests.e2e.secure_websocket import connect

PORT = 9443


@dataclass
class HttpsClient:
    """Sends what the page would send, and verifies the server with `tls`."""

    tls: ssl.SSLContext
    address: str
    port: int = PORT
    name: str = ""
    source: str = "127.0.0.1"
    cookie: str = ""
    csrf: str = ""

    @property
    def authority(self) -> str:
        return f"{self.name or self.address}:{self.port}".removesuffix(":443")

    def socket(self) -> socket.socket:
        return socket.create_connection((self.address, self.port), 60, (self.source, 0))

    def request(self, path: str, body: object = None, **headers: str):
        """Return the response and its body. A body makes it a POST."""
        connection = http.client.HTTPConnection(self.authority)
        sent = {
            "Host": self.authority,
            "Origin": f"https://{self.authority}",
            "Content-Type": "application/json",
            "Cookie": self.cookie,
            "X-CSRF-Token": self.csrf,
        } | {name.replace("_", "-"): value for name, value in headers.items()}
        with contextlib.closing(connection), self.socket() as plain:
            connection.sock = self.tls.wrap_socket(plain, server_hostname=self.name or self.address)
            if body is None:
                connection.request("GET", path, headers=sent)
            else:
                connection.request("POST", path, json.dumps(body), sent)
            response = connection.getresponse()
            return response, response.read().decode()

    def status(self, path: str, body: object = None, **headers: str) -> int:
        try:
            return self.request(path, body, **headers)[0].status
        except OSError:
            return 0

    def log_in(self, path: str = "/auth/login", **credential: str) -> HttpsClient:
        response, body = self.request(path, credential)
        assert response.status == 200, body
        cookie = response.headers["Set-Cookie"].partition(";")[0]
        return replace(self, cookie=cookie, csrf=json.loads(body)["csrf_token"])

    def websocket(self, path: str = "/api/live?", origin: str = ""):
        return connect(
            f"wss://{self.authority}{path}&csrf={self.csrf}",
            sock=self.socket(),
            ssl=self.tls,
            origin=origin or f"https://{self.authority}",
            additional_headers={"Cookie": self.cookie},
            open_timeout=60,
        )

    def user(self) -> str | None:
        """Return the session's user, or None if the server asks for a login."""
        with self.websocket() as live:
            try:
                return json.loads(live.recv(60))["status"]["user"]
            except ConnectionClosed as closed:
                code = closed.rcvd.code
        assert code == 4401
        return None


def code_of(url: str) -> str:
    return urlsplit(url.strip()).fragment.removeprefix("/login?code=")
