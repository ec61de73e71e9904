"""Gives the exited container of an earlier task to a new one, in place of creating a container.

The leader names that task (core/orchestrator/kept_containers.py), whose spec is the same. What
the node has added to the spec can differ, and an engine cannot change it in a container.
"""

from pathlib import Path

from swarmpy.runtime.docker.config import FIRST_TASK_LABEL, TASK_LABEL, ContainerPlan, Json
from swarmpy.runtime.task_files import remove_trees


def difference(inspected: Json, plan: ContainerPlan, sandbox_id: str) -> str:
    """Return what a container has that does not match a plan, or "" if it can be reused.

    `sandbox_id` is the current sandbox of its pod, if it is in one.
    """
    host, wanted = inspected["HostConfig"], plan.body["HostConfig"]
    if host["NetworkMode"].startswith("container:"):
        if host["NetworkMode"] != f"container:{sandbox_id}":
            return "pod"
    elif not _planned_addresses(plan).items() <= _addresses(inspected).items():
        return "address"
    if any((host.get(key) or None) != (wanted.get(key) or None) for key in ("PortBindings", "Dns")):
        return "node's address"
    volumes = {one.get("Source") for one in wanted["Mounts"] if one["Type"] == "volume"}
    mounted = {one.get("Name") for one in inspected["Mounts"] or ()}
    return "" if volumes <= {*mounted, "", None} else "volume"


def _planned_addresses(plan: ContainerPlan) -> dict[str, str]:
    first = plan.body.get("NetworkingConfig", {}).get("EndpointsConfig", {})
    return _by_network({**first, **plan.extra_networks})


def _addresses(inspected: Json) -> dict[str, str]:
    return _by_network(inspected["NetworkSettings"]["Networks"] or {})


def _by_network(endpoints: Json) -> dict[str, str]:
    return {
        name: (endpoint.get("IPAMConfig") or {}).get("IPv4Address", "")
        for name, endpoint in endpoints.items()
    }


def link_files(files: Path, inspected: Json) -> None:
    """Let a container find its latest task's configs and secrets where its first task's were."""
    labels = inspected["Config"]["Labels"]
    first, latest = files / labels.get(FIRST_TASK_LABEL, labels[TASK_LABEL]), labels[TASK_LABEL]
    if first.name == latest or not (files / latest).exists():
        return
    if first.resolve() != (files / latest).resolve():
        remove_trees(first)
        first.unlink(missing_ok=True)
        first.symlink_to(latest)


def remove_dangling_links(files: Path) -> None:
    for path in files.glob("*"):
        if path.is_symlink() and not path.exists():
            path.unlink(missing_ok=True)
