"""The transfer streams of a move.

    leader ── IMAGES ──> target                        the images of one task are pulled
    leader ── LOCATE ──> either node                   which volume of that name it has
    leader ── SYNC ──> target ── SOURCE ──> source     one pass into the staging copy
    leader ── UNUSED ──> source                        no container has the volume mounted
    leader ── COMMIT ──> target                        the staging copy or a snapshot becomes it
    leader ── CLEAN ──> either node                    an obsolete copy is removed

The leader sends one frame: the Volume, or for IMAGES an AssignmentSet with the task and its
registry credentials. The node answers with SyncProgress frames.
"""

import shlex
from typing import Final

from swarmpy.core.model.standby import is_subvolume
from swarmpy.core.model.volumes import engine_name
from swarmpy.pb.objects_pb2 import HostPath, Volume
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_PINNED, VolumeSpec
from swarmpy.pb.standby_pb2 import VOLUME_STORAGE_SUBVOLUME
from swarmpy.pb.volume_move_pb2 import MOVE_PHASE_COPYING, MOVE_PHASE_SYNCING, VolumeCopy

IMAGES: Final = "volume.sync.images"
LOCATE: Final = "volume.sync.locate"
SYNC: Final = "volume.sync"
SOURCE: Final = "volume.sync.source"
UNUSED: Final = "volume.sync.unused"
COMMIT: Final = "volume.sync.commit"
CLEAN: Final = "volume.sync.clean"

_PASSES: Final = {MOVE_PHASE_COPYING: "live", MOVE_PHASE_SYNCING: "final"}
_IN_SUBVOLUME: Final = "-subvolume"


def staging_id(move_id: str) -> str:
    return f"move-{move_id}"


def source_subject(volume: Volume) -> str:
    """Return the subject of a SOURCE stream.

    It has everything that the source needs, so the source trusts only what the leader authorized.
    """
    kind = _PASSES[volume.move.phase] + (_IN_SUBVOLUME if is_subvolume(volume) else "")
    if path := volume.host_path.path:
        return f"{volume.id}/{kind}//{path}"
    subject = f"{volume.id}/{kind}/{volume.spec.name}"
    is_implied = engine_name(volume) == f"{volume.spec.name}.{volume.id}"
    return subject if is_implied else f"{subject}/{engine_name(volume)}"


def parse_source_subject(subject: str) -> tuple[Volume, bool]:
    """Return the volume of a SOURCE stream, and whether this is the final pass."""
    volume_id, kind, name, *in_engine = subject.split("/", 3)
    spec = VolumeSpec(name=name, scope=VOLUME_SCOPE_PINNED)
    volume = Volume(id=volume_id, spec=spec, engine_name="".join(in_engine))
    if not name:
        volume.spec.name = volume.engine_name
        volume.host_path.CopyFrom(HostPath(path=volume.engine_name, movable=True))
    if kind.endswith(_IN_SUBVOLUME):
        volume.storage = VOLUME_STORAGE_SUBVOLUME
    return volume, kind.removesuffix(_IN_SUBVOLUME) == _PASSES[MOVE_PHASE_SYNCING]


def may_read(volume: Volume | None, caller_id: str, serving_id: str, subject: str) -> bool:
    """Return whether a SOURCE stream belongs to the current phase of the volume's move."""
    return (
        volume is not None
        and volume.move.phase in _PASSES
        and (caller_id, serving_id) == (volume.move.target_node_id, volume.move.source_node_id)
        and subject == source_subject(volume)
    )


def removal_command(volume: Volume) -> str:
    """Return the command with which a user removes a copy that is in a move's way."""
    path = volume.host_path.path
    return f"rm -r {shlex.quote(path)}" if path else f"docker volume rm {engine_name(volume)}"


def incoming_copy(volume: Volume) -> VolumeCopy:
    """Return the record of the copy on the target of the volume's move."""
    key = (volume.move.id, volume.move.target_node_id)
    return next((c for c in volume.copies if (c.move_id, c.node_id) == key), VolumeCopy())


def as_copy(volume: Volume, copy: VolumeCopy) -> Volume:
    """Return the volume with the engine name and the storage that one of its copies has."""
    if not copy.engine_name:
        return volume
    changed = Volume()
    changed.CopyFrom(volume)
    changed.engine_name, changed.storage = copy.engine_name, copy.storage
    return changed
