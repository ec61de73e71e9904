"""What the flags of containers make of a container's spec."""

from __future__ import annotations

from swarmpy.cli.flags.choices import merge, one_of
from swarmpy.cli.flags.container import ContainerFlags
from swarmpy.cli.flags.files import config_reference, environment_source, secret_reference
from swarmpy.cli.flags.mounts import mount
from swarmpy.cli.flags.parse import duration_s, gpus, pairs, ulimit, variables, words
from swarmpy.cli.flags.probes import hook, probe
from swarmpy.pb.specs_pb2 import ContainerSpec, EnvironmentSource
from swarmpy.pb.types_pb2 import (
    PULL_POLICY_ALWAYS,
    PULL_POLICY_IF_NOT_PRESENT,
    PULL_POLICY_NEVER,
)

PULL_POLICIES = {
    "missing": PULL_POLICY_IF_NOT_PRESENT,
    "always": PULL_POLICY_ALWAYS,
    "never": PULL_POLICY_NEVER,
}


def apply_to_container(container: ContainerSpec, flags: ContainerFlags) -> None:
    """Change `container` as the flags say. Raises typer.BadParameter."""
    container.environment.update(variables(flags.env, flags.env_file))
    container.labels.update(pairs(flags.container_label))
    if flags.entrypoint:
        container.command[:] = words(flags.entrypoint)
    _apply_files(container, flags)
    _apply_process(container, flags)
    _apply_host(container, flags)
    _apply_devices(container, flags)
    container.log_driver = flags.log_driver or container.log_driver
    container.log_options.update(pairs(flags.log_opt))
    if flags.pull:
        container.pull_policy = one_of(PULL_POLICIES, flags.pull, "--pull")
    _apply_health(container, flags)
    _apply_care(container, flags)


def _apply_files(container: ContainerSpec, flags: ContainerFlags) -> None:
    merge(container.mounts, [mount(one) for one in flags.mount], lambda m: m.target)
    merge(container.configs, [config_reference(one) for one in flags.config], lambda f: f.target)
    merge(container.secrets, [secret_reference(one) for one in flags.secret], lambda f: f.target)
    sources = [environment_source(one) for one in flags.env_from]
    merge(container.environment_from, sources, _same_source)


def _same_source(source: EnvironmentSource) -> tuple[str, str, str]:
    return source.variable, source.config.name, source.secret.name


def _apply_process(container: ContainerSpec, flags: ContainerFlags) -> None:
    container.user = flags.user or container.user
    container.working_dir = flags.workdir or container.working_dir
    container.hostname = flags.hostname or container.hostname
    container.stop_signal = flags.stop_signal or container.stop_signal
    if flags.stop_grace_period:
        container.stop_grace_s = duration_s(flags.stop_grace_period)
    for field in ("init", "read_only", "tty"):
        if (value := getattr(flags, field)) is not None:
            setattr(container, field, value)
    for given, other in (("cap_add", "cap_drop"), ("cap_drop", "cap_add")):
        for name in getattr(flags, given):
            merge(getattr(container, given), [name], str)
            if name in getattr(container, other):
                getattr(container, other).remove(name)


def _apply_host(container: ContainerSpec, flags: ContainerFlags) -> None:
    host = container.host
    merge(host.groups, flags.group, str)
    host.sysctls.update(pairs(flags.sysctl))
    merge(host.ulimits, [ulimit(one) for one in flags.ulimit], lambda limit: limit.name)
    if flags.oom_score_adj is not None:
        host.oom_score = flags.oom_score_adj
    merge(container.extra_hosts, flags.host, str)
    merge(container.dns.servers, flags.dns, str)
    merge(container.dns.search, flags.dns_search, str)
    merge(container.dns.options, flags.dns_option, str)


def _apply_devices(container: ContainerSpec, flags: ContainerFlags) -> None:
    merge(container.devices, flags.device, str)
    if flags.gpus:
        del container.device_requests[:]
        container.device_requests.append(gpus(flags.gpus))


def _apply_health(container: ContainerSpec, flags: ContainerFlags) -> None:
    check = container.health_check
    if flags.health_cmd or flags.no_healthcheck:
        check.test[:] = ["CMD-SHELL", flags.health_cmd] if flags.health_cmd else ["NONE"]
    for field in ("interval", "timeout", "start_period", "start_interval"):
        if text := getattr(flags, f"health_{field}"):
            setattr(check, f"{field}_s", duration_s(text))
    if flags.health_retries is not None:
        check.retries = flags.health_retries


def _apply_care(container: ContainerSpec, flags: ContainerFlags) -> None:
    for field in ("startup_probe", "readiness_probe", "liveness_probe"):
        if text := getattr(flags, field):
            getattr(container, field).CopyFrom(probe(text))
    for field in ("post_start", "pre_stop"):
        if text := getattr(flags, field):
            getattr(container, field).CopyFrom(hook(text))
