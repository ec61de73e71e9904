"""Reads services that run on a schedule. The schedule can be set in one of these places:

    x-cron: "30 3 * * *"
    x-cron: {schedule: "30 3 * * *", time_zone: Europe/Berlin, concurrency: forbid}
    x-swarmpy: {cron: ...}                                    (both forms)
    deploy: {schedule: "30 3 * * *"}
    deploy: {labels: {swarm.cronjob.enable: "true", ...}}

The labels are those of swarm-cronjob, which starts services in a Docker Swarm.

Source: https://crazymax.dev/swarm-cronjob/usage/docker-labels/
"""

from __future__ import annotations

from collections.abc import Mapping

from swarmpy.manifest.reader import EXTENSION, Reader
from swarmpy.manifest.schedule import check_schedule
from swarmpy.manifest.tree import Entry, MappingNode, Scalar
from swarmpy.pb.specs_pb2 import (
    CONCURRENCY_POLICY_ALLOW,
    CONCURRENCY_POLICY_FORBID,
    CONCURRENCY_POLICY_REPLACE,
    CronJobSpec,
    ServiceSpec,
)

PREFIX = "swarm.cronjob."


def _cron_from_labels(service: Reader) -> Reader | None:
    """Convert swarm-cronjob labels to an `x-cron` section; None if they are not enabled."""
    holder, labels = _labels(service)
    if labels.get(f"{PREFIX}enable") != "true":
        return None
    schedule = labels.get(f"{PREFIX}schedule", "")
    if len(schedule.split()) == 6:
        schedule = schedule.removeprefix("0 ")  # seconds
    is_skipped = labels.get(f"{PREFIX}skip-running") == "true"
    settings = {"schedule": schedule, "concurrency": "forbid" if is_skipped else "allow"}
    place = holder.position_of("labels")
    entries = {
        key: Entry(place, Scalar(place, text, plain=False)) for key, text in settings.items()
    }
    return Reader(MappingNode(place, entries), holder.path_of("labels"), holder.problems)


def _replicas_from_labels(service: Reader) -> int:
    """Return the tasks per run from the labels. With swarm-cronjob, `deploy.replicas` is 0."""
    text = _labels(service)[1].get(f"{PREFIX}replicas", "")
    return int(text) if text.isdigit() else 1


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


def make_job(service: Reader, spec: ServiceSpec) -> None:
    """Convert a replicated or global service to a job with the same number of tasks."""
    mode = spec.WhichOneof("mode")
    if mode == "replicated":
        replicas = spec.replicated.replicas or _replicas_from_labels(service)
        spec.replicated_job.completions = replicas
    elif mode == "global":
        spec.global_job.SetInParent()


def read_cron_job(service: Reader, cron: Reader, spec: ServiceSpec) -> CronJobSpec:
    """Return the cron job that has `spec`, without its name, as its job template."""
    if service.has("ports"):
        service.error("ports", "cannot be set on a cron job", remedy="remove it")
    cron_job = CronJobSpec(
        name=spec.name,
        labels=spec.labels,
        schedule=cron.text("schedule"),
        time_zone=cron.text("time_zone"),
        concurrency_policy=cron.choice("concurrency", POLICIES, CONCURRENCY_POLICY_ALLOW),
        suspend=cron.boolean("suspend"),
    )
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
    return cron_job
