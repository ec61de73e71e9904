"""`platform`: which nodes an image is for, such as linux/arm64."""

from __future__ import annotations

from swarmpy.manifest.reader import Reader
from swarmpy.pb.specs_pb2 import Placement

SYSTEMS = ("linux", "windows")
SAME = {"x86_64": "amd64", "x86-64": "amd64", "aarch64": "arm64"}


def read_platform(service: Reader, placement: Placement) -> None:
    """Keep the tasks to nodes of the service's platform."""
    text = service.text("platform")
    system, _, rest = text.partition("/")
    architecture = rest.partition("/")[0]
    if text and system not in SYSTEMS:
        if architecture:
            service.pass_over({"platform": "no node is one; it is up to the engine's runtime"})
            return
        system, architecture = "linux", text
    if text:
        placement.platforms.add(os=system, architecture=SAME.get(architecture, architecture))
