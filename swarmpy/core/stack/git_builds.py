"""Decisions about the build of a Git commit: its node, its request, and what its log may show."""

import json
import re
from collections.abc import Collection, Iterable, Sequence
from typing import Final

from swarmpy.core.container.images import DOCKER_HUB
from swarmpy.core.container.platforms import has_engine
from swarmpy.core.model.events import node_display_name
from swarmpy.core.model.node import is_active, is_ready, task_obstacle
from swarmpy.core.stack.builds import BuildJob
from swarmpy.errors import Unavailable
from swarmpy.pb.builds_pb2 import BuildOption, BuildRequest
from swarmpy.pb.git_pb2 import GitCommit
from swarmpy.pb.objects_pb2 import Node, RegistryCredential

LABEL: Final = "swarmpy.build"
TIMEOUT_S: Final = 30 * 60
CACHE_MAX_BYTES: Final = 5 << 30
LOG_MAX_CHARS: Final = 8000
"""What is stored of a failed build's log."""
RUNNING_LOG_MAX_CHARS: Final = 64_000
SHORT_VALUE_CHARS: Final = 3


def build_node(nodes: Sequence[Node], leader_id: str, used_ids: Collection[str]) -> Node:
    """Return the node to build on. `used_ids` run the stack's tasks. Raises Unavailable.

    The choice does not depend on load, so that the next build finds the cache.
    """
    allowed = [node for node in nodes if _label(node) == "true"] or nodes
    if not (able := [node for node in allowed if not _obstacle(node)]):
        reasons = "; ".join(sorted(f"{node_display_name(x)}: {_obstacle(x)}" for x in allowed)[:5])
        remedy = f"repair one, or choose another: swarmpy node update NODE --label-add {LABEL}=true"
        raise Unavailable(f"no node can build ({reasons})", remedy=remedy)
    platforms = [node.description.platform for node in nodes if node.id in used_ids]
    return min(
        able,
        key=lambda node: (
            node.description.platform not in platforms,  # the tasks may have data there
            node.id == leader_id,
            node.HasField("manager"),
            -node.description.resources.memory_bytes,
            node.id,
        ),
    )


def _label(node: Node) -> str:
    return node.spec.labels.get(LABEL, "").lower()


def _obstacle(node: Node) -> str:
    """A node with the label builds even if it is drained, so that it can be kept for builds."""
    checks = (
        (_label(node) == "false", f"it has the label {LABEL}=false"),
        (not is_ready(node) or task_obstacle(node), "it is not ready"),
        (not has_engine(node), "it has no container engine"),
        (not is_active(node) and _label(node) != "true", "it is paused or drained"),
        (node.status.memory_pressure, "it is low on memory"),
        (node.status.disk_pressure, "it is low on disk space"),
    )
    return next((reason for applies, reason in checks if applies), "")


def build_request(
    namespace: str,
    jobs: Sequence[BuildJob],
    logins: Iterable[RegistryCredential],
    dockerfiles: Collection[str],
) -> BuildRequest:
    """Return the request, which has no image names and only the namespace's logins."""

    def rank(login: RegistryCredential) -> int:
        """Docker takes one login for each registry: the longest that a Dockerfile names."""
        prefix = login.registry.removeprefix(DOCKER_HUB).lstrip("/")
        return len(prefix) * (1 if any(f"{prefix}/" in text for text in dockerfiles) else -1)

    request = BuildRequest(
        namespace=namespace,
        timeout_s=TIMEOUT_S,
        cache_max_bytes=CACHE_MAX_BYTES,
    )
    request.logins.extend(sorted((x for x in logins if x.namespace == namespace), key=rank))
    indexes = {one.image: index for index, job in enumerate(jobs) for one in job.builds}
    for job in jobs:
        build = job.builds[0]
        request.steps.add(
            context=build.context,
            dockerfile=build.dockerfile,
            options=[BuildOption(name=name, values=x) for name, x in build.options.items()],
            secrets={name: data for name, data in build.secrets.items() if isinstance(data, bytes)},
            platforms=job.platforms,
            bases={name: indexes[image] for name, image in job.bases.items()},
        )
    return request


def redacted(log: str, private_values: Iterable[str]) -> str:
    """Return lines of a log without control characters, and without any line of these values."""
    lines = {line.strip() for value in private_values for line in value.splitlines()} - {""}
    lines |= {" ".join(line.split()) for line in lines}  # as a shell prints it without quotes
    lines |= {json.dumps(line, ensure_ascii=False)[1:-1] for line in lines}  # as errors quote it
    log = re.sub(r"\x1b\[[0-9;]*[A-Za-z]|[\x00-\x08\x0b-\x1f\x7f-\x9f]", "", log)
    for line in sorted(lines, key=lambda line: (-len(line), line)):
        if len(line) > SHORT_VALUE_CHARS:
            log = log.replace(line, "***")
        else:
            log = re.sub(rf"(?<![\w*]){re.escape(line)}(?![\w*])", "***", log)
    return log


class BuildLog:
    """The end of a build's output, and its position in the whole."""

    def __init__(self) -> None:
        self._tail = ""
        self._total_chars = 0

    def append(self, lines: str) -> None:
        self._tail = (self._tail + lines)[-RUNNING_LOG_MAX_CHARS:]
        self._total_chars += len(lines)

    def copy_to(self, commit: GitCommit, max_chars: int = RUNNING_LOG_MAX_CHARS) -> None:
        commit.build_log = self._tail[-max_chars:]
        commit.build_log_offset = self._total_chars - len(commit.build_log)
