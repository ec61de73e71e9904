"""The transfer streams of standby copies.

    leader ── STEPS ──> any node                      steps on the pools of some volumes
    leader ── STEPS ──> standby ── SEND ──> source    the step RECEIVE: one snapshot

The subject of STEPS lists the volumes. The node sends an empty frame once no other such stream uses
them, and then answers each StandbyStep with a StandbyStepResult. An error ends the stream.
"""

import re
from collections.abc import Iterable
from typing import Final

from swarmpy.core.storage.volumes.reattach import owner_id
from swarmpy.pb.objects_pb2 import Volume

STEPS: Final = "volume.standby"
SEND: Final = "volume.standby.send"
ROUND_PREFIX: Final = "round-"
"""Starts the ids of the snapshots that rounds create and remove. Their time in ms follows."""


def newest_round_ms(snapshot_ids: Iterable[str]) -> int:
    """Return when the newest of these snapshots was taken by a round, or 0."""
    found = (re.match(rf"{ROUND_PREFIX}(\d+)-", name) for name in snapshot_ids)
    return max((int(match[1]) for match in found if match), default=0)


def steps_subject(volumes: Iterable[Volume]) -> str:
    return ",".join(volume.id for volume in volumes)


def parse_steps_subject(subject: str) -> list[str]:
    return subject.split(",")


def send_subject(volume: Volume, snapshot_id: str, parent_id: str) -> str:
    return f"{volume.id}/{volume.standby.epoch}/{snapshot_id}/{parent_id}"


def may_receive(volume: Volume | None, caller_id: str, serving_id: str, subject: str) -> bool:
    """Return whether a SEND stream is from a volume's standby to its source, in this epoch."""
    return (
        volume is not None
        and caller_id in {volume.standby.node_id, volume.standby.next_node_id} - {""}
        and serving_id == owner_id(volume)
        and subject.startswith(f"{volume.id}/{volume.standby.epoch}/")
    )
