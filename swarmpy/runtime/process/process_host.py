"""What a node without an engine says of itself: its machine is all it has."""

from __future__ import annotations

import os
import platform
import socket

import psutil

from swarmpy import __version__
from swarmpy.pb.objects_pb2 import NodeDescription
from swarmpy.pb.types_pb2 import Platform, Resources
from swarmpy.runtime.go_names import go_architecture
from swarmpy.runtime.host_counts import host_counts


def describe_host(disk_bytes: int) -> NodeDescription:
    """Return the machine's name, platform and capacity, with the size of the disk for tasks."""
    return NodeDescription(
        hostname=socket.gethostname(),
        platform=Platform(os="linux", architecture=go_architecture(platform.machine())),
        resources=Resources(
            nano_cpus=(os.cpu_count() or 1) * 1_000_000_000,
            memory_bytes=psutil.virtual_memory().total,
            disk_bytes=disk_bytes,
            generic=host_counts(),
        ),
        engine="process",
        swarmpy_version=__version__,
    )
