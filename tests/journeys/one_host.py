"""The events of a file that was written for one host: a second host, and the way back."""

import itertools
import re
import shlex
import shutil
from functools import partial

from tests.e2e.cluster import until
from tests.e2e.hosts import run
from tests.e2e.kubernetes.real_clients import tool
from tests.e2e.program_image import libraries_of, open_layer
from tests.journeys.sites import STACK, WAIT_S, ComposeSite, Site, SwarmSite

STANDBY = "  data:\n    x-swarmpy: {standby: {every: 30s, pool_size: 512m}}\n"
TRAEFIK = """
x-site: &site {image: "localhost:5000/nginx:1", command: busybox httpd -f -h /etc, restart: always}
services:
  proxy:
    image: traefik:3
    pull_policy: never
    command: traefik --providers.docker --providers.docker.exposedbydefault=false
      --entrypoints.web.address=:80 --global.checknewversion=false
    ports: ["80:80"]
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"]
    deploy: {update_config: {failure_action: rollback}}
"""


def join_first(site: Site) -> None:
    if isinstance(site, SwarmSite):
        site.joins_first = True


def lose_unused_host(site: Site) -> None:
    if isinstance(site, SwarmSite):
        [other] = site.other_hosts
        assert STACK not in other.docker("ps", "-a", "--format", '{{.Label "swarmpy.service"}}')
        site.power_off(other)


def move_out_in_and_out(site: SwarmSite) -> None:
    """Each move keeps every row, also after a standby has changed the volume's name."""
    compose = ComposeSite([site.host], site.directory / "compose", site.client)
    compose.record, compose.note = site.record, site.note
    site.swarmpy("stack", "rm", STACK)
    compose.deploy()
    until(lambda: site.client.sample().serves, WAIT_S, "Compose serves")
    compose.compose("down", "--timeout", "2")
    site.deploy()
    site.edit("compose.yaml", "  data:\n", STANDBY)
    site.deploy()
    until(lambda: site.client.sample().serves, WAIT_S, "the swarm serves")
    output = site.swarmpy("stack", "rm", STACK).stderr
    [line] = re.findall(r"data: \{.*\}", output)
    compose.edit("compose.yaml", "  data:\n", f"  {line}\n")
    compose.deploy()
    until(lambda: site.client.sample().serves, WAIT_S, "Compose serves from the pool")
    compose.compose("down", "--timeout", "2")
    [(command, name, copy)] = re.findall(r"docker (run .* (\S+):/from -v (\S+):/to .* /to)", output)
    _import_program(site, "busybox", {"cp": shutil.which("busybox")})
    site.host.docker(*shlex.split(command))
    compose.edit("compose.yaml", name, copy)
    compose.deploy()


def add_own_traefik(site: SwarmSite) -> None:
    """Its Docker provider sees one node, and all its sites answer."""
    programs = {"traefik": tool("SWARMPY_TEST_TRAEFIK")}
    _import_program(site, "traefik:3", programs)
    site_of = "  {0}: {{<<: *site, labels: [traefik.enable=true, 'traefik.http.routers.{0}.rule=Host(`{0}.test`)']}}\n"  # noqa: E501
    (file := site.directory / "own.yaml").write_text(TRAEFIK + "".join(map(site_of.format, "abc")))
    site.swarmpy("stack", "deploy", "--resolve-image=never", "-c", str(file), "own")
    for host, name in itertools.product(site.hosts, "abc"):
        url = f"http://{host.address}/hostname"
        get = host.inside("curl", "-sfm5", "--noproxy", "*", "-H", f"Host: {name}.test", url)
        until(partial(run, *get, check=False), 60, f"{name}.test answers on {host.name}")


def _import_program(site: Site, image: str, programs: dict[str, str]) -> None:
    archive = site.directory / "program.tar"
    with open_layer(archive) as tar:
        for name, path in programs.items():
            tar.add(path, f"bin/{name}")
        for path in libraries_of(programs.values()):
            tar.add(path)
    for host in site.hosts:
        host.docker("import", str(archive), image)
