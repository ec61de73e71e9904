"""A whole Compose file becomes a stack."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TypeVar

from swarmpy.manifest.compose.context import Context
from swarmpy.manifest.compose.files import Declared, read_declared
from swarmpy.manifest.compose.networks import DEFAULT, HOST, check_addresses, read_networks
from swarmpy.manifest.compose.routes import read_routes
from swarmpy.manifest.compose.service import shared_network
from swarmpy.manifest.compose.service.container import Surroundings
from swarmpy.manifest.compose.service.dependencies import (
    check_dependencies,
    let_end,
    link,
    read_links,
)
from swarmpy.manifest.compose.service.jobs import read_job
from swarmpy.manifest.compose.service.mounts import lend, read_borrowed
from swarmpy.manifest.compose.service.service import read_service
from swarmpy.manifest.compose.volumes import read_volumes
from swarmpy.manifest.reader import Reader
from swarmpy.manifest.tree import Fields
from swarmpy.pb.specs_pb2 import ConfigSpec, NetworkSpec, SecretSpec, ServiceSpec, StackSpec

S = TypeVar("S", ConfigSpec, SecretSpec)

REFUSED = {"models": "run the models as services"}


def read_stack(file: Reader, context: Context) -> StackSpec:
    """Return the stack; what is wrong is recorded in the context's problems."""
    if file.has("apiVersion"):
        file.fault("apiVersion", "is a manifest of Kubernetes", remedy="swarmpy apply -f FILE")
        return StackSpec()
    if _is_of_version_1(file):
        what = "is of Compose's version 1, whose services stand at the top"
        file.fault("services", what, remedy="write them below 'services:', each line further in")
        return StackSpec()
    file.text("name")
    file.pass_over({"version": "there is one version of Compose files now"})
    network_names, networks = read_networks(file, context)
    volume_names, volumes = read_volumes(file, context)
    sections = dict(file.sections("services"))
    left_out = {
        name: profiles
        for name, item in sections.items()
        if (profiles := item.texts("profiles")) and not _is_wanted(profiles, context)
    }
    around = Surroundings(
        services={name: context.stored_name(name) for name in sections},
        left_out=left_out,
        networks=network_names,
        volumes=volume_names,
        configs=read_declared(file, "configs", context),
        secrets=read_declared(file, "secrets", context),
    )
    read = {name: read_service(name, item, around, context) for name, item in sections.items()}
    specs = {name: spec for name, (spec, _) in read.items()}
    _connect(specs, sections)
    for name in left_out:
        del specs[name], sections[name]
    let_end(specs, sections)
    check_addresses(specs, networks, sections)
    joined = shared_network.join(specs, sections, context)
    cron_jobs = [job for name, (_, job) in read.items() if job is not None and name in specs]
    at_times = {cron_job.name for cron_job in cron_jobs}
    for name, job in file.sections("jobs"):
        profiles = job.texts("profiles")
        found = read_job(name, job, around, context)
        cron_jobs += found if not profiles or _is_wanted(profiles, context) else []
    if not specs and not cron_jobs and context.problems.is_clean:
        file.fault("services", "is empty", "at least one service")
    check_dependencies(specs.values(), at_times, left_out, sections, context)
    routes = read_routes(sections, specs | joined, around.secrets, context.elsewhere)
    file.done(REFUSED)
    runs = [cron_job.job for cron_job in cron_jobs]
    return StackSpec(
        name=context.stack,
        services=[spec for spec in specs.values() if spec.name not in at_times],
        cron_jobs=cron_jobs,
        networks=_used(networks, context, [*specs.values(), *runs]),
        volumes=volumes,
        configs=_own(ConfigSpec, around.configs),
        secrets=_own(SecretSpec, around.secrets),
        routes=routes,
    )


def _is_of_version_1(file: Reader) -> bool:
    """Say whether all that a file has is services."""
    tops = [entry.value for entry in file.entries().values()]
    return bool(tops) and all(
        isinstance(top, Fields) and not top.entries.keys().isdisjoint(("image", "build"))
        for top in tops
    )


def _connect(specs: Mapping[str, ServiceSpec], sections: Mapping[str, Reader]) -> None:
    """Let services have what they ask of each other: names and volumes."""
    link(specs, {name: read_links(item) for name, item in sections.items()})
    borrowed = {name: read_borrowed(item) for name, item in sections.items()}
    containers = {name: spec.task.containers[0] for name, spec in specs.items()}
    for name, others in borrowed.items():
        for other in sorted(others.keys() - containers.keys()):
            sections[name].fault("volumes_from", f"service {other!r} is not in this file")
        if others:
            mounts = lend(name, containers, borrowed)
            del containers[name].mounts[:]
            containers[name].mounts.extend(mounts)


def _is_wanted(profiles: list[str], context: Context) -> bool:
    return not context.profiles.isdisjoint((*profiles, "*"))


def _own(kind: type[S], declared: Mapping[str, Declared]) -> list[S]:
    """Return the specs of what the file declares with its content."""
    return [
        kind(
            name=one.name,
            labels=one.labels,
            data=one.data,
            entries=one.entries,
            template=one.template,
        )
        for one in declared.values()
        if one.data is not None
    ]


def _used(
    networks: list[NetworkSpec], context: Context, services: list[ServiceSpec]
) -> list[NetworkSpec]:
    """Leave out the networks that no file declares, where no service is on them."""
    joined = {network.network for spec in services for network in spec.task.networks}
    unasked = {context.stored_name(DEFAULT), context.stored_name(HOST)} - joined
    return [spec for spec in networks if spec.name not in unasked]
