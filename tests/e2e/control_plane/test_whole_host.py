"""A node on a complete host: a real kernel and reboot, systemd, udev, cgroup v2 and the engine."""

import json
import shlex
import socket
import subprocess
import time

import pytest

from tests.e2e.cluster import until
from tests.e2e.systemd_guest import STEP_S, systemd_guest

pytestmark = pytest.mark.timeout(3600)

POLL_S = 3  # each poll takes time from the guest's only CPU
STACK = r"""
services:
  front:
    image: swarmpy/hello:1
    entrypoint: ["sh", "-c"]
    command:
      - |
        mkdir -p /www/cgi-bin
        printf '#!/bin/sh\necho\nwget -qO- http://back\n' >/www/cgi-bin/back
        chmod +x /www/cgi-bin/back
        exec httpd -f -p 80 -h /www
    stop_grace_period: 1s
    ports: ["8080:80"]
    networks: [inner]
  back:
    image: swarmpy/hello:1
    hostname: back
    networks: [inner]
networks:
  inner: {driver: overlay}
"""


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as server:
        return server.getsockname()[1]


def wait_until_serving(port):
    """Send requests from outside the guest. `front` forwards them to `back` over the overlay."""

    def serves():
        curl = ["curl", "-s", "-m", "20", "--noproxy", "*", f"127.0.0.1:{port}/cgi-bin/back"]
        time.sleep(POLL_S)
        return b"hello from back" in subprocess.run(curl, capture_output=True, check=False).stdout

    until(serves, STEP_S, "the stack serves")


def rp_filters(guest):
    """Return the value of each interface, once udev has handled all events."""
    output = guest.run("udevadm settle && cd /proc/sys/net/ipv4/conf && grep . */rp_filter")
    return dict(line.split("/rp_filter:") for line in output.splitlines())


def check_rp_filters(guest):
    values = rp_filters(guest)
    assert (values["default"], values["docker0"]) == ("0", "1"), "udev sets 1 on new interfaces"
    (bridge,) = (name for name in values if name.startswith("swb"))
    ours = {"swarmpy-nodes": "2", bridge: "2"}

    def are_loose():
        time.sleep(POLL_S)
        return ours.items() <= rp_filters(guest).items()

    until(are_loose, STEP_S, "rp_filter is 2 on the tunnel and the overlay's bridge")
    # udev may have run before the daemon set the values. Repeat its events to overwrite them.
    paths = " ".join(f"/sys/class/net/{name}" for name in ours)
    guest.run(f"udevadm trigger --action=add --settle {paths}")
    until(are_loose, STEP_S, "the daemon has restored rp_filter")


def check_unit(guest):
    output = guest.run("systemctl show swarmpy -p ActiveState,UnitFileState,NRestarts")
    assert set(output.split()) == {"ActiveState=active", "UnitFileState=enabled", "NRestarts=0"}


def test_a_stack_serves_again_after_a_reboot_of_the_whole_host(tmp_path_factory, image_file):
    port = free_port()
    with systemd_guest(tmp_path_factory.mktemp("guest"), {port: 8080}) as guest:
        assert guest.run("cat /proc/1/comm") == "systemd"
        engine = json.loads(guest.run("docker info --format '{{json .}}' 2>/dev/null"))
        assert int(engine["ServerVersion"].split(".")[0]) >= 28
        assert (engine["CgroupVersion"], engine["CgroupDriver"]) == ("2", "systemd")
        assert ["driver-type", "io.containerd.snapshotter.v1"] in engine["DriverStatus"]
        guest.run(f"docker load -qi {shlex.quote(str(image_file))}")

        guest.swarmpy("init")
        guest.run(f"echo {shlex.quote(STACK)} >/srv/stack.yaml")
        guest.swarmpy("stack", "deploy", "-c", "/srv/stack.yaml", "shop")
        wait_until_serving(port)
        check_unit(guest)
        check_rp_filters(guest)

        guest.reboot()
        wait_until_serving(port)
        check_unit(guest)
        check_rp_filters(guest)
