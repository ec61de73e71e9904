"""Releases that are judged by their responses."""

import contextlib
import itertools
import json
import re
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from tests.journeys.client import ERRORS
from tests.journeys.events import NEXT_RELEASE, bad_release
from tests.journeys.journey import Edit
from tests.journeys.sites import SwarmSite

RELEASES = 10
VERDICT_S = 60
"""By then, a release whose pages fail has been rolled back."""
FRAGILE_PAGE: Edit = (
    "app/web.py",
    '@app.get("/health")',
    '@app.get("/page/<n>")\ndef page(n):\n    return {"page": int(n)}\n\n\n@app.get("/health")',
)
BROKEN_HOOK: Edit = (
    "app/web.py",
    '@app.get("/health")',
    '@app.before_request\ndef log_in():\n    request.path == "/health" or request.usr\n\n\n'
    '@app.get("/health")',
)


def write_and_fail(site: SwarmSite) -> None:
    """Each order stores its upload before it fails, so only a person may roll the release back."""
    bad_release(NEXT_RELEASE, ("app/web.py", "pool.connection", "pool.conection"), code=None)(site)
    site.expect_status("shop_web")
    time.sleep(10)  # the node compares the files
    output = site.swarmpy("status", "--format", "json", code=4).stdout
    found = re.search(r"(?s)/uploads/.*\[StaysDown\].*?swarmpy (\w+ rollback \w+)", output)
    assert found, output
    assert not site.client.sample().serves
    site.swarmpy(*found[1].split())


def good_releases_with_scanner(site: SwarmSite) -> None:
    """From the first release on, another client requests missing pages and one that fails."""
    done, errors = threading.Event(), Counter[str]()

    def scan() -> None:
        paths = itertools.cycle(("/missing", "/page/x", "/missing.php"))
        while not done.wait(0.1):
            try:
                site.client.call("GET", next(paths))
            except ERRORS as error:
                errors[str(error)] += 1

    with ThreadPoolExecutor(1) as pool, contextlib.ExitStack() as stack:
        stack.callback(pool.submit(scan).result)
        stack.callback(done.set)
        for release in range(1, RELEASES + 1):
            site.edit("app/settings.py", f"RELEASE = {release}", f"RELEASE = {release + 1}")
            site.deploy()
            time.sleep(VERDICT_S if release in {1, RELEASES} else 0)
            status = json.loads(site.swarmpy("status", "--format", "json").stdout)
            assert not status["swarm"].get("problems")
    site.note(f"the scanner got {dict(errors)}")
    assert errors["500"] > 100
    history = json.loads(site.swarmpy("stack", "history", "shop", "--format", "json").stdout)
    assert [row["outcome"] for row in history[-RELEASES:]] == ["succeeded"] * RELEASES
