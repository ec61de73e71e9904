"""Finds the standalone containers of attachments, and completes their network configuration.

The engine sets the DNS servers of a container only at its creation, and from version 25 on also its
MAC address. For a container that is connected later, both are set here.
"""

import contextlib
import fcntl
import socket
import struct
from functools import partial
from pathlib import Path

from docker import APIClient
from docker.errors import NotFound

from swarmpy.core.network.overlay import mac_of
from swarmpy.runtime.docker.config import Json
from swarmpy.runtime.docker.namespaces import run_in_namespace
from swarmpy.runtime.docker.network_config import network_name

SIOCGIFADDR, SIOCSIFHWADDR, ARPHRD_ETHER = 0x8915, 0x8924, 1


def static_addresses(client: APIClient, network_id: str) -> set[str]:
    """Return the addresses that containers, running or not, have requested on a network."""
    name = network_name(network_id)
    containers = client.containers(all=True, filters={"network": name})
    endpoints = (item["NetworkSettings"]["Networks"].get(name) or {} for item in containers)
    return {(item.get("IPAMConfig") or {}).get("IPv4Address", "") for item in endpoints}


def configure_connected(
    client: APIClient, container_id: str, network_id: str, address: str, gateway: str
) -> None:
    """Set a running container's MAC address and DNS server. Idempotent. Raises OSError."""
    inspected = _inspect(client, container_id)
    if inspected is None or not inspected["State"]["Running"]:
        return
    endpoint = inspected["NetworkSettings"]["Networks"].get(network_name(network_id))
    if endpoint is None:
        return
    if gateway not in (inspected["HostConfig"].get("Dns") or ()):
        _set_name_server(inspected, gateway, is_wanted=True)
    if endpoint["MacAddress"] != mac_of(address):
        run_in_namespace(inspected, "net", partial(_set_mac, address))


def remove_name_server(client: APIClient, container_id: str, gateway: str) -> None:
    """Undo `configure_connected` for a container that was disconnected. Raises OSError."""
    if (inspected := _inspect(client, container_id)) is not None:
        _set_name_server(inspected, gateway, is_wanted=False)


def _inspect(client: APIClient, container_id: str) -> Json | None:
    try:
        inspected: Json = client.inspect_container(container_id)
    except NotFound:
        return None
    return inspected


def _set_name_server(inspected: Json, gateway: str, *, is_wanted: bool) -> None:
    if not inspected["ResolvConfPath"]:  # it has never run
        return
    path, line = Path(inspected["ResolvConfPath"]), f"nameserver {gateway}\n".encode()
    with path.open("r+b") as file:  # in place, because the container has the file mounted
        lines = file.readlines()
        if (line in lines) != is_wanted:
            file.seek(0)
            file.write(b"".join([line, *lines] if is_wanted else (x for x in lines if x != line)))
            file.truncate()


def _set_mac(address: str) -> None:
    """Give the interface that has `address` the MAC address that other nodes send to."""
    mac = bytes.fromhex(mac_of(address).replace(":", ""))
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as control:
        for _, name in socket.if_nameindex():
            own = b""
            with contextlib.suppress(OSError):  # it has no address
                own = fcntl.ioctl(control, SIOCGIFADDR, struct.pack("40s", name.encode()))[20:24]
            if own == socket.inet_aton(address):
                request = struct.pack("16sH22s", name.encode(), ARPHRD_ETHER, mac)
                fcntl.ioctl(control, SIOCSIFHWADDR, request)
