"""Real applications return to a restore point while a client writes to them."""

import contextlib
import re
import shlex
import shutil
import time

import pytest

from tests.e2e import hosts
from tests.e2e.cluster import until
from tests.journeys.applications import images
from tests.journeys.applications.clients import SYNAPSE, WORDPRESS_MEDIA
from tests.journeys.registry import Registry
from tests.journeys.sites import PUBLISHED_PORT, STACK, WAIT_S, SwarmSite
from tests.journeys.test_journeys import require_sandbox

pytestmark = [pytest.mark.hosts, pytest.mark.long, pytest.mark.timeout(1500)]

FILE = "compose.yaml"
BACKUP = ("\nservices:\n", '\nx-swarmpy: {backup: {schedule: "@yearly"}}\nservices:\n')
REQUEST_S = 30
ROUNDS = 3


@pytest.fixture
def start(tmp_path, monkeypatch):
    """Return a function that deploys an application with backups, and starts its client."""
    require_sandbox()
    if not (shutil.which("docker-registry") and images.CACHE.exists()):
        pytest.skip("the images are not built: run scripts/install-test-tools applications as root")
    monkeypatch.setenv("SWARMPY_KEY_DIR", str(tmp_path / "keys"))
    registry = Registry(tmp_path / "registry")
    registry.include(Registry(images.CACHE))
    password = tmp_path / "password"
    password.write_text("a password for this test")

    def start(application, edits=(), workers=0):
        stack.callback(hosts.down)
        created = hosts.create(1 + workers)
        client = application.client(created[0].address, PUBLISHED_PORT, REQUEST_S)
        site = SwarmSite(
            created, tmp_path / "site", client, ["worker"] * workers, application.project
        )
        stack.callback(lambda: print(site.logs(), site.timeline(), sep="\n"))
        for edit in (BACKUP, *edits):
            site.edit(FILE, *edit)
        site.install(registry, deploy=lambda _: None)
        location = str(tmp_path / "repository")
        run(site, "repository", "add", "main", location, "--password-file", str(password))
        deploy(site)
        stack.enter_context(client.running())
        return site

    with contextlib.ExitStack() as stack:
        yield start


def run(site, *args):
    result = site.swarmpy(*args)
    output = result.stdout + result.stderr
    assert result.returncode == 0, output
    return output


def deploy(site):
    return run(site, "stack", "deploy", "-c", str(site.project / FILE), STACK)


def printed_restore(output):
    """Return the arguments of the restore command that another command has printed."""
    [command] = re.findall(rf"swarmpy (stack restore {STACK} \w+)", output)
    return shlex.split(command)


def stored(site, release=1):
    """Wait until the site serves reads and writes, and return what it has stored."""
    samples = []

    def serves():
        samples.append(site.client.sample())
        return samples[-1].serves

    until(serves, WAIT_S, "the site serves")
    assert {page.release for page in samples[-1].pages} == {release}
    return samples[-1].orders


def acknowledged(site, since_s=0):
    requests = [one for one in site.client.requests if one.began_s > since_s]
    orders = {one.order for one in requests if one.order and one.page}
    assert orders
    return orders


def test_one_command_undoes_an_upgrade_of_synapse_and_a_second_undoes_that(start):
    site = start(SYNAPSE)
    stored(site, release=1)
    before_upgrade = acknowledged(site)
    site.edit(FILE, *images.SYNAPSE_RELEASES)
    go_back = printed_restore(deploy(site))
    upgraded_s = time.time()
    stored(site, release=2)
    after_upgrade = acknowledged(site, upgraded_s)

    undo = printed_restore(run(site, *go_back, "--force"))
    restored_s = time.time()
    messages = stored(site, release=1).rows.keys()
    assert before_upgrade <= messages
    assert after_upgrade.isdisjoint(messages)
    after_restore = acknowledged(site, restored_s)
    pages = {one.order: one.page for one in site.client.requests if one.order and one.page}
    of_new_release = {order for order, page in pages.items() if page.release == 2}

    run(site, *undo, "--force")
    messages = stored(site, release=2).rows.keys()
    assert before_upgrade | of_new_release <= messages
    assert after_restore.isdisjoint(messages)


def placed(service, hostname):
    line = f"\n  {service}:\n"
    return (
        line,
        f"{line}    deploy: {{placement: {{constraints: [node.hostname == {hostname}]}}}}\n",
    )


@pytest.mark.parametrize("workers", [0, 1], ids=["one-host", "two-hosts"])
def test_wordpress_under_uploads_is_restored_with_the_file_of_every_row(start, workers):
    edits = [placed("web", "h1"), placed("db", "h2")] if workers else []
    site = start(WORDPRESS_MEDIA, edits, workers)
    for _ in range(ROUNDS):
        before = stored(site).rows.keys()
        began_s = time.time()
        run(site, "stack", "backup", STACK)
        saved_s = time.time()
        during = [one for one in site.client.requests if one.began_s > began_s]
        assert any(one.order for one in during)
        assert [one.error for one in during if one.error] == []
        stored(site)
        after = acknowledged(site, saved_s)

        run(site, "stack", "restore", STACK, "--force")
        restored = stored(site)
        assert before <= restored.rows.keys()
        assert after.isdisjoint(restored.rows)
        assert restored.uploads == {order: order for order in restored.rows}
        # A file is written before its row, so each restore can leave one file without a row.
        with site.client.only_reading():
            files = site.exec("web", "find", "wp-content/uploads", "-name", "*.txt").split()
        orders = {file.rpartition("/")[2].removesuffix(".txt") for file in files}
        assert len(orders - stored(site).rows.keys()) <= ROUNDS
