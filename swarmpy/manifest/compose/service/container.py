"""What a service says of its container. Further ones of a pod are written in the same words."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from swarmpy.manifest.compose.context import Context
from swarmpy.manifest.compose.files import Declared, read_references, read_sources
from swarmpy.manifest.compose.service.argv import read_argv
from swarmpy.manifest.compose.service.build import read_build
from swarmpy.manifest.compose.service.devices import (
    read_device_requests,
    read_devices,
    read_logging,
)
from swarmpy.manifest.compose.service.environment import read_environment, read_labels
from swarmpy.manifest.compose.service.host import read_dns, read_host
from swarmpy.manifest.compose.service.mounts import read_mounts
from swarmpy.manifest.reader import Reader
from swarmpy.manifest.tree import Items
from swarmpy.pb.specs_pb2 import ContainerSpec
from swarmpy.pb.types_pb2 import (
    PULL_POLICY_ALWAYS,
    PULL_POLICY_IF_NOT_PRESENT,
    PULL_POLICY_NEVER,
    HealthCheck,
    PullPolicy,
)

PULL_POLICIES = {
    "always": PULL_POLICY_ALWAYS,
    "never": PULL_POLICY_NEVER,
    "missing": PULL_POLICY_IF_NOT_PRESENT,
    "if_not_present": PULL_POLICY_IF_NOT_PRESENT,
    "build": PULL_POLICY_IF_NOT_PRESENT,
}
REFRESHED = ("refresh", "daily", "weekly", "every_")
"""Policies that ask now and then; here each new task does."""


@dataclass(frozen=True, slots=True)
class Surroundings:
    """What the rest of the file declares: its names -> the swarm's."""

    services: Mapping[str, str]
    left_out: Mapping[str, Sequence[str]]
    """Of the services: each that is not asked for -> the profiles that it is of."""
    networks: Mapping[str, str]
    volumes: Mapping[str, str]
    configs: Mapping[str, Declared]
    secrets: Mapping[str, Declared]


def read_container(
    name: str, service: Reader, around: Surroundings, context: Context
) -> ContainerSpec:
    """Return the container that a service, or a part of its pod, describes."""
    container = ContainerSpec(
        name=name,
        image=read_build(name, service, around.secrets, context)
        if service.has("build")
        else service.text("image"),
        command=read_argv(service, "entrypoint"),
        args=read_argv(service, "command"),
        environment=read_environment(service, context),
        working_dir=service.text("working_dir"),
        user=service.text("user"),
        hostname=service.text("hostname"),
        labels=read_labels(service, context),
        mounts=read_mounts(service, around.volumes, context),
        configs=read_references(service, "configs", around.configs),
        secrets=read_references(service, "secrets", around.secrets),
        pull_policy=_pull_policy(service),
        environment_from=read_sources(service, around.configs, around.secrets),
        devices=read_devices(service),
        device_requests=read_device_requests(service),
        stop_signal=service.text("stop_signal"),
        stop_grace_s=service.duration_s("stop_grace_period"),
        read_only=service.boolean("read_only"),
        init=service.boolean("init"),
        tty=service.boolean("tty"),
        stdin_open=service.boolean("stdin_open"),
        cap_add=service.texts("cap_add"),
        cap_drop=service.texts("cap_drop"),
        extra_hosts=_extra_hosts(service),
    )
    host, dns = read_host(service, context), read_dns(service)
    if host.ByteSize():
        container.host.CopyFrom(host)
    if dns.ByteSize():
        container.dns.CopyFrom(dns)
    read_logging(service, container)
    health = service.section("healthcheck")
    if health is not None and (check := _health_check(health)).ListFields():
        container.health_check.CopyFrom(check)
    if not service.has("image") and not service.has("build"):
        service.fault("image", "is missing", "the name of an image", "add image: NAME:TAG")
    return container


def _pull_policy(service: Reader) -> PullPolicy.ValueType:
    service.text("pull_refresh_after")
    if service.text("pull_policy").startswith(REFRESHED):
        return PULL_POLICY_ALWAYS
    return service.choice("pull_policy", PULL_POLICIES, PULL_POLICY_IF_NOT_PRESENT)


def _extra_hosts(service: Reader) -> list[str]:
    """Return NAME:ADDRESS of each, whichever way it is written; one name may have several."""
    if isinstance(service.value("extra_hosts"), Items):
        texts = service.texts("extra_hosts")
        return [text.replace("=", ":", 1) if "=" in text else text for text in texts]
    section = service.section("extra_hosts")
    names = section.names() if section else []
    return [f"{name}:{one}" for name in names if section for one in section.one_or_more(name)]


def _health_check(health: Reader) -> HealthCheck:
    value = health.value("test")
    test = health.texts("test") if isinstance(value, Items) else []
    if not isinstance(value, Items) and (line := health.text("test")):
        test = ["CMD-SHELL", line]
    if health.boolean("disable"):
        test = ["NONE"]
    elif test and test[0] not in {"CMD", "CMD-SHELL", "NONE"}:
        health.fault("test", "begins with neither CMD nor CMD-SHELL", "[CMD, word, ...] or a line")
    check = HealthCheck(
        test=test,
        interval_s=health.duration_s("interval"),
        timeout_s=health.duration_s("timeout"),
        retries=health.integer("retries"),
        start_period_s=health.duration_s("start_period"),
        start_interval_s=health.duration_s("start_interval"),
    )
    health.done()
    return check
