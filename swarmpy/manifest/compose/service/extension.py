"""What Compose has no words for: budgets, scaling, jobs, pods, placement, names.

    x-swarmpy:
      update: {max_surge: 25%, max_unavailable: 0, progress_deadline: 5m}
      autoscale: {min: 2, max: 10, cpu: 70%}
      job: {parallelism: 2, backoff_limit: 3, active_deadline: 1h, ttl_after_finish: 1d}
      stateful: {parallel: true, partition: 2, first_ordinal: 1}
      bare: true
      container_restart: on-failure        (and more of pods: pods.py)
      cron: {schedule: "30 3 * * *"}       (cron.py)

It stands under a service.
"""

from __future__ import annotations

from collections.abc import Mapping

from swarmpy.core.model.service import AUTOSCALED, resize
from swarmpy.core.update.strategies import forget_batches
from swarmpy.manifest.compose.service.deploy import JOB_MODES
from swarmpy.manifest.compose.service.importance import read_importance
from swarmpy.manifest.compose.service.placement import read_placement
from swarmpy.manifest.compose.service.pods import ReadContainer, read_pod
from swarmpy.manifest.compose.service.stateful import read_stateful
from swarmpy.manifest.reader import EXTENSION, Reader
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.pb.types_pb2 import AutoscaleConfig, UpdateConfig

RESOLVE = {"once": True, "never": False}


def read_extension(
    service: Reader,
    spec: ServiceSpec,
    services: Mapping[str, str],
    read_container: ReadContainer,
) -> None:
    """Fill in what `x-swarmpy` says about a service.

    `services` are those of the file: their names -> the swarm's. `read_container` reads one
    more container that is written as a service is.
    """
    section = service.section(EXTENSION)
    if section is None:
        return
    job = section.section("job")
    if job:
        _read_job(job, spec)
    update = section.section("update")
    if update:
        _read_update(update, spec.update)
    if section.has("stateful"):
        read_stateful(service, section, spec)
    if section.boolean("bare"):
        _make_bare(section, spec)
    autoscale = section.section("autoscale")
    if autoscale:
        _read_autoscale(autoscale, spec)
    if section.has("revisions_kept"):
        spec.revisions_kept = section.integer("revisions_kept")
    read_pod(section, spec.task, read_container)
    read_placement(section, spec.task.placement, services)
    read_importance(section, spec)
    if section.has("reserve_disk"):
        spec.task.reservations.disk_bytes = section.size_bytes("reserve_disk")
    spec.no_resolve_image = not section.choice("resolve_image", RESOLVE, default=True)
    section.value("depends_on")  # read with those of the file
    section.value("environment_from")  # read with the container
    section.value("ingress")  # becomes a route
    section.value("cron")  # read with other ways to say it
    section.done()


def _read_update(update: Reader, config: UpdateConfig) -> None:
    if update.has("max_surge") or update.has("max_unavailable"):
        forget_batches(config)  # said for Docker Swarm, which knows no budgets
        config.ClearField("max_surge")
        config.ClearField("max_unavailable")
    if update.has("max_surge"):
        config.max_surge.CopyFrom(update.budget("max_surge"))
    if update.has("max_unavailable"):
        config.max_unavailable.CopyFrom(update.budget("max_unavailable"))
    config.progress_deadline_s = update.duration_s("progress_deadline")
    update.done()


def _read_autoscale(autoscale: Reader, spec: ServiceSpec) -> None:
    config = AutoscaleConfig(
        min_replicas=autoscale.integer("min", 1, least=1),
        max_replicas=autoscale.integer("max", least=1),
        cpu_ratio=autoscale.ratio("cpu"),
        memory_ratio=autoscale.ratio("memory"),
        scale_up_window_s=autoscale.duration_s("scale_up_window"),
    )
    if autoscale.has("tolerance"):
        config.tolerance = autoscale.ratio("tolerance")
    if autoscale.has("scale_down_window"):
        config.scale_down_window_s = autoscale.duration_s("scale_down_window")
    autoscale.done()
    spec.autoscale.CopyFrom(config)
    mode = spec.WhichOneof("mode")
    if mode in AUTOSCALED:
        resize(spec, max(config.min_replicas, getattr(spec, mode).replicas))


def _make_bare(section: Reader, spec: ServiceSpec) -> None:
    if spec.WhichOneof("mode") != "replicated" or spec.replicated.replicas != 1:
        remedy = "remove deploy.mode and deploy.replicas, or x-swarmpy.bare"
        section.fault("bare", "is given, and it is no service of one replica", remedy=remedy)
        return
    spec.bare.SetInParent()


def _read_job(job: Reader, spec: ServiceSpec) -> None:
    if spec.WhichOneof("mode") not in JOB_MODES:
        remedy = "set deploy.mode to replicated-job or global-job"
        job.problems.add(job.place, job.path, "is given, and the service is no job", remedy=remedy)
    if job.has("parallelism"):
        if spec.WhichOneof("mode") == "global_job":
            job.fault("parallelism", "has no meaning in mode global-job", remedy="remove it")
        else:
            spec.replicated_job.parallelism = job.integer("parallelism")
    if job.has("backoff_limit"):
        spec.job.backoff_limit = job.integer("backoff_limit")
    spec.job.active_deadline_s = job.duration_s("active_deadline")
    if job.has("ttl_after_finish"):
        spec.job.ttl_after_finish_s = job.duration_s("ttl_after_finish")
    job.done()
