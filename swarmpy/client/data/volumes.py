"""Client methods for volumes."""

from swarmpy.client.api.calls import Calls
from swarmpy.pb.control_pb2 import (
    CreateVolumeRequest,
    GetVolumeRequest,
    ListVolumesRequest,
    ReattachVolumeRequest,
    RemoveVolumeRequest,
    VolumeSummary,
)
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.specs_pb2 import VolumeSpec
from swarmpy.pb.standby_pb2 import DivergedCopy, PruneDivergedCopiesRequest


class VolumeCalls(Calls):
    """A volume is referenced by ID, unique ID prefix or name."""

    async def create_volume(self, spec: VolumeSpec) -> Volume:
        """Create a volume, provisioned when the first task needs it. Raises AlreadyExists."""
        request = CreateVolumeRequest(spec=spec)
        return await self.connection.write(lambda c: c.CreateVolume, request)

    async def volumes(
        self, *, node: str = "", stack: str = "", host_paths: bool = False, measure: bool = False
    ) -> list[VolumeSummary]:
        """List all volumes, or those of one node or stack, with their users.

        With `host_paths`, the records of where written host paths are come too. With `measure`, the
        nodes count the files, which can take 45 s, and each summary has `sizes`. `node` then also
        selects the standby copies and former copies on that node, and no other node measures.
        """
        from swarmpy.core.storage.volumes.sizes import MEASURE_TIMEOUT_S  # noqa: PLC0415

        request = ListVolumesRequest(node=node, stack=stack, host_paths=host_paths, measure=measure)
        extra_s = MEASURE_TIMEOUT_S if measure else 0
        response = await self.connection.read(lambda c: c.ListVolumes, request, extra_s=extra_s)
        return list(response.volumes)

    async def volume(self, ref: str) -> VolumeSummary:
        """Return one volume with its users. Raises NotFound."""
        return await self.connection.read(lambda c: c.GetVolume, GetVolumeRequest(volume=ref))

    async def reattach_volume(self, ref: str, node: str) -> Volume:
        """Bind a volume to one of its `candidate_node_ids`; its tasks follow.

        Raises:
            WrongState: the node does not report holding the volume's data.
            InUse: a task may still write the volume on its current node.
        """
        request = ReattachVolumeRequest(volume=ref, node=node)
        return await self.connection.write(lambda c: c.ReattachVolume, request)

    async def prune_diverged_copies(self, ref: str) -> list[DivergedCopy]:
        """Have the nodes remove what they kept of a volume after failovers, and return that.

        A node that is down removes its copy when it returns.

        Raises:
            WrongState: the volume's own node is not ready or has lost it.
        """
        request = PruneDivergedCopiesRequest(volume=ref)
        response = await self.connection.write(lambda c: c.PruneDivergedCopies, request)
        return list(response.copies)

    async def remove_volume(self, ref: str, *, force: bool = False) -> None:
        """Remove a volume and its data. A node that is down deletes the data when it returns.

        With `force`, a volume that is in use is removed too, unless a running task has it mounted.
        Its tasks then start with an empty volume.

        Raises:
            InUse: the volume is in use.
        """
        request = RemoveVolumeRequest(volume=ref, force=force)
        await self.connection.write(lambda c: c.RemoveVolume, request)
