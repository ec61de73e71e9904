"""`swarmpy unlock-key`: displays or rotates the key that unlocks managers."""

import random
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.lazy import command_app
from swarmpy.cli.output import render
from swarmpy.errors import TimedOut, Unavailable, WrongState
from swarmpy.security.operator_keys import UNLOCK_KEY

app = command_app()


@app.command()
def unlock_key(
    rotate: Annotated[
        bool,
        typer.Option("--rotate", help="Rotate the unlock key and the data keys that it protects."),
    ] = False,
    quiet: Annotated[bool, typer.Option("--quiet", "-q", help="Only display the key.")] = False,
) -> None:
    """Display or rotate the unlock key. Requires an unlocked manager."""
    with SyncClient.connect() as client:
        if rotate:
            with new_key() as key:
                client.rotate_unlock_key(key)
        else:
            key = client.unlock_key()
    if not key:
        raise WrongState("autolock is off: there is no unlock key", remedy=ENABLE_AUTOLOCK_HINT)
    if quiet:
        render.echo(key)
    else:
        show(key)


ENABLE_AUTOLOCK_HINT = "turn it on: swarmpy cluster update --autolock"


@contextmanager
def new_key() -> Iterator[str]:
    """Yield a new unlock key.

    If the update's outcome is unknown, the error includes the key, because the managers may already
    be locked with it.
    """
    key = UNLOCK_KEY.format(UNLOCK_KEY.create(random.SystemRandom()))
    try:
        yield key
    except (Unavailable, TimedOut) as error:
        raise type(error)(
            error.message,
            remedy="run swarmpy unlock-key once a manager responds; if all managers are "
            f"locked and the previous key does not work, the key is {key}",
        ) from error


def show(key: str) -> None:
    """Print the unlock key with instructions."""
    render.echo("\nTo unlock a manager after it restarts, run swarmpy unlock and enter this key:\n")
    render.echo(f"    {key}\n")
    render.echo(
        "Store it outside the swarm. Without it, the swarm stays locked permanently once all"
    )
    render.echo(
        "managers have restarted. swarmpy unlock-key shows it while any manager is unlocked."
    )
