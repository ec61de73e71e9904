"""The applications and their steady clients. An order is a post, a message or a line."""

import base64
import contextlib
import json
from collections.abc import Iterable
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any
from urllib.parse import urlencode, urlsplit

from tests.e2e.cluster import until
from tests.journeys.applications.images import SYNAPSE_RELEASES
from tests.journeys.client import ERRORS, SET_UP_S, SITE_NAME, Client, Response, send
from tests.journeys.journey import Application
from tests.journeys.judge import Orders, Page

PROJECTS = Path(__file__).parent / "projects"
USER = "owner"
PASSWORD = "a-password-for-this-test"


class PlainTextClient(Client):
    """The query is an order. Each response has the release, and then all orders."""

    def _read(self, connection: HTTPConnection) -> Page:
        return self._query(connection)[0]

    def _write(self, connection: HTTPConnection, order: str) -> Page:
        return self._query(connection, order)[0]

    def _list_orders(self, connection: HTTPConnection) -> Orders:
        return self._query(connection)[1]

    def _query(self, connection: HTTPConnection, order: str = "") -> tuple[Page, Orders]:
        lines = send(connection, "GET", f"/?{order}").text.split()
        if not lines:
            raise HTTPException("empty response")
        return Page(release=int(lines[0])), _orders(lines[1:])


class WordPressClient(Client):
    pause_s = 1
    POSTS = "/?rest_route=/wp/v2/posts"
    TITLE = "A blog about orders"

    def _set_up(self, connection: HTTPConnection) -> None:
        _wait_for_page(connection, "/wp-admin/install.php")
        self._headers = {"Content-Type": "application/x-www-form-urlencoded"}
        settings = {
            "weblog_title": self.TITLE,
            "user_name": USER,
            "admin_password": PASSWORD,
            "admin_password2": PASSWORD,
            "admin_email": f"{USER}@{SITE_NAME}",
        }
        self._submit(connection, "/wp-admin/install.php?step=2", settings)
        login = self._submit(connection, "/wp-login.php", {"log": USER, "pwd": PASSWORD}, 302)
        cookies = (line.partition(";")[0] for line in login.headers.get_all("Set-Cookie"))
        self._headers["Cookie"] = "; ".join(cookies)
        nonce = self._submit(connection, "/wp-admin/admin-ajax.php?action=rest-nonce", {})
        self._headers["X-WP-Nonce"] = nonce.text

    def _read(self, connection: HTTPConnection) -> Page:
        if self.TITLE not in send(connection, "GET", "/").text:
            raise HTTPException("the front page lacks its title")
        return Page(release=1)

    def _write(self, connection: HTTPConnection, order: str) -> Page:
        self._submit(connection, self.POSTS, {"title": order, "status": "publish"}, 201)
        return Page(release=1)

    def _list_orders(self, connection: HTTPConnection) -> Orders:
        path = f"{self.POSTS}&_fields=slug&orderby=id&order=asc&per_page=100"
        found: list[str] = []
        while posts := send(connection, "GET", f"{path}&offset={len(found)}").json():
            found += [post["slug"] for post in posts]
        return _orders(found)

    def _submit(
        self, connection: HTTPConnection, path: str, form: dict[str, str], status: int = 200
    ) -> Response:
        return send(connection, "POST", path, urlencode(form), self._headers, status)


class WordPressMediaClient(WordPressClient):
    """An order is an upload: a file in one volume, and its row in another."""

    pause_s = 0.2
    MEDIA = "/?rest_route=/wp/v2/media"

    def _read(self, connection: HTTPConnection) -> Page:
        send(connection, "GET", "/wp-includes/js/wp-embed.js")
        return Page(release=1)

    def _write(self, connection: HTTPConnection, order: str) -> Page:
        headers = self._headers | {
            "Content-Type": "text/plain",
            "Content-Disposition": f"attachment; filename={order}.txt",
        }
        send(connection, "POST", self.MEDIA, order, headers, 201)
        return Page(release=1)

    def _list_orders(self, connection: HTTPConnection) -> Orders:
        path = f"{self.MEDIA}&_fields=slug,source_url&orderby=id&order=asc&per_page=100"
        rows: list[dict[str, str]] = []
        while page := send(connection, "GET", f"{path}&offset={len(rows)}").json():
            rows += page
            if len(page) < 100:
                break
        uploads = {}
        for row in rows:
            with contextlib.suppress(HTTPException):
                uploads[row["slug"]] = send(
                    connection, "GET", urlsplit(row["source_url"]).path
                ).text
        return Orders(dict.fromkeys(row["slug"] for row in rows), uploads)


class RabbitMQClient(Client):
    """Uses the management API, which waits for the broker's confirmation of each message."""

    pause_s = 0.5
    QUEUE = "/api/queues/%2F/orders"
    PERSISTENT = 2

    def _set_up(self, connection: HTTPConnection) -> None:
        _wait_for_page(connection, "/")
        self._call(connection, "PUT", self.QUEUE, {"durable": True}, 201)

    def _read(self, connection: HTTPConnection) -> Page:
        self._call(connection, "GET", self.QUEUE)
        return Page(release=1)

    def _write(self, connection: HTTPConnection, order: str) -> Page:
        message = {
            "routing_key": "orders",
            "properties": {"delivery_mode": self.PERSISTENT},
            "payload": order,
            "payload_encoding": "string",
        }
        response = self._call(connection, "POST", "/api/exchanges/%2F/amq.default/publish", message)
        if not response.json()["routed"]:
            raise HTTPException("the queue is missing")
        return Page(release=1)

    def _list_orders(self, connection: HTTPConnection) -> Orders:
        query = {"count": 100_000, "ackmode": "ack_requeue_true", "encoding": "auto"}
        messages = self._call(connection, "POST", f"{self.QUEUE}/get", query).json()
        return _orders(message["payload"] for message in messages)

    def _call(
        self,
        connection: HTTPConnection,
        method: str,
        path: str,
        body: Any = None,
        status: int = 200,
    ) -> Response:
        headers = {"Authorization": f"Basic {base64.b64encode(b'guest:guest').decode()}"}
        return send(connection, method, path, body and json.dumps(body), headers, status)


class SynapseClient(Client):
    pause_s = 1

    def _set_up(self, connection: HTTPConnection) -> None:
        _wait_for_page(connection, "/health")
        self._headers: dict[str, str] = {}
        account = {"username": USER, "password": PASSWORD, "auth": {"type": "m.login.dummy"}}
        token = self._call(connection, "POST", "register", account).json()["access_token"]
        self._headers["Authorization"] = f"Bearer {token}"
        room = self._call(connection, "POST", "createRoom", {"name": "orders"}).json()
        self._room = f"rooms/{room['room_id']}"

    def _read(self, connection: HTTPConnection) -> Page:
        return self._page(self._call(connection, "GET", f"{self._room}/messages?dir=b&limit=1"))

    def _write(self, connection: HTTPConnection, order: str) -> Page:
        path = f"{self._room}/send/m.room.message/{order}"
        return self._page(self._call(connection, "PUT", path, {"msgtype": "m.text", "body": order}))

    def _list_orders(self, connection: HTTPConnection) -> Orders:
        path = f"{self._room}/messages?dir=b&limit=1000"
        page = self._call(connection, "GET", path).json()
        events = page["chunk"]
        while "end" in page:
            page = self._call(connection, "GET", f"{path}&from={page['end']}").json()
            events += page["chunk"]
        return _orders(one["content"]["body"] for one in events if one["type"] == "m.room.message")

    def _call(
        self, connection: HTTPConnection, method: str, path: str, body: Any = None
    ) -> Response:
        path = f"/_matrix/client/v3/{path}"
        return send(connection, method, path, body and json.dumps(body), self._headers)

    def _page(self, response: Response) -> Page:
        version = response.headers["Server"].removeprefix("Synapse/")
        return Page(release=1 + SYNAPSE_RELEASES.index(version))


def _orders(ids: Iterable[str]) -> Orders:
    return Orders(rows=dict.fromkeys(ids), uploads=None)


def _wait_for_page(connection: HTTPConnection, path: str) -> None:
    def answers() -> bool:
        try:
            send(connection, "GET", path)
        except ERRORS:
            connection.close()
            return False
        return True

    until(answers, SET_UP_S, f"{connection.host} serves {path}")


BUSYBOX = Application(PROJECTS / "busybox", PlainTextClient)
DJANGO = Application(PROJECTS / "django", PlainTextClient)
RABBITMQ = Application(PROJECTS / "rabbitmq", RabbitMQClient)
SYNAPSE = Application(PROJECTS / "synapse", SynapseClient)
WORDPRESS = Application(PROJECTS / "wordpress", WordPressClient)
WORDPRESS_MEDIA = Application(PROJECTS / "wordpress", WordPressMediaClient)
