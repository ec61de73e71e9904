"""Reads services that run on a schedule. The schedule can be set in one of these places:

    x-cron: "30 3 * * *"
    x-cron: {schedule: "30 3 * * *", time_zone: Europe/Berlin, concurrency: forbid}
    x-swarmpy: {cron: ...}                                    (both forms)
    deploy: {schedule: "30 3 * * *"}
    deploy: {labels: {swarm.cronjob.enable: "true", ...}}

The labels are those of swarm-cronjob, which starts services in a Docker Swarm.

Sources: https://crazymax.dev/swarm-cronjob/usage/docker-labels/; robfig/cron, its cron library.
"""

import re
from collections.abc import Mapping

from swarmpy.core.findings.catalogue.manifest import NO_EFFECT, POSSIBLE_TYPO
from swarmpy.core.orchestrator.cron import FIELDS
from swarmpy.manifest.reader import EXTENSION, Reader
from swarmpy.manifest.schedule import check_schedule, note_unapplied_zone
from swarmpy.manifest.tree import Entry, MappingNode, Scalar
from swarmpy.pb.specs_pb2 import (
    CONCURRENCY_POLICY_ALLOW,
    CONCURRENCY_POLICY_FORBID,
    CONCURRENCY_POLICY_REPLACE,
    ConcurrencyPolicy,
    ContainerSpec,
    CronJobSpec,
    ServiceSpec,
)
lazy from swarmpy.core.storage.model import data_of

PREFIX = "swarm.cronjob."
TRUE = frozenset({"1", "t", "T", "true", "True", "TRUE"})
FALSE = frozenset({"0", "f", "F", "false", "False", "FALSE"})
"""The spellings that swarm-cronjob accepts."""
_ZONE_PREFIX = re.compile(r"\s*(?:CRON_)?TZ=(\S*)\s*(.*)", re.DOTALL)


def _cron_from_labels(service: Reader) -> Reader | None:
    """Convert swarm-cronjob labels to an `x-cron` section; None if they are not enabled."""
    holder, labels = _labels(service)
    if not _is_true(holder, labels, "enable"):
        return None
    zone, schedule = _split_zone(labels.get(f"{PREFIX}schedule", ""))
    settings = {
        "schedule": _from_robfig(schedule),
        "time_zone": zone,
    }
    if f"{PREFIX}skip-running" in labels:
        settings["concurrency"] = "forbid" if _is_true(holder, labels, "skip-running") else "allow"
    place = holder.position_of("labels")
    entries = {
        key: Entry(place, Scalar(place, text, plain=False)) for key, text in settings.items()
    }
    return Reader(MappingNode(place, entries), holder.path_of("labels"), holder.problems)


def _is_true(holder: Reader, labels: Mapping[str, str], name: str) -> bool:
    text = labels.get(PREFIX + name, "false")
    if text not in TRUE | FALSE:
        what = f"{PREFIX}{name} is {text!r}, which counts as false; write true or false"
        holder.problems.warn(
            holder.position_of("labels"), holder.path_of("labels"), what, POSSIBLE_TYPO
        )
    return text in TRUE


def _split_zone(schedule: str) -> tuple[str, str]:
    """Return the time zone of a `CRON_TZ=` or `TZ=` prefix, if any, and the rest."""
    match = _ZONE_PREFIX.fullmatch(schedule)
    return ("" if match[1] == "Local" else match[1], match[2]) if match else ("", schedule)


def _from_robfig(schedule: str) -> str:
    """Rewrite what robfig/cron reads differently than Debian's cron. Other text is unchanged."""
    written = schedule.split()
    if len(written) not in {FIELDS, FIELDS + 1}:
        return schedule
    fields = [_plain_field(field) for field in written]
    *times, day, month, weekday = fields
    # Its week ends on Saturday, so an open range does not reach Sunday as day 7.
    weekday = re.sub(r"(?i)(?<![^,])([1-6]|mon|tue|wed|thu|fri|sat)/", r"\1-6/", weekday)
    if {"*", "*/1"}.isdisjoint(
        (day, weekday)
    ):  # either of them must match, even if one starts with "*/"
        day, weekday = day.replace("*", "1-31"), weekday.replace("*", "0-6")
    fields = [*times, day, month, weekday]
    if len(fields) > FIELDS and fields[0] == "0":
        del fields[0]
    return schedule if fields == written else " ".join(fields)


def _plain_field(field: str) -> str:
    """Return a field without `?`, signs and empty items. One that includes everything is `*`."""
    field = re.sub(r"\+(?=[0-9])", "", field.replace("?", "*"))
    items = [item for item in field.split(",") if item] or [field]
    return "*" if {"*", "*/1"}.intersection(items) and field != "*/1" else ",".join(items)


def _replicas_from_labels(service: Reader) -> int:
    """Return the tasks per run from the labels. With swarm-cronjob, `deploy.replicas` is 0."""
    text = _labels(service)[1].get(f"{PREFIX}replicas", "")
    return int(text) if re.fullmatch("[0-9]{1,9}", text) else 1


def _labels(service: Reader) -> tuple[Reader, Mapping[str, str]]:
    deploy = service.section("deploy")
    holder = deploy if deploy is not None and deploy.has("labels") else service
    return holder, holder.string_map("labels")


POLICIES = {
    "allow": CONCURRENCY_POLICY_ALLOW,
    "forbid": CONCURRENCY_POLICY_FORBID,
    "replace": CONCURRENCY_POLICY_REPLACE,
}


def cron_section(service: Reader) -> Reader | None:
    """Return the schedule section, or None if the service is not a cron job."""
    candidates = (
        (service, "x-cron"),
        (service.section(EXTENSION), "cron"),
        (service.section("deploy"), "schedule"),
    )
    found = [(outer, key) for outer, key in candidates if outer is not None and outer.has(key)]
    for outer, key in found[1:]:
        outer.error(key, f"conflicts with {found[0][0].path_of(found[0][1])}", remedy="keep one")
    return _section(*found[0]) if found else _cron_from_labels(service)


def _section(outer: Reader, key: str) -> Reader | None:
    """Return the mapping under `key`. A string is short for `{schedule: STRING}`."""
    value = outer.value(key)
    if not isinstance(value, Scalar):
        return outer.section(key)
    mapping = MappingNode(value.place, {"schedule": Entry(value.place, value)})
    return Reader(mapping, outer.path_of(key), outer.problems)


def warn_of_scheduler_zone(service: Reader, container: ContainerSpec) -> None:
    """swarm-cronjob reads the schedules of all services in the time zone of its own container."""
    zone = container.environment.get("TZ", "UTC")
    if "/swarm-cronjob" in container.image and zone not in {"", "UTC", "Etc/UTC"}:
        what = (
            f"TZ does not apply to the {PREFIX}schedule labels, which the swarm runs itself; "
            f"start each schedule with CRON_TZ={zone}"
        )
        service.problems.warn(service.place, service.path, what, NO_EFFECT)


def make_job(service: Reader, spec: ServiceSpec) -> None:
    """Convert a replicated or global service to a job with the same number of tasks."""
    mode = spec.WhichOneof("mode")
    if mode == "replicated":
        replicas = spec.replicated.replicas or _replicas_from_labels(service)
        spec.replicated_job.completions = replicas
    elif mode == "global":
        spec.global_job.SetInParent()


def _default_policy(service: Reader, spec: ServiceSpec) -> ConcurrencyPolicy.ValueType:
    """Two runs write to the same data only if the file says so."""
    has_data = service.has("volumes_from") or any(one.is_written for one in data_of(spec.task))
    return CONCURRENCY_POLICY_FORBID if has_data else CONCURRENCY_POLICY_ALLOW


def read_cron_job(service: Reader, cron: Reader, spec: ServiceSpec) -> CronJobSpec:
    """Return the cron job that has `spec`, without its name, as its job template."""
    if service.has("ports"):
        service.error("ports", "cannot be set on a cron job", remedy="remove it")
    zone, schedule = _split_zone(cron.text("schedule"))
    if zone and cron.text("time_zone", zone) != zone:
        cron.error("time_zone", f"differs from {zone} in the schedule", remedy="keep one")
    cron_job = CronJobSpec(
        name=spec.name,
        labels=spec.labels,
        schedule=schedule,
        time_zone=cron.text("time_zone") or zone,
        concurrency_policy=cron.choice("concurrency", POLICIES, _default_policy(service, spec)),
        suspend=cron.boolean("suspend"),
    )
    cron_job.may_wait_for_data = not (cron.has("concurrency") or cron_job.concurrency_policy)
    cron_job.resume = cron.has("suspend") and not cron_job.suspend
    if cron.has("starting_deadline"):
        cron_job.starting_deadline_s = cron.duration_s("starting_deadline")
    if cron.has("successful_history"):
        cron_job.successful_history = cron.integer("successful_history")
    if cron.has("failed_history"):
        cron_job.failed_history = cron.integer("failed_history")
    check_schedule(cron, "schedule", cron_job.schedule, "")
    check_schedule(cron, "time_zone", "@daily", cron_job.time_zone)
    cron.done()
    cron_job.job.CopyFrom(spec)
    cron_job.job.ClearField("name")
    has_only_labels = cron.path.endswith(".labels")
    remedy = "start it with CRON_TZ=" if has_only_labels else "add time_zone: "
    note_unapplied_zone(cron, cron_job, remedy)
    return cron_job
