"""Validates volumes, with their backup and standby settings.

Errors in those settings name the keys of manifests, such as `every`, which all front ends share.
"""

from functools import partial

from swarmpy.core.container.templates.template import check_template
from swarmpy.core.model.standby import (
    MIN_FAILOVER_AFTER_S,
    MIN_INTERVAL_S,
    MIN_POOL_BYTES,
    interval_s,
)
from swarmpy.core.model.volumes import POLICY_FIELDS, nonlocal_data_reason
from swarmpy.core.orchestrator.cron import parse
from swarmpy.core.validation.errors import DURATION_MAX_S, ErrorList
from swarmpy.pb.backups_pb2 import BackupPolicy
from swarmpy.pb.specs_pb2 import (
    VOLUME_SCOPE_NODE,
    VOLUME_SCOPE_SLOT,
    VolumeRetention,
    VolumeScope,
    VolumeSpec,
)
from swarmpy.pb.standby_pb2 import FAILOVER_MODE_AUTO, FailoverMode, StandbyPolicy

OPTIONS_MAX_BYTES = 16 * 1024
PAUSE_MAX_S = 3600.0


def validate_volume(spec: VolumeSpec) -> None:
    """Raise InvalidInput if a volume spec is invalid."""
    errors = ErrorList()
    check_volume(spec, errors)
    errors.raise_any()


def check_volume(spec: VolumeSpec, errors: ErrorList) -> None:
    """Validate a volume spec."""
    errors.check_name("name", spec.name)
    if spec.scope not in VolumeScope.values():
        errors.add("scope", f"is {spec.scope}", "node, pinned or slot", "correct it")
    if spec.driver:
        errors.check_name("driver", spec.driver.replace("/", "_").replace(":", "_"))
    for field in ("options", "labels"):
        pairs = getattr(spec, field)
        if "" in pairs:
            errors.reject(field, "has an empty key", "remove it")
        for key, value in sorted(pairs.items()):
            errors.check_parses(f"{field}[{key}]", partial(check_template, value))
        size = sum(len(key) + len(value) for key, value in pairs.items())
        if size > OPTIONS_MAX_BYTES:
            errors.add(field, f"has {size} bytes", f"at most {OPTIONS_MAX_BYTES}", "shorten it")
    _check_scope_options(spec, errors)
    _check_policies(spec, errors)


def _check_scope_options(spec: VolumeSpec, errors: ErrorList) -> None:
    if spec.per_node and spec.scope != VOLUME_SCOPE_NODE:
        errors.reject("per_node", "is only allowed for volumes with scope node", "remove it")
    for field in ("when_deleted", "when_scaled"):
        retention = getattr(spec, field)
        if retention not in VolumeRetention.values():
            errors.add(field, f"is {retention}", "retain or delete", "correct it")
        elif retention and spec.scope != VOLUME_SCOPE_SLOT:
            problem = "is delete, which is only allowed for volumes with scope slot"
            errors.reject(field, problem, "remove it or change the scope")


def _check_policies(spec: VolumeSpec, errors: ErrorList) -> None:
    for field in filter(spec.HasField, POLICY_FIELDS):
        if reason := nonlocal_data_reason(spec):
            problem = f"needs a plain local volume, but {reason}"
            errors.reject(field, problem, "remove it, and use the tools of the storage system")
        elif spec.per_node:
            problem = "needs a volume with a single copy, but scope node gives one per node"
            errors.reject(field, problem, "remove the scope, or set it to pinned")
    if spec.HasField("backup"):
        check_backup_policy(spec.backup, errors.under("backup"))
    if spec.HasField("standby"):
        _check_standby(spec.standby, errors.under("standby"))


def check_backup_policy(policy: BackupPolicy, errors: ErrorList) -> None:
    errors.check_parses("schedule", lambda: parse(policy.schedule, ""))
    errors.check_parses("time_zone", lambda: parse("@daily", policy.time_zone))
    _check_seconds("pause_limit", policy.pause_limit_s, 0, PAUSE_MAX_S, errors)
    if policy.repository:
        errors.check_name("repository", policy.repository)
    if policy.HasField("keep") and not policy.keep.ListFields():
        remedy = "set a rule such as daily, or remove it to keep every snapshot"
        errors.reject("keep", "keeps no snapshot", remedy)
    if policy.command.service:
        errors.check_name("command.service", policy.command.service)
    if policy.HasField("command") and not any(policy.command.args[:1]):
        errors.add("command", "is empty", "a program and its arguments", "set it")
    if any("\0" in argument for argument in policy.command.args):
        errors.reject("command", "contains a NUL character", "remove it")


def _check_standby(policy: StandbyPolicy, errors: ErrorList) -> None:
    if policy.failover not in FailoverMode.values():
        errors.add("failover", f"is {policy.failover}", "manual or auto", "correct it")
    _check_seconds("every", policy.interval_s, MIN_INTERVAL_S, DURATION_MAX_S, errors)
    for key, seconds, least in (
        ("failover_after", policy.failover_after_s, MIN_FAILOVER_AFTER_S),
        ("max_age", policy.max_age_s, 2 * interval_s(policy)),  # a round takes time too
    ):
        if seconds and policy.failover != FAILOVER_MODE_AUTO:
            errors.reject(key, "applies only to automatic failover", "set failover to auto")
        else:
            _check_seconds(key, seconds, least, 4 * DURATION_MAX_S, errors)
    if policy.pool_bytes and policy.pool_bytes < MIN_POOL_BYTES:
        expected = f"at least {MIN_POOL_BYTES >> 20} MiB"
        remedy = "add a unit, as in 10g, or omit it for a pool that grows with the data"
        errors.add("pool_size", f"is {policy.pool_bytes} bytes", expected, remedy)


def _check_seconds(key: str, seconds: float, least: float, most: float, errors: ErrorList) -> None:
    """Check a duration. Zero stands for its default."""
    if seconds and not least <= seconds <= most:
        expected = f"at most {most:.0f} s" if seconds > most else f"at least {least:g} s"
        errors.add(key, f"is {seconds:g} s", expected, "change it")
