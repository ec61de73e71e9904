"""Records which slot each anonymous volume belongs to, because such a volume has no labels."""

import asyncio
from collections.abc import Iterable
from dataclasses import asdict, dataclass
from pathlib import Path

import structlog

from swarmpy.core.model.volumes import GENERATED_NAME
from swarmpy.runtime.docker.config import Json
from swarmpy.runtime.json_file import read_records, replace_json
from swarmpy.runtime.storage.anonymous_volumes import VolumeRecord

log = structlog.get_logger()

FORMAT = 1
INHERITED_LABEL = "swarmpy.inherited-volumes"
"""On a container: the comma-separated anonymous volumes that it mounts by name."""


@dataclass(frozen=True, slots=True)
class RecordFile:
    """Implements `RecordStore`."""

    path: Path

    def load(self) -> list[VolumeRecord]:
        return load_records(self.path)

    async def save(self, records: list[VolumeRecord]) -> None:
        await asyncio.to_thread(save_records, self.path, records)


def anonymous_mounts(inspected: Json) -> dict[str, str]:
    """Return a container's anonymous volumes by target. One that its spec names is not included."""
    named = {mount.get("Source") for mount in inspected["HostConfig"].get("Mounts") or ()}
    named -= set(inspected["Config"]["Labels"].get(INHERITED_LABEL, "").split(","))
    return {
        mount["Destination"]: mount["Name"]
        for mount in inspected.get("Mounts") or ()
        if GENERATED_NAME.fullmatch(mount.get("Name") or "") and mount["Name"] not in named
    }


def load_records(path: Path) -> list[VolumeRecord]:
    """Return the stored records; none if the file is unreadable, so that no volume is removed."""

    def decode(stored: Json) -> list[VolumeRecord]:
        return [VolumeRecord(**entry) for entry in stored["volumes"]]

    return read_records(path, FORMAT, decode) or []


def save_records(path: Path, records: Iterable[VolumeRecord]) -> None:
    """Replace the file. A failure is only logged, because the containers also show the volumes."""
    try:
        replace_json(path, {"format": FORMAT, "volumes": list(map(asdict, records))})
    except OSError as error:
        log.warning("anonymous_volume_records_not_saved", path=str(path), error=str(error))
