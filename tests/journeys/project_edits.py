"""Edits to the mounted configuration that arrive through Git, or after a drain."""

import shutil

from swarmpy.core.model.binds import PROJECTS_DIRECTORY
from tests.e2e.cluster import until
from tests.e2e.hosts import run
from tests.journeys.events import drain, edit_nginx_config
from tests.journeys.sites import STACK, WAIT_S, Site, SwarmSite


def commit_nginx_config(site: Site) -> None:
    """A commit cannot build, and the hosts have no registry, so it names the node's images."""
    if not isinstance(site, SwarmSite):
        edit_nginx_config(site)
        return
    [web] = site.host.docker("ps", "-qf", f"label=swarmpy.service={STACK}_web").split()
    site.host.docker("tag", site.host.docker("inspect", "-f", "{{.Image}}", web).strip(), "app:1")
    site.edit("compose.yaml", "build: ./app", "image: app:1\n  pull_policy: never")
    for image in ("nginx:1\n", "postgres:1\n"):
        site.edit("compose.yaml", image, f"{image}    pull_policy: never\n")
    site.swarmpy("stack", "follow", STACK, _commit(site))
    site.edit("nginx/default.conf", "X-Config 1", "X-Config 2")
    _commit(site)
    site.swarmpy("stack", "follow", STACK, "--now")


def drain_and_edit(site: SwarmSite) -> None:
    drain(site)
    listing = ("ls", "-A", f"{PROJECTS_DIRECTORY}/{STACK}")
    until(lambda: not site.host.exec(*listing), WAIT_S, "the old copy is removed")
    until(lambda: site.client.sample().serves, WAIT_S, "the other node serves")
    edit_nginx_config(site)


def _commit(site: Site) -> str:
    repository = str(shutil.copytree(site.project, site.directory / "git", dirs_exist_ok=True))
    git = ("git", "-C", repository, "-c", "user.name=test", "-c", "user.email=test@example.com")
    for command in ("init -q", "add -A", "commit -qm edit"):
        run(*git, *command.split())
    return repository
