"""Releases that change the format of their data."""

import re
import time

from tests.journeys.events import NEXT_RELEASE
from tests.journeys.journey import Edit
from tests.journeys.sites import Site, SwarmSite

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
    assert re.search(r"shop_web stays down.*/notes/notes\.db", output), output
    found = re.search(r"next step: .*run: swarmpy ([\w ]+)", output)
    assert found, output
    time.sleep(15)
    assert not site.client.sample().serves
    site.swarmpy(*found[1].split())


def bad_worker(site: Site) -> None:
    """The new web may store an upload before the worker fails. It then stays, with that reason."""
    site.edit(*NEXT_RELEASE)
    site.edit("app/worker.py", "import time", "imprt time")
    if isinstance(site, SwarmSite):
        file = str(site.project / "compose.yaml")
        output = site.swarmpy("stack", "deploy", "-c", file, "shop", code=4).stderr
        for files in re.findall(r"shop_web \(it may have changed its data: ([^)]*)", output):
            site.record.blocking_uploads += re.findall(r"/uploads/([\w-]+)", files)
    else:
        site.deploy()
    time.sleep(10)


INHERITED_CHECK: Edit = (
    "app/Dockerfile",
    "COPY . .",
    "COPY . .\nHEALTHCHECK --interval=1s --retries=1 CMD [ ! -e /tmp/migrating ]",
)


def deploy_web_before_its_migration(site: SwarmSite) -> None:
    """Follow the remedy in the plan. The migration then fails its image's health check."""
    site.edit(*NEXT_RELEASE)
    slow = 'import time; open("/tmp/migrating", "w"); time.sleep(5)'
    site.edit("app/migrate.py", "from settings", f"{slow}\nfrom settings")
    file = str(site.project / "compose.yaml")
    plan = site.swarmpy("stack", "plan", "-c", file, "--service", "web", "shop", code=2)
    found = re.search(r"to run it first: swarmpy ([-\w ]+)", plan.stdout + plan.stderr)
    assert found, plan
    site.swarmpy(*found[1].split(), "--service", "worker", "-c", file)
