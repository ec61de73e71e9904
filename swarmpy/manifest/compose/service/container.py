"""Reads the container-level keys of a service. A pod's other containers use the same keys."""

import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass

from swarmpy.core.container.pushed_images import is_engine_name
from swarmpy.core.findings.catalogue.manifest import POSSIBLE_TYPO
from swarmpy.manifest.compose.context import Context
from swarmpy.manifest.compose.files import DeclaredFile, read_references, read_sources
from swarmpy.manifest.compose.service.build import read_build
from swarmpy.manifest.compose.service.environment import read_environment, read_labels
from swarmpy.manifest.compose.service.host import (
    read_device_requests,
    read_devices,
    read_dns,
    read_extra_hosts,
    read_host,
    read_logging,
    unique,
)
from swarmpy.manifest.compose.service.mounts import read_mounts
from swarmpy.manifest.compose.shell_words import split_words
from swarmpy.manifest.reader import EXTENSION, Reader
from swarmpy.manifest.tree import SequenceNode
from swarmpy.pb.specs_pb2 import ContainerSpec
from swarmpy.pb.types_pb2 import (
    PULL_POLICY_ALWAYS,
    PULL_POLICY_IF_NOT_PRESENT,
    PULL_POLICY_NEVER,
    HealthCheck,
    PullPolicy,
)


def read_argv(section: Reader, key: str, advice: str = "use sh -c '...' or quote it") -> list[str]:
    """Return the arguments under `key`: a list, or a string that is split into words."""
    if isinstance(section.value(key), SequenceNode):
        return section.texts(key)
    text = section.text(key)
    try:
        words, ignored = split_words(text)
    except ValueError as error:
        section.error(key, f"{error} in {text!r}", remedy="fix the quoting or use a list")
        return []
    for word in words:
        if not word.isascii() and re.search(r"[^\S\x00-\x7f]|^[\u2010-\u2015\u2212]\w", word):
            what = f"{word!r} is passed as one argument, as written"
            section.problems.warn(
                section.position_of(key), section.path_of(key), what, POSSIBLE_TYPO
            )
    if ignored:
        what = f"no shell runs this command, so {ignored!r} is ignored; {advice}"
        section.problems.warn(section.position_of(key), section.path_of(key), what, POSSIBLE_TYPO)
    return words


PULL_POLICIES = {
    "always": PULL_POLICY_ALWAYS,
    "never": PULL_POLICY_NEVER,
    "missing": PULL_POLICY_IF_NOT_PRESENT,
    "if_not_present": PULL_POLICY_IF_NOT_PRESENT,
    "build": PULL_POLICY_IF_NOT_PRESENT,
}
PERIODIC_PULL_POLICIES = ("refresh", "daily", "weekly", "every_")
"""Prefixes of the periodic pull policies. They are treated as `always`: each new task pulls."""


@dataclass(frozen=True, slots=True)
class Declarations:
    """The objects that the file declares, by their names in the file."""

    services: Mapping[str, str]
    active_services: Collection[str]
    """The services that have no profile or an active one."""
    networks: Mapping[str, str]
    volumes: Mapping[str, str]
    configs: Mapping[str, DeclaredFile]
    secrets: Mapping[str, DeclaredFile]


def read_container(
    name: str, service: Reader, declarations: Declarations, context: Context
) -> ContainerSpec:
    """Return the spec of a service's main container, or of another container of its pod."""
    container = ContainerSpec(
        name=name,
        image=read_build(name, service, declarations.secrets, context)
        if service.has("build")
        else _image(service),
        command=read_argv(service, "entrypoint"),
        args=read_argv(service, "command"),
        environment=read_environment(service, context),
        working_dir=service.text("working_dir"),
        user=service.text("user"),
        hostname=service.text("hostname"),
        labels=read_labels(service, context),
        configs=read_references(service, "configs", declarations.configs),
        secrets=read_references(service, "secrets", declarations.secrets),
        pull_policy=_pull_policy(service),
        environment_from=read_sources(service, declarations.configs, declarations.secrets),
        devices=read_devices(service),
        device_requests=read_device_requests(service),
        stop_signal=_stop_signal(service),
        stop_grace_s=service.duration_s("stop_grace_period"),
        read_only=service.boolean("read_only"),
        init=service.boolean("init"),
        tty=service.boolean("tty"),
        stdin_open=service.boolean("stdin_open"),
        cap_add=unique(name.upper() for name in service.texts("cap_add")),
        cap_drop=unique(name.upper() for name in service.texts("cap_drop")),
        extra_hosts=read_extra_hosts(service),
    )
    if service.has("pull_policy") and container.pull_policy == PULL_POLICY_IF_NOT_PRESENT:
        context.kept_images.add(container.image)
    mounts, data = read_mounts(service, declarations.volumes, context)
    container.mounts.extend(mounts)
    container.data.update(data)
    container.no_entrypoint = service.has("entrypoint") and not container.command
    container.no_args = service.has("command") and not container.args
    container.no_stop_grace = service.has("stop_grace_period") and not container.stop_grace_s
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
        service.error("image", "is missing", "the name of an image", "add image: NAME:TAG")
    return container


def _image(service: Reader) -> str:
    """An exported file names a pushed image as a node's engine does, and then as the swarm does."""
    image, extension = service.text("image"), service.section(EXTENSION)
    if extension is not None and is_engine_name(image):
        return extension.text("pushed_image", image)
    return image


def _pull_policy(service: Reader) -> PullPolicy.ValueType:
    service.text("pull_refresh_after")
    if service.text("pull_policy").startswith(PERIODIC_PULL_POLICIES):
        return PULL_POLICY_ALWAYS
    return service.choice("pull_policy", PULL_POLICIES, PULL_POLICY_IF_NOT_PRESENT)


def _stop_signal(service: Reader) -> str:
    """Return the signal's name in upper case, or the Linux number of a real-time signal."""
    name = service.text("stop_signal").upper()
    match = re.fullmatch(r"(?:SIG)?RT(?:MIN(\+[0-9]{1,2})?|(MAX)(-[0-9]{1,2})?)", name)
    if match is None:
        return name
    return str(64 + int(match[3] or 0) if match[2] else 34 + int(match[1] or 0))


def _health_check(health: Reader) -> HealthCheck:
    value = health.value("test")
    test = health.texts("test") if isinstance(value, SequenceNode) else []
    if value is not None and not isinstance(value, SequenceNode):
        test = ["CMD-SHELL", health.text("test")]
    if test == ["CMD-SHELL", ""]:
        test = ["CMD-SHELL", ":"]  # an empty script succeeds, but specs cannot hold one
    if health.boolean("disable") or test[:1] == ["NONE"]:
        test = ["NONE"]
    elif test and test[0] not in {"CMD", "CMD-SHELL", "NONE"}:
        health.error("test", "does not start with CMD or CMD-SHELL", "[CMD, ARG, ...] or a string")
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
