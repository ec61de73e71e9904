"""Looks up which snapshots a deployment would have deleted."""

import asyncio
from contextlib import suppress
from typing import Final

from swarmpy.core.storage.backups.repositories import repository_for
from swarmpy.core.storage.backups.snapshots import owner_tags
from swarmpy.core.storage.policy_changes import Expiry, expiry, keeps_less
from swarmpy.core.validation.volumes import validate_volume
from swarmpy.errors import SwarmPyError
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.specs_pb2 import StackSpec

LISTING_TIMEOUT_S: Final = 8
"""A deployment does not depend on the repository. Without a listing, its warning has no numbers."""


async def expiring_snapshots(ctx: ManagerContext, spec: StackSpec) -> dict[str, Expiry]:
    """Return the effect of each smaller `keep`, by the volume's name."""
    view, found, listings = ctx.store.view, {}, {}
    with suppress(SwarmPyError, TimeoutError):
        async with asyncio.timeout(LISTING_TIMEOUT_S):
            for new in spec.volumes:
                stored = volume_finder(view)(new.name)
                if stored is None or not keeps_less(stored.spec, new):
                    continue
                validate_volume(new)
                repository = repository_for(Volume(spec=new), view.repositories)
                if repository.append_only:
                    found[new.name] = Expiry((), 0)
                    continue
                if repository.id not in listings:
                    tags, engine = owner_tags(view.cluster.id, repository), ctx.backup_engine()
                    listings[repository.id] = await engine.snapshots(repository.access, tags)
                rows = (stored, *view.volumes.by("made_like", new.name))
                found[new.name] = expiry(rows, listings[repository.id], stored.spec, new)
    return found
