"""Stores each order as a row and an uploaded file."""

import time
from pathlib import Path

from flask import Flask, request
from psycopg_pool import ConnectionPool
from settings import DATABASE_URL, RELEASE

UPLOADS = Path("/uploads")
STARTED = time.time()

app = Flask(__name__)
pool = ConnectionPool(DATABASE_URL, min_size=2, max_size=4, open=True)


def query(sql, *values):
    with pool.connection() as db:
        cursor = db.execute(sql, values)
        return cursor.fetchall() if cursor.description else None


@app.get("/health")
def health():
    return "ok"


@app.get("/")
def index():
    [[db_started]] = query("select pg_postmaster_start_time()::text")
    return {"release": RELEASE, "started": f"web {STARTED}, db {db_started}"}


@app.post("/orders/<key>")
def add_order(key):
    (UPLOADS / key).write_bytes(request.get_data())
    query(f"insert into orders (id, v{RELEASE}) values (%s, true)", key)
    return index()


@app.get("/orders")
def list_orders():
    return {
        "rows": dict(query("select id, processed_by from orders")),
        "uploads": {path.name: path.read_text() for path in UPLOADS.iterdir()},
    }


@app.delete("/orders")
def delete_orders():
    query("delete from orders")
    for path in UPLOADS.iterdir():
        path.unlink()
    return {}
