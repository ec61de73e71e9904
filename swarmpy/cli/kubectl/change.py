"""Applies an in-place change to the Kubernetes form of objects and stores the result."""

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
"""Modifies an object in place. Raises InvalidInput if the change does not apply to it."""


def change_each(words: Sequence[str], wanted: Wanted, change: Change, done: str) -> None:
    """Apply `change` to each selected object. Print `outcome` after the name of each
    changed one.
    """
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
