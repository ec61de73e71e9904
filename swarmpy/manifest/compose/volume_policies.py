"""Reads a volume's `backup` and `standby` settings, which Kubernetes annotations also use.

backup: {schedule: "@hourly", keep: {hourly: 24, daily: 14}}
standby: {every: 30s, failover: auto}
"""

import posixpath
import re
from collections.abc import Callable, Container

from swarmpy.core.model.volumes import PolicyField, nonlocal_data_reason
from swarmpy.core.storage.model import Location, data_of
from swarmpy.core.storage.protection import written_paths
from swarmpy.core.validation.volumes import validate_volume
from swarmpy.errors import InvalidInput
from swarmpy.manifest.compose.service.container import read_argv
from swarmpy.manifest.problems import Problems
from swarmpy.manifest.reader import Reader
from swarmpy.manifest.scalars import as_boolean
from swarmpy.manifest.schedule import check_schedule
from swarmpy.manifest.tree import Entry, MappingNode, Scalar, SourcePosition
from swarmpy.manifest.yaml_tree import read_yaml
from swarmpy.pb.backups_pb2 import (
    BEFORE_DEPLOY_ALWAYS,
    BEFORE_DEPLOY_NEVER,
    BEFORE_DEPLOY_UPGRADE,
    BackupPolicy,
    BackupRetention,
)
from swarmpy.pb.specs_pb2 import StackSpec, VolumeSpec
from swarmpy.pb.standby_pb2 import FAILOVER_MODE_AUTO, FAILOVER_MODE_MANUAL, StandbyPolicy

FAILOVER_MODES = {"manual": FAILOVER_MODE_MANUAL, "auto": FAILOVER_MODE_AUTO}
BEFORE_DEPLOY = {
    "upgrade": BEFORE_DEPLOY_UPGRADE,
    "always": BEFORE_DEPLOY_ALWAYS,
    "never": BEFORE_DEPLOY_NEVER,
}
RETENTION_RULES = tuple(field.name for field in BackupRetention.DESCRIPTOR.fields)
DEFAULT_SCHEDULE = "@daily"
EXAMPLES = {
    "backup": '{schedule: "@hourly", keep: {hourly: 24, daily: 14}}',
    "standby": "{every: 30s, failover: auto}",
}
_POSITION = re.compile(r"^\w+:\d+:\d+:? ")


def read_policies(parent: Reader, spec: VolumeSpec, stored_name: Callable[[str], str]) -> None:
    """Set the policies that `parent` has. `stored_name` gives a service's name in the swarm."""
    if (section := _settings(parent, "backup")) is not None:
        spec.backup.CopyFrom(_backup(section, stored_name))
    if (section := _settings(parent, "standby")) is not None:
        spec.standby.CopyFrom(_standby(section))


def read_stack_backup(extension: Reader, spec: StackSpec, overriding: Container[str]) -> None:
    """Set a stack's `backup`, and give it to the volumes other than those with their own key."""
    if (section := _settings(extension, "backup")) is None:
        return
    spec.backup.paths.extend(sorted(set(map(posixpath.normpath, section.texts("paths")))))
    for path in sorted(set(spec.backup.paths) - written_paths(spec)):
        remedy = "use the absolute source of a writable bind mount; ./ directories need no entry"
        section.error("paths", f"no service keeps data in {path!r}", remedy=remedy)
    spec.backup.exclude.extend(sorted({x.rstrip("/") or x for x in section.texts("exclude")}))
    spec.backup.before_deploy = section.choice(
        "before_deploy", BEFORE_DEPLOY, BEFORE_DEPLOY_UPGRADE
    )
    spec.backup.policy.CopyFrom(_backup(section, str))
    if spec.backup.policy.HasField("command"):
        return  # validation refuses it
    workloads = (*spec.services, *(one.job for one in spec.cron_jobs))
    mounts = [(one, data) for one in workloads for data in data_of(one.task)]
    exempt = {data.key for _, data in mounts if data.location is not Location.NODE}
    spread = {
        data.key for one, data in mounts if one.WhichOneof("mode") in {"global", "global_job"}
    }
    for volume in (one for one in spec.volumes if one.name not in overriding):
        is_per_node = volume.per_node or (volume.name in spread and not volume.scope)
        if not (is_per_node or volume.name in exempt or nonlocal_data_reason(volume)):
            volume.backup.CopyFrom(spec.backup.policy)


def parse_policy(field: PolicyField, text: str, service_prefix: str = "") -> VolumeSpec:
    """Return a spec that has only the policy in a YAML text, such as a flag's value.

    Raises:
        InvalidInput: the settings are invalid.
    """
    spec, problems, place = VolumeSpec(name=field), Problems(), SourcePosition(field, 1, 1)
    try:
        document = MappingNode(place, {field: Entry(place, read_yaml(text, field))})
        read_policies(Reader(document, "", problems), spec, lambda name: service_prefix + name)
        problems.raise_if_any()
        validate_volume(spec)
    except InvalidInput as error:
        lines = (_POSITION.sub("", line) for line in error.message.splitlines())
        raise InvalidInput("; ".join(lines), remedy=f"write it as in {EXAMPLES[field]}") from None
    return spec


def _settings(parent: Reader, key: str) -> Reader | None:
    """`true` stands for an empty mapping, and `false` for none."""
    if parent.value(key) is None and key in parent.entries():
        parent.error(key, "has no value", "true, false or a mapping")
    if not isinstance(parent.value(key), Scalar):
        return parent.section(key)
    is_on = parent.scalar(key, "true, false or a mapping", as_boolean, False)
    empty = MappingNode(parent.position_of(key), {})
    return Reader(empty, parent.path_of(key), parent.problems) if is_on else None


def _backup(section: Reader, stored_name: Callable[[str], str]) -> BackupPolicy:
    policy = BackupPolicy(
        schedule=section.text("schedule", DEFAULT_SCHEDULE),
        time_zone=section.text("time_zone"),
        repository=section.text("repository"),
        pause_limit_s=_positive_duration_s(section, "pause_limit"),
    )
    check_schedule(section, "schedule", policy.schedule, "")
    check_schedule(section, "time_zone", DEFAULT_SCHEDULE, policy.time_zone)
    if (keep := section.section("keep")) is not None:
        policy.keep.CopyFrom(BackupRetention(**{key: keep.integer(key) for key in RETENTION_RULES}))
        keep.done()
    if section.has("command"):
        policy.command.SetInParent()
        advice = "remove it: a pipe hides a failed dump, and the repository compresses the output"
        policy.command.args.extend(read_argv(section, "command", advice))
    if service := section.text("service"):
        policy.command.service = stored_name(service)
    section.done()
    return policy


def _standby(section: Reader) -> StandbyPolicy:
    policy = StandbyPolicy(
        interval_s=_positive_duration_s(section, "every"),
        failover=section.choice("failover", FAILOVER_MODES, FAILOVER_MODE_MANUAL),
        failover_after_s=_positive_duration_s(section, "failover_after"),
        max_age_s=_positive_duration_s(section, "max_age"),
        pool_bytes=section.size_bytes("pool_size"),
    )
    section.done()
    return policy


def _positive_duration_s(section: Reader, key: str) -> float:
    """Return a duration, or 0 if it is absent. A stated 0 would silently become the default."""
    if not section.has(key):
        return 0.0
    seconds = section.duration_s(key, 1.0)
    if seconds <= 0:
        section.error(key, f"is {seconds:g} s", "a positive duration", "omit it for the default")
    return seconds
