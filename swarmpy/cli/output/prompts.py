"""Interactive prompts: for keys and passphrases, and for confirming a drain.

Keys and passphrases are typed or piped in, because they must not appear on a command line.
"""

import getpass
import sys
from collections.abc import Iterable

from swarmpy import SyncClient
from swarmpy.cli.output import render
from swarmpy.core.findings.catalogue.nodes import (
    DRAIN_CANNOT_MOVE,
    DRAIN_LEAVES_PATH,
    DRAIN_LEAVES_UNUSED_VOLUMES,
    DRAIN_LEAVES_VOLUME,
    DRAIN_STARTS_EMPTY,
)
from swarmpy.core.model.volumes import (
    follows_tasks,
    keeps_tasks_waiting,
    volumes_empty_elsewhere,
)
from swarmpy.errors import InvalidInput, WrongState
from swarmpy.rpc.call_warnings import warn

MAX_LINE_CHARS = 4096


def prompt_secret(label: str) -> str:
    """Read a line from the terminal without echo, or from stdin if it is not a terminal.

    Raises:
        InvalidInput: the input is empty.
    """
    on_terminal = sys.stdin.isatty()
    text = getpass.getpass(f"{label}: ") if on_terminal else sys.stdin.readline(MAX_LINE_CHARS)
    text = text.rstrip("\r\n")
    if not text:
        raise InvalidInput(f"no {label} was given", remedy="type it, or pipe it to stdin")
    return text


def prompt_new_passphrase(label: str) -> str:
    """Prompt for a new passphrase, twice on a terminal. Raises InvalidInput."""
    first = prompt_secret(label)
    if sys.stdin.isatty() and prompt_secret(f"repeat {label}") != first:
        raise InvalidInput("the passphrases do not match; nothing was changed")
    return first


def confirm_drain(client: SyncClient, nodes: Iterable[str], *, force: bool = False) -> None:
    """Warn about local volumes, and require confirmation to drain nodes that have bound ones.

    Raises:
        WrongState: stdin is not a terminal, and `force` is not set.
        typer.Abort: the user declined.
    """
    holding = [node for node in nodes if _warn_about_volumes(client, node)]
    if not holding or force:
        return
    if not sys.stdin.isatty():
        raise WrongState(
            f"{holding[0]} has data that would stay on it, and there is no terminal to "
            "confirm the drain",
            remedy=f"to move the data: swarmpy node drain --move-volumes {holding[0]}; "
            f"to drain it anyway: swarmpy node drain --force {holding[0]}",
        )
    render.confirm("Drain?")


def _warn_about_volumes(client: SyncClient, node: str) -> bool:
    """Warn about the volumes that stay on a node. Return whether any is bound to it."""
    from swarmpy.cli.output.what_if import paths_only_on, report_loss, volumes_on  # noqa: PLC0415

    blocked = set(report_loss(client, node, is_drain=True).drain.blocked_volumes)
    found = [one for one in volumes_on(client, node) if not one.volume.removing]
    tasks = client.tasks(node=node)
    for path in paths_only_on(client, client.node(node).id):
        warn(DRAIN_LEAVES_PATH(path, node=node))
    rows = client.services().services if found else ()
    node_local = volumes_empty_elsewhere([summary.volume for summary in found], tasks, rows)
    for name, services in node_local.items():
        warn(DRAIN_STARTS_EMPTY(name, node=node, services=services))
    plain = [item for item in found if follows_tasks(item.volume)]
    if unused := sorted(item.volume.spec.name for item in plain if not item.users):
        warn(DRAIN_LEAVES_UNUSED_VOLUMES(*unused, node=node))
    used = {item.volume.spec.name for item in plain if item.users}
    if used & blocked:
        warn(DRAIN_CANNOT_MOVE(*sorted(used & blocked), node=node))
    if moving := sorted(used - blocked):
        render.note(
            f"these volumes move with their tasks: {', '.join(moving)}; keep {node} running until "
            f"swarmpy volume ls --host-paths --node {node} no longer lists them"
        )
    bound = [item for item in found if keeps_tasks_waiting(item.volume)]
    for summary in bound:
        waiting = f": {', '.join(summary.tasks)} will be down until the node is active again"
        name = summary.volume.spec.name
        warn(DRAIN_LEAVES_VOLUME(name, node=node, tasks_text=waiting if summary.tasks else ""))
    return bool(bound)
