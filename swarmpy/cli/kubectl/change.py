"""Applies an in-place change to the Kubernetes form of objects and stores the result."""

import copy
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial

from swarmpy import SyncClient
from swarmpy.cli.guard import Guard
from swarmpy.cli.kubectl.objects import Target, fetch_snapshot, parse_targets, select_objects
from swarmpy.cli.output import render, time
from swarmpy.cli.output.table import write_lines
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.kind import ResourceType
from swarmpy.kubernetes.encode.selectors import Selection
from swarmpy.kubernetes.update.prepare import WriteOptions
from swarmpy.kubernetes.update.resource import ResourcePath
from swarmpy.kubernetes.update.writer import Writer

Change = Callable[[ResourceType, Object], None]
"""Modifies an object in place. Raises InvalidInput if the change does not apply to it."""


def change_objects(
    args: Sequence[str],
    selection: Selection,
    change: Change,
    outcome: str,
    guard: Guard | None = None,
) -> None:
    """Apply `change` to each selected object, and print its name with `outcome` or "unchanged".

    A change that can end a workload needs a `guard`.
    """
    targets: list[Target] = parse_targets(args)
    with SyncClient.connect() as client:
        cache = fetch_snapshot(client, targets, selection)
        for kind, obj in select_objects(cache, targets, selection):
            after = copy.deepcopy(obj)
            change(kind, after)
            if after != obj:
                write = partial(change_object, client, kind, obj, change, outcome)
                if guard is None:
                    write()
                else:
                    guard.run(write)
            result = outcome if after != obj else "unchanged"
            write_lines([f"{kind.resource}/{obj['metadata']['name']} {result}"])


def change_object(
    client: SyncClient, kind: ResourceType, obj: Object, change: Change, reason: str
) -> None:
    """Apply `change` to the current state of one object. `reason` is recorded with a revision."""

    def changed(current: Object) -> Object:
        change(kind, current)
        return current

    resource = replace(ResourcePath.of(kind, obj), uid=obj["metadata"]["uid"])
    writer = Writer(
        client.client, resource, WriteOptions(reason=reason, lenient=True), time.now_ms() / 1000
    )
    client.run(writer.change(changed))
    for warning in writer.warnings:
        render.warn(warning)
