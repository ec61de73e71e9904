"""Decides which nodes can run an image, given the platforms that it was built for."""

import re
from collections.abc import Iterable, Sequence

from swarmpy.core.container.images import digests_for
from swarmpy.core.model.events import node_display_name
from swarmpy.pb.objects_pb2 import Node, Service
from swarmpy.pb.types_pb2 import Platform

SYSTEMS = ("linux", "windows")
"""Images for any other system, such as WebAssembly, are left to the engine's runtime."""
_ALIASES = {"x86_64": "amd64", "x86-64": "amd64", "aarch64": "arm64"}
_ALSO_RUNS = {"amd64": "386", "arm64": "arm"}


def parse_platform(text: str) -> Platform:
    """Parse OS[/ARCHITECTURE[/VARIANT]] or ARCHITECTURE. Nodes do not report a variant."""
    system, _, rest = text.partition("/")
    architecture = rest.partition("/")[0]
    if not architecture and system not in SYSTEMS:
        system, architecture = "linux", system
    return Platform(os=system, architecture=_ALIASES.get(architecture, architecture))


def platform_name(platform: Platform) -> str:
    return f"{platform.os}/{platform.architecture}"


def has_engine(node: Node) -> bool:
    return node.description.engine.startswith("docker")


def has_engine_before(node: Node, version: tuple[int, int]) -> bool:
    """Return whether a node is known to have a Docker Engine that is older than this."""
    found = re.match(r"docker (\d+)\.(\d+)", node.description.engine)
    return found is not None and (int(found[1]), int(found[2])) < version


def can_run(node: Platform, image: Platform) -> bool:
    """Return whether a node's platform runs an image's without emulation."""
    architectures = {node.architecture, _ALSO_RUNS.get(node.architecture)}
    return node.os == image.os and image.architecture in architectures


def unable_warnings(image: str, platforms: Sequence[Platform], nodes: Iterable[Node]) -> list[str]:
    """Return a warning if any of the nodes can run none of an image's platforms."""
    names = sorted(
        node_display_name(node)
        for node in nodes
        if not any(can_run(node.description.platform, one) for one in platforms)
    )
    built_for = f"image {image} is for {', '.join(map(platform_name, platforms))}"
    more = f" and {len(names) - 5} more" if len(names) > 5 else ""
    return [f"{built_for} and cannot run on {', '.join(names[:5])}{more}"] if names else []


def node_platforms(reported: Iterable[str]) -> list[str]:
    """Return the platforms of the nodes that can run an image, from those at its registry.

    The result is empty if nothing is known. Attestations are listed as unknown/unknown.
    """
    images = [one for one in map(parse_platform, reported) if one.os in SYSTEMS]
    return sorted(
        {
            f"{image.os}/{architecture}"
            for image in images
            for architecture in (image.architecture, *_ALSO_RUNS)
            if image.architecture not in {"", "unknown"}
            and can_run(Platform(os=image.os, architecture=architecture), image)
        }
    )


def required_platforms(service: Service) -> list[str]:
    """Return the node platforms that can run all images of a service; empty for any platform.

    If the images have none in common, the first one decides, and the others fail to pull.
    """
    if not service.image_platforms:
        return []
    digests = set(digests_for(service).values())
    sets = [set(one.platforms) for one in service.image_platforms if one.digest in digests]
    return sorted(set.intersection(*sets) or sets[0]) if sets else []
