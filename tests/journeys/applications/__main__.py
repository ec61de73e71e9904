"""Opens a shell beside a SwarmPy host and a Compose host. scripts/applications runs it."""

import os
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

from tests.e2e import hosts
from tests.journeys.applications import images
from tests.journeys.applications.clients import PROJECTS
from tests.journeys.client import Client
from tests.journeys.registry import Registry
from tests.journeys.sites import PUBLISHED_PORT, ComposeSite, Site, SwarmSite
from tests.tiers.stage import installed_tools

WELCOME = """\
SwarmPy host: $SWARM ({swarm.address}). `swarmpy` and `docker` use it.
Compose host: $COMPOSE ({compose.address}).
`on-swarm COMMAND` and `on-compose COMMAND` run a command on a host.
Images below localhost:5000/: busybox {images}

    cd wordpress
    swarmpy stack deploy -c compose.yaml blog
    on-compose docker-compose up -d
    curl -i $SWARM:8080 $COMPOSE:8080

The hosts and this directory are removed when the shell exits.
"""


def run_shell(swarm_host: hosts.Host, compose_host: hosts.Host, directory: Path) -> int:
    registry = Registry(directory / "registry")
    registry.include(Registry(images.CACHE))
    images.add_busybox(registry)
    commands = directory / "bin"
    commands.mkdir()

    def start(kind: type[Site], host: hosts.Host, name: str) -> Site:
        site = kind([host], directory / name, Client(host.address, PUBLISHED_PORT, 5))
        site.install(registry, deploy=lambda _: None)
        script = commands / f"on-{name}"
        enter = shlex.join(host.inside("sh", "-c", 'cd "$0" 2>/dev/null; exec env "$@"'))
        variables = f"DOCKER_HOST={host.docker_host} DOCKER_BUILDKIT=0"
        script.write_text(f'#!/bin/sh\nexec {enter} "$PWD" {variables} "$@"\n')
        script.chmod(0o755)
        return site

    swarm = start(SwarmSite, swarm_host, "swarm")
    start(ComposeSite, compose_host, "compose")
    projects = shutil.copytree(PROJECTS, directory / "projects")
    swarm_host.mount_own_directory(str(projects))  # it does not see the workstation's files
    environment = swarm._environment | {
        "PATH": f"{commands}:{Path(sys.executable).parent}:{swarm._environment['PATH']}",
        "SWARM": swarm_host.address,
        "COMPOSE": compose_host.address,
        "no_proxy": "*",
    }
    names = " ".join(images.IMAGES)
    print(WELCOME.format(swarm=swarm_host, compose=compose_host, images=names), file=sys.stderr)
    shell = ["nsenter", f"--net={hosts.FABRIC_FILE}", "bash", "--norc", *sys.argv[1:]]
    return subprocess.run(shell, cwd=projects, env=environment, check=False).returncode


def main() -> int:
    if "SWARMPY_HOSTS_ROOT" not in os.environ:
        sys.exit("usage: scripts/applications [ARGUMENT OF BASH...]")
    tools = installed_tools()
    if "SWARMPY_TEST_DOCKER_COMPOSE" not in tools or not images.CACHE.exists():
        sys.exit("Compose or the images are missing: run scripts/install-test-tools on Debian")
    directory = hosts.ROOT.with_name("workstation")
    os.environ.update(tools, XDG_CONFIG_HOME=str(directory / "config"))
    for name in ("SWARMPY_CONTEXT", "SWARMPY_IDENTITY", "DOCKER_CONTEXT"):
        os.environ.pop(name, None)
    try:
        return run_shell(*hosts.create(2), directory)
    finally:
        hosts.down()


sys.exit(main())
