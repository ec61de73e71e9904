"""Exports a stack as a Compose file, for `swarmpy stack export`.

Names lose their stack prefix (`shop_web` becomes `web`), and other stacks' objects become external.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

import yaml

from swarmpy.core.findings.file_entries import entry_fields
from swarmpy.core.network.overlay import MTU_OPTION
from swarmpy.manifest.compose.networks import BRIDGE
from swarmpy.manifest.compose.typed_scalars import canonical_form
from swarmpy.manifest.compose.volume_policies import BEFORE_DEPLOY, FAILOVER_MODES
from swarmpy.manifest.compose.volumes import RETENTIONS, SCOPES
from swarmpy.manifest.export.container import ShortName
from swarmpy.manifest.export.formatting import duration, keyword_for, non_empty, size
from swarmpy.manifest.export.routes import export_routes
from swarmpy.manifest.export.service import export_cron_job, export_service
from swarmpy.manifest.sops import is_encrypted
from swarmpy.pb.backups_pb2 import BackupPolicy
from swarmpy.pb.specs_pb2 import ConfigSpec, NetworkSpec, SecretSpec, StackSpec, VolumeSpec
from swarmpy.pb.standby_pb2 import StandbyPolicy


def export_with_warnings(
    stack: StackSpec, warn: Callable[[str], None], engine_names: Mapping[str, str] = frozendict()
) -> str:
    """Return the text of a Compose file, and warn of each part that it lacks.

    `engine_names` maps each pushed image to the name under which Compose finds it on a node.
    """
    document, missing = export_stack_document(stack)
    for service in document["services"].values():
        _name_as_engines_do(service, engine_names)
    for name, engine_name in engine_names.items():
        warn(
            f"the nodes delete image {name} when the stack is removed; to keep it, run docker tag "
            f"{engine_name} {name} on the node before that, and write {name} in the file"
        )
    remedy = "put it in the file that the secret refers to"
    for secret in stack.secrets:
        warn(f"the data of secret {secret.name} is omitted; {remedy}")
    for field in missing:
        warn(f"{field} cannot be expressed in a Compose file")
    return dump_compose(document)


def _name_as_engines_do(service: dict[str, Any], engine_names: Mapping[str, str]) -> None:
    for container in _containers(service):
        name = container.get("image", "")
        if name in engine_names:
            container["image"] = engine_names[name]
            container.setdefault("x-swarmpy", {})["pushed_image"] = name


def export_stack_file(stack: StackSpec) -> tuple[str, list[str]]:
    """Return the text of a Compose file, and the fields of the stack that it cannot express.

    Secret data is never exported: each secret refers to a file of the same name.
    """
    document, missing = export_stack_document(stack)
    return dump_compose(document), missing


def export_stack_document(stack: StackSpec) -> tuple[dict[str, Any], list[str]]:
    """As `export_stack_file`, but return the document for `dump_compose`."""
    prefix = f"{stack.name}_"

    def short(name: str) -> str:
        return name.removeprefix(prefix)

    services: dict[str, Any] = {}
    missing: list[str] = [
        f"{field.name}" for field, _ in stack.ListFields() if field.name in NOT_EXPORTED
    ]
    for service in stack.services:
        services[short(service.name)], unsupported = export_service(service, short)
        missing += unsupported
    for cron_job in stack.cron_jobs:
        services[short(cron_job.name)], unsupported = export_cron_job(cron_job, short)
        missing += unsupported
    _add_pauses(services.get(short(name), {}) for name in stack.pausing)
    missing += export_routes(stack, services, short)
    own = {
        "networks": {short(item.name): _network(item) for item in stack.networks},
        "volumes": {short(item.name): _volume(item, short) for item in stack.volumes},
        "configs": {short(item.name): _config(item) for item in stack.configs},
        "secrets": {short(item.name): _secret(item, short(item.name)) for item in stack.secrets},
    }
    with_full_names = [export_service(service, str)[0] for service in stack.services]
    with_full_names += [export_cron_job(cron_job, str)[0] for cron_job in stack.cron_jobs]
    for section, names in _referenced_names(with_full_names).items():
        for item in getattr(stack, section):
            if not item.name.startswith(prefix):  # otherwise it would get the prefix when loaded
                own[section][item.name] = {"name": item.name, **own[section][item.name]}
        for name in sorted(names - {item.name for item in getattr(stack, section)}):
            key = short(name)
            if key in own[section]:
                missing.append(f"{section}.{name} (external, and its key {key} is taken)")
            elif (section, key) != ("networks", "default"):
                own[section][key] = {"external": True, **({} if key == name else {"name": name})}
    extension = _extension(stack, own["volumes"])
    return {"name": stack.name, **extension, "services": services, **non_empty(own)}, missing


def _add_pauses(services: Iterable[dict[str, Any]]) -> None:
    for keys in services:
        update = keys.setdefault("deploy", {}).setdefault("update_config", {})
        update.setdefault("failure_action", "pause")


def _extension(stack: StackSpec, volumes: dict[str, Any]) -> dict[str, Any]:
    """Return the top-level `x-swarmpy`, and mark the volumes that its backup leaves out."""
    coverage = {"paths": list(stack.backup.paths), "exclude": list(stack.backup.exclude)}
    backup = non_empty({**_backup(stack.backup.policy, str), **coverage})
    if stack.backup.before_deploy:
        names = {value: name for name, value in BEFORE_DEPLOY.items()}
        backup["before_deploy"] = names[stack.backup.before_deploy]
    for volume in (one for one in volumes.values() if backup and "external" not in one):
        volume.setdefault("x-swarmpy", {}).setdefault("backup", False)
    keys = ("fail_on", "silence", "share_paths_with")
    lists: dict[str, Any] = {key: list(getattr(stack, key)) for key in keys}
    lists["accept"] = [entry_fields(entry) for entry in stack.accept]
    lists["entry_points"] = dict(sorted(stack.entry_points.items()))
    settings = non_empty({**lists, "resolve_image": stack.resolve_image, "backup": backup})
    settings |= {"colocate": stack.colocate} if stack.HasField("colocate") else {}
    if any(service.engine_names for service in stack.services):
        settings["container_names"] = True
    return {"x-swarmpy": settings} if settings else {}


def dump_compose(document: dict[str, Any]) -> str:
    """Return the YAML text that Compose reads back as `document`, without interpolating it."""
    return yaml.dump(
        _escaped(document), Dumper=_Dumper, sort_keys=False, allow_unicode=True, width=100
    )


class _Dumper(yaml.SafeDumper):
    """Also quotes strings such as 1e3 and 08, which PyYAML reads as text and Compose as numbers."""


def _represent_string(dumper: _Dumper, text: str) -> yaml.ScalarNode:
    style = "'" if canonical_form(text) != text else None
    return dumper.represent_scalar("tag:yaml.org,2002:str", text, style)


_Dumper.add_representer(str, _represent_string)


NOT_EXPORTED = (
    "load_balancers",
    "network_policies",
    "accounts",
    "roles",
    "role_bindings",
    "labels",
)


def _referenced_names(services: Iterable[dict[str, Any]]) -> dict[str, set[str]]:
    """Return the names that services refer to, by section."""
    found: dict[str, set[str]] = {
        key: set() for key in ("networks", "volumes", "configs", "secrets")
    }
    for service in services:
        found["networks"].update(set(service.get("networks", ())) - {"default"})
        for container in _containers(service):
            for mount in container.get("volumes", ()):
                if mount["type"] == "volume" and mount.get("source"):
                    found["volumes"].add(mount["source"])
            sources = container.get("x-swarmpy", {}).get("environment_from", ())
            for kind in ("config", "secret"):
                found[f"{kind}s"].update(item["source"] for item in container.get(f"{kind}s", ()))
                found[f"{kind}s"].update(item[kind] for item in sources if kind in item)
    return found


def _containers(service: dict[str, Any]) -> Iterator[dict[str, Any]]:
    yield service
    for key in ("containers", "init_containers"):
        yield from service.get("x-swarmpy", {}).get(key, {}).values()


def _network(network: NetworkSpec) -> dict[str, Any]:
    options: dict[str, Any] = {MTU_OPTION: network.mtu_bytes} if network.mtu_bytes else {}
    if network.HasField("encrypted"):
        options["encrypted"] = str(network.encrypted).lower()
    subnets = [{"subnet": item} for item in (network.subnet, network.ipv6_subnet) if item]
    if network.gateway:
        subnets[0]["gateway"] = network.gateway
    is_node_scoped = network.driver == BRIDGE
    return non_empty(
        {
            "driver": "" if is_node_scoped else network.driver,
            "x-swarmpy": {"scope": "node"} if is_node_scoped else {},
            "driver_opts": options,
            "internal": network.internal,
            "attachable": network.attachable,
            "labels": dict(network.labels),
            "enable_ipv6": network.ipv6,
            "ipam": {"config": subnets} if subnets else {},
        }
    )


def _volume(volume: VolumeSpec, short: ShortName) -> dict[str, Any]:
    retained = {key: getattr(volume, key) for key in ("when_deleted", "when_scaled")}
    retain = {key: keyword_for(RETENTIONS, value) for key, value in retained.items() if value}
    scope = keyword_for(SCOPES, volume.scope) if volume.scope or volume.per_node else ""
    return non_empty(
        {
            "driver": volume.driver,
            "driver_opts": dict(volume.options),
            "labels": dict(volume.labels),
            "x-swarmpy": non_empty(
                {"scope": scope, "retain": retain, **export_policies(volume, short)}
            ),
        }
    )


def export_policies(volume: VolumeSpec, short: ShortName) -> dict[str, Any]:
    """Return the `backup` and `standby` keys that a volume has."""
    return non_empty(
        {
            "backup": volume.HasField("backup") and _backup(volume.backup, short),
            "standby": volume.HasField("standby") and (_standby(volume.standby) or True),
        }
    )


def _backup(policy: BackupPolicy, short: ShortName) -> dict[str, Any]:
    return non_empty(
        {
            "schedule": policy.schedule,
            "time_zone": policy.time_zone,
            "repository": policy.repository,
            "keep": {field.name: count for field, count in policy.keep.ListFields()},
            "pause_limit": duration(policy.pause_limit_s),
            "command": list(policy.command.args),
            "service": short(policy.command.service),
        }
    )


def _standby(policy: StandbyPolicy) -> dict[str, Any]:
    return non_empty(
        {
            "every": duration(policy.interval_s),
            "failover": policy.failover and keyword_for(FAILOVER_MODES, policy.failover),
            "failover_after": duration(policy.failover_after_s),
            "max_age": duration(policy.max_age_s),
            "pool_size": size(policy.pool_bytes),
        }
    )


def _config(config: ConfigSpec) -> dict[str, Any]:
    found = _labelled(config)
    if config.entries:
        keys = {key: data.decode(errors="replace") for key, data in sorted(config.entries.items())}
        return {**found, "x-swarmpy": {"keys": keys}}
    if is_encrypted(config.data):
        found["x-swarmpy"] = {"decrypt": False}
    return {**found, "content": config.data.decode(errors="replace")}


def _secret(secret: SecretSpec, name: str) -> dict[str, Any]:
    return {**_labelled(secret), "file": f"./{name}"}


def _labelled(file: ConfigSpec | SecretSpec) -> dict[str, Any]:
    driver = "golang" if file.template else ""
    return non_empty({"labels": dict(file.labels), "template_driver": driver})


def _escaped(value: Any) -> Any:
    """Double every dollar sign in the values, so that they are not interpolated again."""
    if isinstance(value, str):
        return value.replace("$", "$$")
    if isinstance(value, dict):
        return {key: _escaped(item) for key, item in value.items()}
    return [_escaped(item) for item in value] if isinstance(value, Iterable) else value
