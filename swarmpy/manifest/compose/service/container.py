"""What a service says of its container. Further ones of a pod are written in the same words.

Variables and labels of a container: written there, and in files that it names.

A command: a list of words, or a line that is split as a shell does.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from swarmpy.errors import InvalidManifest
from swarmpy.manifest.compose.context import Context
from swarmpy.manifest.compose.files import Declared, read_references, read_sources
from swarmpy.manifest.compose.service.build import read_build
from swarmpy.manifest.compose.service.host import (
    read_device_requests,
    read_devices,
    read_dns,
    read_host,
    read_logging,
)
from swarmpy.manifest.compose.service.mounts import read_mounts
from swarmpy.manifest.dotenv import read_dotenv, read_raw
from swarmpy.manifest.reader import Reader, as_text
from swarmpy.manifest.tree import Fields, Items, Value
from swarmpy.pb.specs_pb2 import ContainerSpec
from swarmpy.pb.types_pb2 import (
    PULL_POLICY_ALWAYS,
    PULL_POLICY_IF_NOT_PRESENT,
    PULL_POLICY_NEVER,
    HealthCheck,
    PullPolicy,
)


def read_argv(section: Reader, key: str) -> list[str]:
    """Return the words of the command under `key`."""
    if isinstance(section.value(key), Items):
        return section.texts(key)
    text = section.text(key)
    try:
        return shlex.split(text)
    except ValueError as error:
        section.fault(key, f"{str(error).lower()} in {text!r}", "words as a shell splits them")
        return []


FORMATS = {"raw": read_raw}


def read_environment(service: Reader, context: Context) -> dict[str, str]:
    """Return env_file's variables, then environment's; a bare NAME is taken from outside."""
    found = _from_files(service, "env_file", context)
    found.update(service.pairs("environment"))
    outside = context.environment
    return {
        key: outside.get(key, "") if value is None else value
        for key, value in found.items()
        if value is not None or key in outside
    }


def read_labels(service: Reader, context: Context) -> dict[str, str]:
    """Return label_file's labels, then those of `labels`."""
    found = _from_files(service, "label_file", context)
    return {key: value or "" for key, value in found.items()} | service.filled("labels")


def _from_files(service: Reader, key: str, context: Context) -> dict[str, str | None]:
    value = service.value(key)
    if value is None:
        return {}
    found: dict[str, str | None] = {}
    items = service.items(key) if isinstance(value, Items) else [(service.path_of(key), value)]
    for path, item in items:
        found.update(_from_file(item, path, service, context))
    return found


def _from_file(item: Value, path: str, service: Reader, context: Context) -> dict[str, str | None]:
    is_required, read = True, read_dotenv
    if isinstance(item, Fields):
        section = Reader(item, path, service.problems)
        name, is_required = section.text("path"), section.boolean("required", default=True)
        read = section.choice("format", FORMATS, read_dotenv)
        section.done()
    else:
        name = as_text(item, path, service.problems) or ""
    if not name:
        return {}
    try:
        return read(context.path(name, item.place).read_text(), name)
    except (OSError, UnicodeDecodeError) as error:
        if is_required or not isinstance(error, FileNotFoundError):
            why = getattr(error, "strerror", "it is not UTF-8")
            service.problems.add(item.place, path, f"{name}: {why}")
    except InvalidManifest as error:
        service.problems.add(item.place, path, error.message)
    return {}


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
