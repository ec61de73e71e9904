"""Changes objects as Kubernetes shows them, one after the other, and says so."""

from __future__ import annotations

import copy
import json
from collections.abc import Callable, Sequence

from swarmpy import SyncClient
from swarmpy.cli.kubectl.objects import look, matching
from swarmpy.cli.kubectl.targets import Target, read_targets
from swarmpy.cli.output.table import say
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.kind import Kind
from swarmpy.kubernetes.encode.selectors import Wanted
from swarmpy.kubernetes.update.rewrite import rewrite

Change = Callable[[Kind, Object], None]
"""Writes to the object that it is given. Raises InvalidInput where that cannot be done to it."""


def change_each(words: Sequence[str], wanted: Wanted, change: Change, done: str) -> None:
    """Change every object that is meant; `done` is what is said behind its name."""
    asked: list[Target] = read_targets(words)
    with SyncClient.connect() as client:
        picture = look(client, asked, wanted, ["stacks"])
        for kind, one in matching(picture, asked, wanted):
            after = copy.deepcopy(one)
            change(kind, after)
            if after != one:
                client.run(rewrite(client.client, picture, one, json.dumps(after), done))
            said = done if after != one else "unchanged"
            say([f"{kind.resource}/{one['metadata']['name']} {said}"])
