"""Adds a column for each release. The web server cannot store an order without it."""

import psycopg
from settings import DATABASE_URL, RELEASE

with psycopg.connect(DATABASE_URL) as db:
    db.execute("create table if not exists orders (id text primary key, processed_by int)")
    db.execute(f"alter table orders add column if not exists v{RELEASE} boolean")
