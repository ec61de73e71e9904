"""Asks before a node is drained that has data of tasks which cannot run anywhere else, and warns
of data that other tasks would begin without.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable

import typer

from swarmpy import SyncClient
from swarmpy.cli.output import render
from swarmpy.core.model.local_data import begin_anew
from swarmpy.core.model.volumes import is_bound
from swarmpy.errors import WrongState


def ask_about_local_data(client: SyncClient, nodes: Iterable[str], *, force: bool = False) -> None:
    """Return when the nodes may be drained.

    Raises:
        WrongState: nobody can be asked, and `force` is not given.
        typer.Abort: the answer was no.
    """
    holding = [node for node in nodes if _warn(client, node)]
    if not holding or force:
        return
    if not sys.stdin.isatty():
        raise WrongState(
            f"{holding[0]} has data that cannot move, and nobody can be asked",
            remedy=f"to drain it all the same: swarmpy node drain --force {holding[0]}",
        )
    typer.confirm("Drain?", abort=True, err=True)


def _warn(client: SyncClient, node: str) -> bool:
    """Say what stays on a node; return whether tasks wait for some of it."""
    found = [one for one in client.volumes(node=node) if not one.volume.removing]
    own = begin_anew([one.volume for one in found], client.tasks(node=node))
    for name, services in own.items():
        render.warn(f"volume {name} stays on {node}: elsewhere {services} begins with an empty one")
    bound = [one for one in found if is_bound(one.volume)]
    for one in bound:
        waiting = f": {', '.join(one.tasks)} stops until that is active again"
        name = one.volume.spec.name
        render.warn(f"volume {name} is on {node} alone{waiting if one.tasks else ''}")
    return bool(bound)
