"""A shop that counts orders in PostgreSQL. A POST request adds one."""

import os
import signal
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import psycopg

GREETING = "Welcome"


def query(sql: str) -> int:
    with psycopg.connect(os.environ["DATABASE_URL"]) as db:
        db.execute("CREATE TABLE IF NOT EXISTS orders (id serial)")
        return db.execute(sql).fetchone()[0]


class Shop(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        if self.path == "/health":
            self.reply("ok")
        else:
            count = query("SELECT count(*) FROM orders")
            self.reply(f"{GREETING}! Orders: {count}")

    def do_POST(self) -> None:
        query("INSERT INTO orders DEFAULT VALUES RETURNING id")
        sys.stdout.write("received an order\n")
        self.reply("Thank you!")

    def reply(self, text: str) -> None:
        self.send_response_only(200)
        self.end_headers()
        self.wfile.write(f"{text}\n".encode())


signal.signal(signal.SIGTERM, lambda *_: sys.exit())
ThreadingHTTPServer(("", 8000), Shop).serve_forever()
