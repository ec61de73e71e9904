"""An order service on PostgreSQL: `app.py web`, `app.py worker` or `app.py migrate`.

/release.json has the version, and the name of a fault to show. Version N stores orders in a column
that only its own migration adds, so it fails if it starts too early. Like many applications, it
starts slowly and exits at once on SIGTERM, whatever is in flight.
"""

import encodings.idna  # noqa: F401  # the image has only the modules that this file imports
import http.server
import json
import os
import signal
import socket
import struct
import sys
import time
import traceback  # noqa: F401
from pathlib import Path

START_S = 2
MIGRATION_S = 5


def execute(sql):
    """Run statements in one transaction, with PostgreSQL's simple query protocol."""
    startup = struct.pack("!I", 3 << 16) + b"user\0postgres\0\0"
    query = sql.encode() + b"\0"
    with socket.create_connection(("db", 5432), timeout=30) as db, db.makefile("rb") as replies:
        for kind, payload in ((b"", startup), (b"Q", query)):
            db.sendall(kind + struct.pack("!I", len(payload) + 4) + payload)
            reply = None
            while reply != b"Z":  # ReadyForQuery
                reply, length = struct.unpack("!cI", replies.read(5))
                body = replies.read(length - 4)
                if reply == b"E":
                    raise OSError(body.replace(b"\0", b" ").decode())
        db.sendall(b"X\0\0\0\4")


def migrate(version, fault):
    print(f"migrating to version {version}")
    execute("create table if not exists steps (number serial, step text, version int)")
    execute(f"insert into steps (step, version) values ('migrate', {version})")
    if fault == "migration":
        sys.exit(f"cannot add column v{version}: the table is locked")
    time.sleep(MIGRATION_S)
    execute(
        "create table if not exists orders (id text primary key, shipped bool);"
        f"alter table orders add column if not exists v{version} bool;"
        f"insert into steps (step, version) values ('migrated', {version})"
    )


def worker(version, _fault):
    execute(f"insert into steps (step, version) values ('worker', {version})")
    while True:
        execute(f"update orders set shipped = true, v{version} = true where shipped is null")
        time.sleep(2)


def web(version, fault):
    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self):
            if self.path == "/health":
                self.respond(503 if fault == "health" else 200)
            else:
                self.respond(500 if fault == "responses" else 200)

        def do_POST(self):
            order = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            time.sleep(order["duration_s"])
            if fault == "responses":
                return self.respond(500)
            try:
                execute(f"insert into orders (id, v{version}) values ('{order['id']}', true)")
            except OSError as error:
                print(error)
                return self.respond(500)
            return self.respond(200)

        def respond(self, status):
            body = f"version {version}".encode()
            self.send_response(status)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_):
            pass

    class Server(http.server.ThreadingHTTPServer):
        request_queue_size = 128

    execute(f"insert into steps (step, version) values ('web', {version})")
    print(f"version {version} cannot reach its cache" if fault == "health" else "starting")
    time.sleep(START_S)
    Server(("", 8000), Handler).serve_forever()


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    release = json.loads(Path("/release.json").read_text())
    role = {"web": web, "worker": worker, "migrate": migrate}[sys.argv[1]]
    role(release["version"], release["fault"])
