"""The permissions of a stack's restore, which are checked at its start and at its commit point."""

from swarmpy.core.auth.rbac import EVERYTHING
from swarmpy.core.model.volumes import describe
from swarmpy.errors import PermissionDenied
from swarmpy.manager.auth.admission import CALLER
from swarmpy.manager.auth.rbac import required_permissions
from swarmpy.pb.control_pb2 import DeployStackRequest
from swarmpy.pb.objects_pb2 import Stack
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.pb.stack_restore_pb2 import (
    RestoreStackRequest,
    StackRestore,
)
from swarmpy.store.view import View


def require_permissions(view: View, stack: Stack, restore: StackRestore) -> None:
    """Raise PermissionDenied unless the caller may restore each volume, and deploy the revision."""
    call = CALLER.get()
    if call is None or (rights := call.authorize(view)).allows(EVERYTHING):
        return
    source = "" if restore.source == stack.name else restore.source
    request = RestoreStackRequest(stack=stack.name, source=source)
    rights.require(required_permissions(view, "RestoreStack", request))
    for one in restore.volumes:
        row = view.volumes.find(one.volume_id)
        if row is None:
            continue  # admission checks a new one
        try:
            rights.require(required_permissions(view, "RestoreVolume", one))
        except PermissionDenied as error:
            error.message = f"cannot restore {describe(row)}: {error.message}"
            raise
    if restore.revision:
        rollback = DeployStackRequest(spec=StackSpec(name=stack.name), revision=restore.revision)
        rights.require(required_permissions(view, "DeployStack", rollback))
