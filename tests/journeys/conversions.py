"""A release that migrates a SQLite file and then crashes."""

from __future__ import annotations

import re
import time

from tests.journeys.journey import Edit
from tests.journeys.sites import SwarmSite

CREATE = 'notes.execute("create table if not exists notes (text)")'
MIGRATE = 'notes.execute("alter table notes rename text to body"); raise SystemExit(3)'
OPEN = 'import sqlite3\nnotes = sqlite3.connect("/notes/notes.db")'
SQLITE: list[Edit] = [
    ("app/web.py", "app = Flask", f"{OPEN}\n{CREATE}\napp = Flask"),
    ("compose.yaml", "- uploads:/uploads\n", "- uploads:/uploads\n      - notes:/notes\n"),
    ("compose.yaml", "\nvolumes:\n", "\nvolumes:\n  notes:\n"),
]


def migrate_and_crash(site: SwarmSite) -> None:
    """The retries change nothing more. The site stays down until the printed command is run."""
    site.edit("app/web.py", CREATE, MIGRATE)
    file = str(site.project / "compose.yaml")
    output = site.swarmpy("stack", "deploy", "-c", file, "shop", code=4).stderr
    found = re.search(r"shop_web stays down.*/notes/notes\.db.*run: swarmpy ([\w ]+)", output)
    assert found, output
    time.sleep(15)
    assert not site.client.sample().serves
    site.swarmpy(*found[1].split())
