"""Converts a service of Docker's API to a ServiceSpec.

Source: https://docs.docker.com/engine/api/v1.41/#tag/Service
"""

from collections.abc import Iterable
from typing import Any

from swarmpy.core.model.protocol import PROTOCOLS
from swarmpy.manifest.compose.service.deploy import ACTIONS, CONDITIONS, ENDPOINT_MODES, ORDERS
from swarmpy.manifest.compose.service.mounts import TYPES
from swarmpy.manifest.compose.service.ports import MODES
from swarmpy.pb.specs_pb2 import (
    ContainerSpec,
    DnsOptions,
    EndpointSpec,
    GlobalMode,
    HostOptions,
    NetworkAttachment,
    Placement,
    ReplicatedMode,
    ServiceSpec,
    TaskSpec,
    Ulimit,
)
from swarmpy.pb.types_pb2 import (
    FileReference,
    HealthCheck,
    Mount,
    PortConfig,
    Resources,
    RestartPolicy,
    UpdateConfig,
)

type Said = Any
"""An object of the API: decoded JSON."""
NANO = 1_000_000_000
OF_STACKS = "com.docker.stack."


def service_of(said: Said) -> ServiceSpec:
    task, mode, endpoint = said["TaskTemplate"], said["Mode"], said.get("EndpointSpec", {})
    spec = ServiceSpec(
        name=said["Name"],
        labels=_labels(said),
        task=_task(task),
        endpoint=EndpointSpec(
            mode=ENDPOINT_MODES[endpoint.get("Mode") or "vip"],
            ports=[_port(one) for one in endpoint.get("Ports") or ()],
        ),
    )
    if "Global" in mode:
        getattr(spec, "global").CopyFrom(GlobalMode())
    else:
        spec.replicated.CopyFrom(ReplicatedMode(replicas=mode["Replicated"].get("Replicas", 1)))
    for key, config in (("UpdateConfig", spec.update), ("RollbackConfig", spec.rollback)):
        if said.get(key):
            config.CopyFrom(_update(said[key]))
    return spec


def _task(said: Said) -> TaskSpec:
    resources: Said = said.get("Resources") or {}
    restart: Said = said.get("RestartPolicy") or {}
    placement: Said = said.get("Placement") or {}
    spread = [one["Spread"]["SpreadDescriptor"] for one in placement.get("Preferences") or ()]
    task = TaskSpec(
        containers=[_container(said["ContainerSpec"], said.get("LogDriver") or {})],
        restart=RestartPolicy(
            condition=CONDITIONS[restart.get("Condition") or "any"],
            delay_s=_seconds(restart, "Delay"),
            max_attempts=restart.get("MaxAttempts"),
            window_s=_seconds(restart, "Window"),
        ),
        placement=Placement(
            constraints=placement.get("Constraints"),
            spread=spread,
            max_replicas_per_node=placement.get("MaxReplicas"),
        ),
        networks=[
            NetworkAttachment(network=one["Target"], aliases=one["Aliases"])
            for one in said["Networks"]
        ],
    )
    for key, field in (("Limits", task.limits), ("Reservations", task.reservations)):
        if key in resources:
            amounts = resources[key]
            field.CopyFrom(
                Resources(
                    nano_cpus=amounts.get("NanoCPUs"),
                    memory_bytes=amounts.get("MemoryBytes"),
                    pids=amounts.get("Pids"),
                )
            )
    return task


def _container(said: Said, log: Said) -> ContainerSpec:
    container = ContainerSpec(
        image=said["Image"],
        command=said.get("Command"),
        args=said.get("Args"),
        environment=dict(one.split("=", 1) for one in said.get("Env") or ()),
        working_dir=said.get("Dir"),
        user=said.get("User"),
        hostname=said.get("Hostname"),
        labels=_labels(said),
        mounts=[_mount(one) for one in said.get("Mounts") or ()],
        configs=_files(said.get("Configs"), "Config", "/"),
        secrets=_files(said.get("Secrets"), "Secret", "/run/secrets/"),
        stop_signal=said.get("StopSignal"),
        stop_grace_s=_seconds(said, "StopGracePeriod"),
        read_only=said.get("ReadOnly"),
        init=said.get("Init"),
        tty=said.get("TTY"),
        stdin_open=said.get("OpenStdin"),
        cap_add=[one.removeprefix("CAP_") for one in said.get("CapabilityAdd") or ()],
        cap_drop=[one.removeprefix("CAP_") for one in said.get("CapabilityDrop") or ()],
        extra_hosts=[":".join(reversed(one.split(" "))) for one in said.get("Hosts") or ()],
        log_driver=log.get("Name"),
        log_options=log.get("Options"),
        host=HostOptions(
            sysctls=said.get("Sysctls"),
            ulimits=[
                Ulimit(name=one["Name"], soft=one["Soft"], hard=one["Hard"])
                for one in said.get("Ulimits") or ()
            ],
        ),
    )
    if dns := said.get("DNSConfig"):
        container.dns.CopyFrom(DnsOptions(servers=dns["Nameservers"], search=dns["Search"]))
    if check := said.get("Healthcheck"):
        container.health_check.CopyFrom(
            HealthCheck(
                test=check["Test"],
                interval_s=_seconds(check, "Interval"),
                timeout_s=_seconds(check, "Timeout"),
                start_period_s=_seconds(check, "StartPeriod"),
                retries=check.get("Retries"),
            )
        )
    return container


def _mount(said: Said) -> Mount:
    return Mount(
        type=TYPES[said["Type"]],
        source=said.get("Source"),
        target=said["Target"],
        read_only=said.get("ReadOnly"),
        propagation=said.get("BindOptions", {}).get("Propagation"),
        no_copy=said.get("VolumeOptions", {}).get("NoCopy"),
        tmpfs_bytes=said.get("TmpfsOptions", {}).get("SizeBytes"),
    )


def _files(said: Iterable[Said] | None, kind: str, root: str) -> list[FileReference]:
    return [
        FileReference(
            name=one[f"{kind}Name"],
            target=root * (one["File"]["Name"][0] != "/") + one["File"]["Name"],
            uid=int(one["File"]["UID"]),
            gid=int(one["File"]["GID"]),
            mode=one["File"]["Mode"],
        )
        for one in said or ()
    ]


def _port(said: Said) -> PortConfig:
    return PortConfig(
        protocol=PROTOCOLS[said.get("Protocol") or "tcp"],
        target=said["TargetPort"],
        published=said.get("PublishedPort"),
        mode=MODES[said["PublishMode"]],
    )


def _update(said: Said) -> UpdateConfig:
    return UpdateConfig(
        parallelism=said.get("Parallelism"),
        delay_s=_seconds(said, "Delay"),
        monitor_s=_seconds(said, "Monitor"),
        max_failure_ratio=said.get("MaxFailureRatio"),
        failure_action=ACTIONS[said.get("FailureAction") or "pause"],
        order=ORDERS[said.get("Order") or "stop-first"],
    )


def _labels(said: Said) -> dict[str, str]:
    labels = said.get("Labels") or {}
    return {key: one for key, one in labels.items() if not key.startswith(OF_STACKS)}


def _seconds(said: Said, key: str) -> float:
    return float(said.get(key, 0)) / NANO
