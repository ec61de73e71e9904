"""Asks before a node is drained that has data of tasks which cannot run anywhere else, and warns
of data that other tasks would begin without.

Asks for what must not stand in a command line: keys and passphrases, typed or piped in.
"""

from __future__ import annotations

import getpass
import sys
from collections.abc import Iterable

import typer

from swarmpy import SyncClient
from swarmpy.cli.output import render
from swarmpy.core.model.volumes import begin_anew, is_bound
from swarmpy.errors import InvalidInput, WrongState

LINE_CHARS = 4096


def ask(what: str) -> str:
    """Return what is typed, unseen, on a terminal; else the next line of stdin.

    Raises:
        InvalidInput: there is nothing.
    """
    on_terminal = sys.stdin.isatty()
    text = getpass.getpass(f"{what}: ") if on_terminal else sys.stdin.readline(LINE_CHARS)
    text = text.rstrip("\r\n")
    if not text:
        raise InvalidInput(f"no {what} was given", remedy="type it, or pipe it in")
    return text


def ask_new_passphrase(what: str) -> str:
    """Return a new passphrase; on a terminal it is typed twice. Raises InvalidInput."""
    first = ask(what)
    if sys.stdin.isatty() and ask(f"{what} again") != first:
        raise InvalidInput("the two are not the same; nothing was changed")
    return first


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
