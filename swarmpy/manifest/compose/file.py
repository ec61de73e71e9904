"""Converts the merged tree of a Compose project to a StackSpec, and validates the result."""

import re
from collections.abc import Iterable, Iterator, Mapping

from swarmpy.core.container.images import RESOLVE_MODES
from swarmpy.core.findings.catalogue import (
    FORMERLY_SILENCED,
    REMOVED_CODES,
    all_kinds,
    correction_of_code,
    fail_on_values,
)
from swarmpy.core.findings.catalogue.manifest import INACTIVE_PROFILE
from swarmpy.core.findings.policy import NOTHING
from swarmpy.core.findings.risks import RISKS
from swarmpy.core.model.volumes import mounted_volumes
from swarmpy.core.network.own_names import dns_names_of
from swarmpy.core.validation.stack import stack_errors
from swarmpy.core.validation.update import check_canaries_in_file
from swarmpy.manifest.compose.context import Context
from swarmpy.manifest.compose.differences import Project, Service, warn_of_differences
from swarmpy.manifest.compose.files import DeclaredFile, mentioned_names, read_declared
from swarmpy.manifest.compose.networks import (
    DEFAULT,
    HOST,
    check_addresses,
    drop_default_gateways,
    propose_gateways,
    read_networks,
)
from swarmpy.manifest.compose.routes import read_routes
from swarmpy.manifest.compose.service.container import Declarations
from swarmpy.manifest.compose.service.container_names import (
    resolve_container_names,
    set_engine_names,
)
from swarmpy.manifest.compose.service.dependencies import (
    apply_links,
    check_dependencies,
    default_restart_policy,
)
from swarmpy.manifest.compose.service.jobs import read_job
from swarmpy.manifest.compose.service.order import choose_orders
from swarmpy.manifest.compose.service.service import read_service
from swarmpy.manifest.compose.service.shared_images import separate_builds
from swarmpy.manifest.compose.service.shared_namespaces import merge_into_pods
from swarmpy.manifest.compose.service.volumes_from import Workload, share_mounts
from swarmpy.manifest.compose.volume_policies import read_stack_backup
from swarmpy.manifest.compose.volumes import read_volumes
from swarmpy.manifest.problems import suggest_name
from swarmpy.manifest.reader import EXTENSION, Reader, as_text
from swarmpy.manifest.tree import MappingNode, child, chosen_by, variables_in
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.specs_pb2 import (
    ConfigSpec,
    CronJobSpec,
    NetworkSpec,
    SecretSpec,
    ServiceSpec,
    StackSpec,
    VolumeSpec,
)

COMPOSE_KEYS = {
    "args": "command",
    "block_io": "blkio_config",
    "command": "entrypoint",
    "cpus": "cpuset",
    "device_requests": "gpus",
    "device_rules": "device_cgroup_rules",
    "endpoint": "ports",
    "health_check": "healthcheck",
    "limits": "deploy",
    "mounts": "volumes",
    "oom_score": "oom_score_adj",
    "placement": "deploy",
    "post_start": "post_start",
    "reservations": "deploy",
    "restart": "deploy",
    "rollback": "deploy",
    "security_options": "security_opt",
    "shm_bytes": "shm_size",
    "stop_grace_s": "stop_grace_period",
    "swap_bytes": "memswap_limit",
    "swappiness": "mem_swappiness",
    "update": "deploy",
}
"""Spec field -> its Compose key, where the names differ."""
RESOURCE_KEYS = {
    "limits.memory_bytes": "mem_limit",
    "limits.nano_cpus": "cpus",
    "reservations.memory_bytes": "mem_reservation",
}
"""Spec field -> the key that sets it outside `deploy`."""
_VALIDATION_ERROR = re.compile(r"(\w+)\[(.+?)\]((?:\.[\w.\[\]]+)?): (.*)")


def check_spec(spec: StackSpec, file: Reader, context: Context) -> None:
    """Run the manager's validation, and record each error at its position in the file."""
    owners = {("cron_jobs", job.name): job.name for job in spec.cron_jobs}
    owners |= {
        ("routes", route.name): route.backends[0].service for route in spec.routes if route.backends
    }
    errors = stack_errors(spec)
    check_canaries_in_file(spec, errors)
    for line in errors.lines:
        _record(line, file, context, owners)


def _record(
    line: str, file: Reader, context: Context, owners: Mapping[tuple[str, str], str]
) -> None:
    """Record one validation error. `owners` maps cron jobs and routes to their service."""
    match = _VALIDATION_ERROR.fullmatch(line)
    kind, name, fields, what = match.groups() if match else ("", "", "", line)
    if kind == "routes":
        fields, what = "", f"route {name}: {fields.lstrip('.')} {what}"
    if (kind, name) in owners:
        kind, name = "services", owners[kind, name]
    section = file.section(kind) if file.has(kind) else None
    name = name.removeprefix(f"{context.stack}_")
    if section is None or name not in section.entries():
        context.problems.add(file.place, kind or "top level", what)
        return
    key = ""
    place, path = section.position_of(name), section.path_of(name)
    item = section.section(name)
    short_keys = [short for ending, short in RESOURCE_KEYS.items() if fields.endswith(ending)]
    for field in (*short_keys, *re.findall(r"[a-z_]+", fields)) if item else ():
        key = field if field in short_keys else COMPOSE_KEYS.get(field, field)
        if item and key in item.entries():
            place, path = item.position_of(key), item.path_of(key)
            break
    else:
        key = ""
    if fields and key in {"", "deploy"}:  # the position alone does not identify the field
        what = f"{fields.lstrip('.')} {what}"
    context.problems.add(place, path, what)


REFUSED = {"models": "run the models as services"}


def read_stack(file: Reader, context: Context) -> StackSpec:
    """Return the stack. Errors are recorded in `context.problems`."""
    if _refuse_other_format(file):
        return StackSpec()
    networks = read_networks(file, context)
    volume_names, volumes = read_volumes(file, context)
    sections = dict(_with_profile_choice(file.sections("services"), context))
    context.service_names.update(sections)
    inactive = {
        name: profiles
        for name, item in sections.items()
        if not context.is_active(profiles := item.texts("profiles"))
    }
    sections = resolve_container_names(sections, inactive)
    users = [item for name, item in sections.items() if name not in inactive]
    mentioned = mentioned_names([*users, *(job for _, job in file.sections("jobs"))])
    declarations = Declarations(
        services={name: context.stored_name(name) for name in sections},
        active_services=sections.keys() - inactive.keys(),
        networks=networks.names,
        volumes=volume_names,
        configs=read_declared(file, "configs", mentioned, context),
        secrets=read_declared(file, "secrets", mentioned, context),
    )
    loaded = {}
    for name, item in sections.items():
        with (
            context.problems.tolerate("its profile is not active" if name in inactive else ""),
            context.local_uses.unless_inactive(is_active=name not in inactive),
        ):
            loaded[name] = read_service(name, item, declarations, context)
    specs = {name: spec for name, (spec, _) in loaded.items()}
    apply_links(specs, sections)
    jobs = _read_jobs(file, declarations, context)
    workloads = {
        name: Workload(name, job.job if job else spec, sections[name], name not in inactive)
        for name, (spec, job) in loaded.items()
    }
    separate_builds([*workloads.values(), *(workload for _, workload in jobs)], context)
    added_volumes = share_mounts(workloads, (workload for _, workload in jobs), context)
    propose_gateways(networks, specs.values())
    _drop_inactive(inactive, specs, sections, context)
    default_restart_policy(specs, sections)
    check_addresses(specs, networks.specs, sections)
    warn_of_differences(_project(specs, sections, networks.specs, declarations, context))
    set_engine_names(file, specs, sections)
    joined = merge_into_pods(specs, sections, context)
    cron_jobs = [job for name, (_, job) in loaded.items() if job is not None and name in specs]
    cron_names = {cron_job.name for cron_job in cron_jobs}
    cron_jobs += _active_jobs(jobs, context)
    if not specs and not cron_jobs and context.problems.is_clean:
        file.error("services", "is empty", "at least one service")
    check_dependencies(specs.values(), cron_names, inactive, sections, context)
    entry_points = _read_entry_points(file)
    routes = read_routes(sections, specs | joined, declarations.secrets, entry_points, context)
    lasting = {name: spec for name, spec in specs.items() if spec.name not in cron_names}
    choose_orders(lasting, sections, context)
    deployed = [*specs.values(), *(cron_job.job for cron_job in cron_jobs)]
    stack = StackSpec(
        name=context.stack,
        services=lasting.values(),
        cron_jobs=cron_jobs,
        networks=_used_networks(networks.specs, context, deployed),
        volumes=volumes + _used_volumes(added_volumes, deployed),
        configs=_file_specs(ConfigSpec, declarations.configs),
        secrets=_file_specs(SecretSpec, declarations.secrets),
        routes=routes,
        pausing=sorted(context.pausing),
        inactive_names=sorted(
            {one for name in inactive for one in dns_names_of(loaded[name][0], context.stack)}
        ),
        entry_points=entry_points,
    )
    context.problems.findings.extend(drop_default_gateways(stack))
    return _with_settings(stack, file, volume_names, context)


def _with_settings(
    stack: StackSpec, file: Reader, volume_names: dict[str, str], context: Context
) -> StackSpec:
    """Add what the top-level `x-swarmpy` says, and finish reading the file."""
    file.text("name")
    file.warn_ignored({"version": "the Compose format is no longer versioned"}, harmless=True)
    if extension := file.section(EXTENSION):
        if extension.has("colocate"):
            stack.colocate = extension.boolean("colocate")
        context.allowed_contexts.extend(_non_empty_list(extension, "context", "a context's name"))
        stack.fail_on.extend(_read_fail_on(extension))
        modes = {mode: mode for mode in RESOLVE_MODES}
        stack.resolve_image = extension.choice("resolve_image", modes, default="")
        stack.share_paths_with.extend(extension.texts("share_paths_with"))
        stack.accept.extend(_read_accept(extension))
        stack.silence.extend(_read_silence(extension))
        extension.value("entry_points")  # read with the routes
        extension.value("container_names")  # read with the services
        own = ((name, one.section(EXTENSION)) for name, one in file.sections("volumes"))
        overriding = {volume_names[name] for name, one in own if one and one.has("backup")}
        read_stack_backup(extension, stack, overriding)
        extension.done()
    file.done(REFUSED)
    return stack


def _read_entry_points(file: Reader) -> dict[str, str]:
    extension = file.section(EXTENSION)
    if extension is None:
        return {}
    schemes = extension.string_map("entry_points")
    for name in (name for name, scheme in schemes.items() if scheme not in {"http", "https"}):
        extension.error("entry_points", f"{name} is {schemes[name]!r}", "http or https")
    return {name.lower(): scheme for name, scheme in schemes.items()}


def _read_fail_on(extension: Reader) -> list[str]:
    expected = "risk, warning, none or codes"
    values = sorted(set(_non_empty_list(extension, "fail_on", expected)))
    for value in values:
        if value not in (known := fail_on_values()) and value not in REMOVED_CODES:
            extension.error(
                "fail_on", f"cannot refuse {value!r}", expected, suggest_name(value, known)
            )
    if NOTHING in values and len(values) > 1:
        extension.error("fail_on", "has none together with other values")
    return values


def _non_empty_list(extension: Reader, key: str, expected: str) -> list[str]:
    """Read a safeguard, which an unset variable must not turn off."""
    values = extension.string_or_list(key)
    if extension.has(key) and not values and extension.problems.is_clean:
        extension.error(key, "is empty", expected)
    return values


def _read_silence(extension: Reader) -> list[str]:
    """Return the codes of the warnings and notes that the file silences."""
    kinds, codes = all_kinds(), set()
    for path, item in extension.items("silence"):
        if (code := as_text(item, path, extension.problems)) is None:
            continue
        if code not in {*kinds, *RISKS, *REMOVED_CODES}:
            remedy = suggest_name(code, kinds) or "use the code in brackets after the message"
            what = f"no warning or note has the code {code!r}"
            extension.problems.add(item.place, path, what, remedy=remedy)
        elif _is_risk(code) and code not in FORMERLY_SILENCED:
            what = f"{code} is a risk, which cannot be silenced"
            extension.problems.add(item.place, path, what, remedy="remove it from the list")
        codes.add(code)
    return sorted(codes)


def _is_risk(name: str) -> bool:
    kind = all_kinds().get(name)
    return (kind.code if kind else name) in RISKS


def _read_accept(extension: Reader) -> Iterator[Finding]:
    """Yield the entries of `accept`. Their keys besides `code` and `object` are a risk's facts."""
    remedy = "copy the entry that swarmpy stack plan prints for the risk"
    for path, item in extension.items("accept"):
        fields = item if isinstance(item, MappingNode) else MappingNode(item.place, {})
        entry = Reader(fields, path, extension.problems)
        code, name = entry.text("code"), entry.text("object")
        keys = (key for key in entry.names() if key not in {"code", "object"})
        facts = {key: text for key in keys if (text := entry.text(key))}
        if not (code and name):
            what = "must name a code, its object, and the facts that it accepts"
            extension.problems.add(item.place, path, what, remedy=remedy)
        elif code not in RISKS:
            correction = correction_of_code(code) or remedy
            what = f"no risk has the code {code!r}"
            extension.problems.add(item.place, path, what, remedy=correction)
        else:
            yield Finding(code=code, objects=[name], facts=facts)


def _read_jobs(
    file: Reader, declarations: Declarations, context: Context
) -> list[tuple[CronJobSpec, Workload]]:
    """Return the cron jobs of the top-level `jobs`, each with its runs."""
    jobs: list[tuple[CronJobSpec, Workload]] = []
    for name, job in _with_profile_choice(file.sections("jobs"), context):
        is_active = context.is_active(job.texts("profiles"))
        with context.local_uses.unless_inactive(is_active=is_active):
            cron_jobs = list(read_job(name, job, declarations, context))
        jobs += ((one, Workload(name, one.job, job, is_active)) for one in cron_jobs)
    return jobs


def _active_jobs(jobs: list[tuple[CronJobSpec, Workload]], context: Context) -> list[CronJobSpec]:
    for _, job in jobs:
        if not job.is_active:
            _warn_inactive(job.section, job.section.texts("profiles"), context)
    return [cron_job for cron_job, job in jobs if job.is_active]


def _used_volumes(names: set[str], services: list[ServiceSpec]) -> list[VolumeSpec]:
    mounted = {name for spec in services for name in mounted_volumes(spec.task)}
    return [VolumeSpec(name=name) for name in sorted(names & mounted)]


def _refuse_other_format(file: Reader) -> bool:
    """Record an error and return True if the file does not have today's Compose format."""
    if file.has("apiVersion"):
        file.error("apiVersion", "this is a Kubernetes manifest", remedy="swarmpy apply -f FILE")
        return True
    if _is_version_1(file):
        file.error(
            "services",
            "is missing: the file uses Compose format 1, with services at the top level",
            remedy="indent them under 'services:'",
        )
        return True
    return False


def _is_version_1(file: Reader) -> bool:
    """Return whether the file has services at the top level, as in Compose file format 1."""
    values = [entry.value for key, entry in file.entries().items() if not key.startswith("x-")]
    if not values or not file.entries().keys().isdisjoint(("services", "jobs")):
        return False
    return all(child(value, "image") or child(value, "build") for value in values)


def _with_profile_choice(
    sections: Iterable[tuple[str, Reader]], context: Context
) -> Iterator[tuple[str, Reader]]:
    """Let a service with profiles depend on the traced variables that may have activated it."""
    for name, section in sections:
        names = variables_in(section.value("profiles"))
        if section.has("profiles"):
            names |= context.profiles_chosen_by
        if names:
            tree = chosen_by(names, MappingNode(section.place, section.entries()))
            yield name, Reader(tree, section.path, section.problems)
        else:
            yield name, section


def _project(
    specs: Mapping[str, ServiceSpec],
    sections: Mapping[str, Reader],
    networks: list[NetworkSpec],
    declarations: Declarations,
    context: Context,
) -> Project:
    services = {name: Service(name, spec, sections[name]) for name, spec in specs.items()}
    return Project(context.stack, services, networks, declarations)


def _drop_inactive(
    inactive: Mapping[str, list[str]],
    specs: dict[str, ServiceSpec],
    sections: dict[str, Reader],
    context: Context,
) -> None:
    for name, profiles in inactive.items():
        _warn_inactive(sections[name], profiles, context)
        del specs[name], sections[name]


def _warn_inactive(section: Reader, profiles: list[str], context: Context) -> None:
    """A single text has no `.env` file, which may be what activates a profile for its author."""
    if context.is_text_only:
        what = f"is not deployed, {context.how_to_activate(profiles)}"
        section.problems.warn(section.position_of("profiles"), section.path, what, INACTIVE_PROFILE)


def _file_specs[S: (ConfigSpec, SecretSpec)](
    kind: type[S], declared: Mapping[str, DeclaredFile]
) -> list[S]:
    """Return the specs of the configs or secrets that are not external."""
    return [
        kind(
            name=item.name,
            labels=item.labels,
            data=item.data,
            entries=item.entries,
            template=item.template,
        )
        for item in declared.values()
        if item.data is not None
    ]


def _used_networks(
    networks: list[NetworkSpec], context: Context, services: list[ServiceSpec]
) -> list[NetworkSpec]:
    """Drop the default and host networks if no service is attached to them."""
    joined = {network.network for spec in services for network in spec.task.networks}
    unused = {context.stored_name(DEFAULT), context.stored_name(HOST)} - joined
    return [spec for spec in networks if spec.name not in unused]
