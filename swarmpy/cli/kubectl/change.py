"""Applies an in-place change to the Kubernetes form of objects and stores the result."""

from __future__ import annotations

import copy
import json
from collections.abc import Callable, Sequence

from swarmpy import SyncClient
from swarmpy.cli.kubectl.objects import Target, fetch_snapshot, parse_targets, select_objects
from swarmpy.cli.output.table import write_lines
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.kind import ResourceType
from swarmpy.kubernetes.encode.selectors import Selection
from swarmpy.kubernetes.update.rewrite import write_back

Change = Callable[[ResourceType, Object], None]
"""Modifies an object in place. Raises InvalidInput if the change does not apply to it."""


def change_objects(args: Sequence[str], selection: Selection, change: Change, outcome: str) -> None:
    """Apply `change` to each selected object. Print `outcome` after the name of each
    changed one.
    """
    targets: list[Target] = parse_targets(args)
    with SyncClient.connect() as client:
        picture = fetch_snapshot(client, targets, selection, ["stacks"])
        for kind, obj in select_objects(picture, targets, selection):
            after = copy.deepcopy(obj)
            change(kind, after)
            if after != obj:
                client.run(write_back(client.client, picture, obj, json.dumps(after), outcome))
            result = outcome if after != obj else "unchanged"
            write_lines([f"{kind.resource}/{obj['metadata']['name']} {result}"])
