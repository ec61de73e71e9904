"""Reads a service's `x-swarmpy` section: the settings that Compose has no keys for.

x-swarmpy:
  update: {max_surge: 25%, max_unavailable: 0, progress_deadline: 5m}
  update: {canary: {percent: 10, for: 2m}}
  autoscale: {min: 2, max: 10, cpu: 70%}
  job: {parallelism: 2, backoff_limit: 3, active_deadline: 1h, ttl_after_finish: 1d}
  stateful: {parallel: true, partition: 2, first_ordinal: 1}    # or true
  bare: true
  container_restart: on-failure       # see pods.py
  cron: {schedule: "30 3 * * *"}      # see cron.py
  drain: 30s                          # how long a stopping task may finish its requests
  hold: 2m                            # how long requests wait for a replacement task
  data: {/srv/media: shared}          # local, shared or disposable; see mounts.py
  priority: 100
  never_preempts: true
  docker_socket: engine               # what a mount of /var/run/docker.sock gives; default: swarm
  disruption: {max_unavailable: 1}    # or {min_available: 80%}
  placement:
    strategy: binpack
    prefer:
      - {constraint: node.labels.disk == ssd, weight: 80}
    tolerations:
      - {key: dedicated, value: db, effect: no-schedule}
      - {key: maintenance, operator: exists, effect: no-execute, stay: 10m}
    affinity:
      - {service: cache, key: node.labels.zone, weight: 50}
    anti_affinity:
      - {labels: {tier: batch}}
    topology_spread:
      - {key: node.labels.zone, max_skew: 1, schedule_anyway: true}
"""

from collections.abc import Mapping

from swarmpy.core.container.docker_socket import ENGINE, SOCKET_LABEL, SWARM
from swarmpy.core.model.durations import duration_s
from swarmpy.core.model.pod import all_containers
from swarmpy.core.model.service import AUTOSCALABLE_MODES, resize
from swarmpy.core.scheduler.constraint import HOSTNAME
from swarmpy.core.scheduler.score import STRATEGIES
from swarmpy.core.scheduler.taint import EFFECTS
from swarmpy.core.update.strategies import clear_batch_settings
from swarmpy.core.validation.update import PRIORITY_MAX
from swarmpy.manifest.compose.service.deploy import JOB_MODES
from swarmpy.manifest.compose.service.pods import ReadContainer, read_pod
from swarmpy.manifest.reader import EXTENSION, Reader
from swarmpy.manifest.scalars import as_boolean
from swarmpy.manifest.tree import Scalar
from swarmpy.pb.specs_pb2 import Placement, ServiceSpec, StatefulMode
from swarmpy.pb.types_pb2 import (
    PLACEMENT_STRATEGY_UNSPECIFIED,
    TAINT_EFFECT_UNSPECIFIED,
    TOLERATION_OPERATOR_EQUAL,
    TOLERATION_OPERATOR_EXISTS,
    AutoscaleConfig,
    TaskAffinity,
    Toleration,
    UpdateConfig,
)

CANARY_PERCENT = 10
CANARY_DURATION_S = 120.0


def _read_priority_and_disruption(extension: Reader, spec: ServiceSpec) -> None:
    """Read the scheduling priority and the disruption budget."""
    if extension.has("priority"):
        spec.task.priority = extension.integer("priority", least=-PRIORITY_MAX)
    spec.task.never_preempts = extension.boolean("never_preempts")
    disruption = extension.section("disruption")
    if disruption is None:
        return
    if disruption.has("max_unavailable") == disruption.has("min_available"):
        disruption.error(
            "max_unavailable", "invalid budget", "exactly one of max_unavailable and min_available"
        )
    for field in ("max_unavailable", "min_available"):
        if disruption.has(field):
            getattr(spec.disruption, field).CopyFrom(disruption.budget(field))
    disruption.done()


def read_stateful(service: Reader, extension: Reader, spec: ServiceSpec) -> None:
    """Make a replicated service stateful. Its hostnames start with its name in the file."""
    value = extension.value("stateful")
    if isinstance(value, Scalar):
        if as_boolean(value.text) is None:
            extension.error("stateful", f"found {value.text!r}", "true, false or a mapping")
        if not as_boolean(value.text):
            return
    if not spec.HasField("replicated"):
        other = (spec.WhichOneof("mode") or "").replace("_", "-")
        remedy = "remove deploy.mode, or x-swarmpy.stateful"
        extension.error("stateful", f"conflicts with deploy.mode {other}", remedy=remedy)
        return
    mode = StatefulMode(replicas=spec.replicated.replicas, hostname=service.path.rpartition(".")[2])
    section = None if isinstance(value, Scalar) else extension.section("stateful")
    if section is not None:
        mode.parallel = section.boolean("parallel")
        mode.partition = section.integer("partition")
        mode.first_ordinal = section.integer("first_ordinal")
        section.done()
    spec.stateful.CopyFrom(mode)


OPERATORS = {"equal": TOLERATION_OPERATOR_EQUAL, "exists": TOLERATION_OPERATOR_EXISTS}


def read_placement(extension: Reader, placement: Placement, services: Mapping[str, str]) -> None:
    """Apply the `placement` section. `services` maps names in the file to swarm-wide names."""
    section = extension.section("placement")
    if section is None:
        return
    placement.strategy = section.choice("strategy", STRATEGIES, PLACEMENT_STRATEGY_UNSPECIFIED)
    for item in section.readers("prefer"):
        placement.preferences.add(constraint=item.text("constraint"), weight=item.integer("weight"))
    for item in section.readers("tolerations"):
        placement.tolerations.append(_toleration(item))
    for item in section.readers("affinity"):
        placement.affinity.append(_affinity(item, services))
    for item in section.readers("anti_affinity"):
        placement.anti_affinity.append(_affinity(item, services))
    for item in section.readers("topology_spread"):
        placement.topology_spread.add(
            topology_key=item.text("key"),
            max_skew=item.integer("max_skew", 1, least=1),
            schedule_anyway=item.boolean("schedule_anyway"),
        )
    section.done()


def _affinity(item: Reader, services: Mapping[str, str]) -> TaskAffinity:
    name, is_external = item.text("service"), item.boolean("external")
    if name and not is_external and name not in services:
        remedy = "for a service of another stack, use its full name and external: true"
        item.error("service", f"{name!r} is not in this file", remedy=remedy)
    return TaskAffinity(
        service=name if is_external else services.get(name, ""),
        labels=item.string_map("labels"),
        topology_key=item.text("key", HOSTNAME),
        weight=item.integer("weight"),
    )


def _toleration(item: Reader) -> Toleration:
    found = Toleration(
        key=item.text("key"),
        operator=item.choice("operator", OPERATORS, TOLERATION_OPERATOR_EQUAL),
        value=item.text("value"),
        effect=item.choice("effect", EFFECTS, TAINT_EFFECT_UNSPECIFIED),
    )
    if item.has("stay"):
        found.stay_s = item.duration_s("stay")
    return found


RESOLVE = {"once": True, "never": False}


def read_extension(
    service: Reader,
    spec: ServiceSpec,
    services: Mapping[str, str],
    read_container: ReadContainer,
) -> None:
    """Apply a service's `x-swarmpy` section to `spec`.

    `services` maps names in the file to swarm-wide names. `read_container` reads the pod's
    additional containers.
    """
    spec.replace_unhealthy.SetInParent()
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
    _read_drain_and_hold(section, spec)
    _read_replace_unhealthy(section, spec)
    if section.has("wait_for_node"):
        spec.wait_for_node_s = section.duration_s("wait_for_node")
    after_reboot = section.choice("after_reboot", {"reuse": "reuse", "replace": "replace"}, "reuse")
    spec.no_container_reuse = after_reboot == "replace"
    if section.has("revisions_kept"):
        spec.revisions_kept = section.integer("revisions_kept")
    read_pod(section, spec, read_container)
    _read_docker_socket(section, spec)
    read_placement(section, spec.task.placement, services)
    _read_priority_and_disruption(section, spec)
    if section.has("reserve_disk"):
        spec.task.reservations.disk_bytes = section.size_bytes("reserve_disk")
    spec.no_resolve_image = not section.choice("resolve_image", RESOLVE, default=True)
    section.value("depends_on")  # read by dependencies.py
    section.value("data")  # read with the mounts
    section.value("environment_from")  # read with the container
    section.value("pushed_image")  # read with the container
    section.value("ingress")  # becomes a route
    section.value("cron")  # read by cron.py
    section.done()


def _read_drain_and_hold(section: Reader, spec: ServiceSpec) -> None:
    if section.has("drain"):
        spec.endpoint.drain_timeout_s = section.duration_s("drain")
    if section.has("hold"):
        spec.endpoint.hold_s = section.duration_s("hold")


def _read_replace_unhealthy(section: Reader, spec: ServiceSpec) -> None:
    key = "replace_unhealthy"
    if not section.has(key):
        return
    value = section.value(key)
    keyword = value.text if isinstance(value, Scalar) else ""
    if keyword == "immediately":
        spec.replace_unhealthy.immediately = True
    elif keyword == "never":
        spec.replace_unhealthy.never = True
    else:
        expected = "a duration such as 5m, never or immediately"
        spec.replace_unhealthy.wait_s = section.scalar(key, expected, duration_s, 0.0)


def _read_docker_socket(section: Reader, spec: ServiceSpec) -> None:
    if section.choice("docker_socket", {SWARM: SWARM, ENGINE: ENGINE}, SWARM) == ENGINE:
        for container in all_containers(spec.task):
            container.labels[SOCKET_LABEL] = ENGINE


def _read_update(update: Reader, config: UpdateConfig) -> None:
    if update.has("max_surge") or update.has("max_unavailable"):
        clear_batch_settings(config)  # batch settings are for Docker Swarm, which has no budgets
        config.ClearField("max_surge")
        config.ClearField("max_unavailable")
    if update.has("max_surge"):
        config.max_surge.CopyFrom(update.budget("max_surge"))
    if update.has("max_unavailable"):
        config.max_unavailable.CopyFrom(update.budget("max_unavailable"))
    config.progress_deadline_s = update.duration_s("progress_deadline")
    config.ignore_responses = update.boolean("ignore_responses")
    if (canary := update.section("canary")) is not None:
        config.canary.percent = canary.integer("percent", CANARY_PERCENT, least=1, most=99)
        config.canary.duration_s = canary.duration_s("for", CANARY_DURATION_S)
        canary.done()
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
    if mode in AUTOSCALABLE_MODES:
        resize(spec, max(config.min_replicas, getattr(spec, mode).replicas))


def _make_bare(section: Reader, spec: ServiceSpec) -> None:
    if spec.WhichOneof("mode") != "replicated" or spec.replicated.replicas != 1:
        remedy = "remove deploy.mode and deploy.replicas, or x-swarmpy.bare"
        section.error("bare", "requires a replicated service with one replica", remedy=remedy)
        return
    spec.bare.SetInParent()


def _read_job(job: Reader, spec: ServiceSpec) -> None:
    if spec.WhichOneof("mode") not in JOB_MODES:
        remedy = "set deploy.mode to replicated-job or global-job"
        job.problems.add(job.place, job.path, "applies only to jobs", remedy=remedy)
    if job.has("parallelism"):
        if spec.WhichOneof("mode") == "global_job":
            job.error("parallelism", "cannot be set in mode global-job", remedy="remove it")
        else:
            spec.replicated_job.parallelism = job.integer("parallelism")
    if job.has("backoff_limit"):
        spec.job.backoff_limit = job.integer("backoff_limit")
    spec.job.active_deadline_s = job.duration_s("active_deadline")
    if job.has("ttl_after_finish"):
        spec.job.ttl_after_finish_s = job.duration_s("ttl_after_finish")
    job.done()
