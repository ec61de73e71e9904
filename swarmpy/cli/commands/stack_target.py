"""Notices Compose files that are deployed to the wrong context or under the wrong name."""

import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from swarmpy import SyncClient
from swarmpy.cli.output.findings import FindingPrinter
from swarmpy.client.deploy.checkout import read_checkout
from swarmpy.client.deploy.deployment import require_context
from swarmpy.client.deploy.preparation import compare_project
from swarmpy.client.transport.address import selected_context
from swarmpy.client.transport.targets import DEFAULT_CONTEXT
from swarmpy.core.findings.catalogue.origin import STACK_NAMED_LIKE_SERVICE
from swarmpy.errors import InvalidInput, NotFound, PermissionDenied, SwarmPyError
from swarmpy.pb.findings_pb2 import Finding

if TYPE_CHECKING:
    from swarmpy.manifest.load import LoadedStack


def check_target_of_invalid_files(
    connect: Callable[[], SyncClient],
    name: str | None,
    paths: Sequence[Path],
    printer: FindingPrinter,
) -> None:
    """Report a wrong context or project. With either, the files lack their stored variables.

    Raises:
        InvalidInput: `x-swarmpy.context` does not allow the context.
    """
    from swarmpy.manifest.load import declared_contexts, stack_name  # noqa: PLC0415  slow

    if not _can_read_again(paths):
        return
    try:
        stack = name or stack_name(paths, os.environ)
        allowed = declared_contexts(paths, stack, os.environ)
    except InvalidInput:  # the caller reports what is wrong with the files
        return
    context = selected_context()
    require_context(stack, context.name if context else DEFAULT_CONTEXT, allowed)
    with suppress(SwarmPyError):
        client = connect()
        checkout = client.run(read_checkout(paths, ()))
        printer.show(client.run(compare_project(client.client, stack, checkout)))


def mistaken_service_name(client: SyncClient, loaded: LoadedStack) -> list[Finding]:
    """Return a finding for `stack deploy web` that was typed like `docker compose up web`."""
    from swarmpy.manifest.load import stack_name  # noqa: PLC0415  slow to import

    name, paths = loaded.spec.name, loaded.compose_files
    if name not in loaded.service_names or _may_exist(client, name):
        return []
    if _can_read_again(paths) and name == stack_name(paths, os.environ):
        return []  # the command would create the same stack without its argument
    return [STACK_NAMED_LIKE_SERVICE(name)]


def _may_exist(client: SyncClient, stack: str) -> bool:
    try:
        with suppress(PermissionDenied):
            client.stack(stack)
    except NotFound:
        return False
    return True


def _can_read_again(paths: Sequence[Path]) -> bool:
    """A pipe can be read only once."""
    return bool(paths) and all(map(os.path.isfile, paths))
