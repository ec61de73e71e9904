"""Reads the names of images: which registry they are at, and which digest they mean.

Source: https://pkg.go.dev/github.com/distribution/reference
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from swarmpy.core.model.pod import all_containers
from swarmpy.pb.specs_pb2 import TaskSpec

DOCKER_HUB = "docker.io"
_HUB_NAMES = frozenset({"index.docker.io", "registry-1.docker.io", DOCKER_HUB})
_DIGEST = re.compile(r"sha256:[0-9a-f]{64}|sha384:[0-9a-f]{96}|sha512:[0-9a-f]{128}")
_TAGGED = re.compile(r"[\w\[][\w.:\[\]-]*(/\w[\w.-]*)*(:\w[\w.-]*)?", re.ASCII)


def is_digest(text: str) -> bool:
    """Return whether `text` is a content digest such as "sha256:..."."""
    return _DIGEST.fullmatch(text) is not None


def is_tagged_name(image: str) -> bool:
    """Return whether `image` has the form [REGISTRY/]REPOSITORY[:TAG]."""
    return _TAGGED.fullmatch(image) is not None


def has_registry(image: str) -> bool:
    """Say whether a name begins with a registry's host."""
    first, slash, _ = image.partition("/")
    return bool(slash) and ("." in first or ":" in first or first == "localhost")


def registry_of(image: str) -> str:
    """Return the host, or host:port, of the registry that an image is at."""
    return registry_name(image.partition("/")[0]) if has_registry(image) else DOCKER_HUB


def registry_name(typed: str) -> str:
    """Return a registry as images name it: without a scheme and a path."""
    host = typed.strip().removeprefix("https://").removeprefix("http://").partition("/")[0].lower()
    return DOCKER_HUB if host in _HUB_NAMES else host


def repository_of(image: str) -> str:
    """Return an image's name without its tag and its digest."""
    name = image.partition("@")[0]
    path, colon, tag = name.rpartition(":")
    return path if colon and "/" not in tag else name


def pinned(image: str, digests: Mapping[str, str]) -> str:
    """Return the image to run for `image`, of which `digests` may know what it means."""
    digest = digests.get(image, "")
    return f"{repository_of(image)}@{digest}" if digest and "@" not in image else image


def images_of(task: TaskSpec) -> Iterator[str]:
    """Yield the images of a task's containers."""
    for container in all_containers(task):
        yield container.image
