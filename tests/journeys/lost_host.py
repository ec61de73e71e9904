"""The event in which the only host is destroyed, with a database in a project directory."""

import re
import shutil
import time

from swarmpy.core.model.binds import PROJECTS_DIRECTORY
from swarmpy.errors import AlreadyExists
from tests.e2e.cluster import until
from tests.journeys.events import edit_nginx_config
from tests.journeys.sites import WAIT_S, Site, SwarmSite

DATA = f"{PROJECTS_DIRECTORY}/shop/data"
FILE = f"{PROJECTS_DIRECTORY}/shop/app.db"
EDITS = [("compose.yaml", "- data:/data", "- ./data:/data"), ("compose.yaml", "  data:\n", "")]
EDITS += [
    ("compose.yaml", "- uploads:/uploads\n", "- uploads:/uploads\n      - ./app.db:/app.db\n")
]


def create_directory(site: Site) -> None:
    """The database's image does not run as root."""
    (site.project / "data").mkdir()
    (site.project / "data").chmod(0o777)
    (site.project / "app.db").touch()


def destroy_and_restore(site: SwarmSite) -> None:
    host = site.host
    repository, password = site.directory / "repository", site.directory / "password"
    repository.mkdir()
    password.write_text("a password for this test")
    site.edit("compose.yaml", "services:\n", "x-swarmpy: {backup: true}\nservices:\n")
    host.exec("sh", "-c", f"echo rows >{FILE}")
    deployed = site.swarmpy("stack", "deploy", "-c", str(site.project / "compose.yaml"), "shop")
    assert re.search(r"at least \d\d+ MiB .*BackupNeedsSpace", deployed.stderr)
    added = site.swarmpy(
        "repository", "add", "main", str(repository), "--password-file", str(password)
    )
    key = re.search(r"SWMBAK-\S+", added.stdout).group()
    began_s = time.time()
    for name in (DATA, FILE, f"{PROJECTS_DIRECTORY}/shop/nginx", "shop_uploads"):
        site.swarmpy("volume", "backup", name)

    def has_state_backup() -> bool:
        [row] = site.cluster.json(host, "repository", "ls")
        return bool(row.get("state_backup", {}).get("snapshot_id"))

    until(has_state_backup, WAIT_S, "the state has a backup")
    site.client.call("DELETE", "/orders")
    site.swarmpy("volume", "restore", DATA, code=AlreadyExists.exit_code)
    site.swarmpy("volume", "restore", DATA, "--force")

    site.power_off(host)
    site.record.restores.append((began_s, time.time()))
    host.reset_kernel_state()
    for name in ("swarmpy", "own", "data"):
        shutil.rmtree(host.root / name)
    site.prepare_host(host)
    for flags in (["--drill"], site.cluster._flags(host)):
        restore = ("restore", "--repository", str(repository), *flags)
        result = site.cluster.swarmpy(host, *restore, stdin=key, check=False)
        site.note(result.stdout + result.stderr)
        assert (result.returncode, DATA in result.stdout) == (0, True)
    until(lambda: site.client.sample().serves, WAIT_S, "the restored swarm serves")
    assert host.exec("cat", FILE).strip() == "rows"
    edit_nginx_config(site)
