"""Reads the top-level `volumes`: driver, scope and retention.

    volumes:
      data:
        driver: local
        driver_opts: {type: nfs, device: ":/data", o: "addr=10.0.0.5"}
        labels: {backup: daily}
        x-swarmpy: {scope: slot, retain: {when_deleted: delete, when_scaled: retain}}

`retain: true` and `retain: false` set both retention policies.
"""

from swarmpy.core.model.template_text import is_template
from swarmpy.manifest.checkout import CHECKOUT
from swarmpy.manifest.compose.context import Context, read_external
from swarmpy.manifest.compose.volume_policies import read_policies
from swarmpy.manifest.node_paths import node_path
from swarmpy.manifest.reader import EXTENSION, Reader
from swarmpy.manifest.scalars import as_boolean
from swarmpy.manifest.tree import Scalar
from swarmpy.pb.specs_pb2 import (
    VOLUME_RETENTION_DELETE,
    VOLUME_RETENTION_RETAIN,
    VOLUME_SCOPE_NODE,
    VOLUME_SCOPE_PINNED,
    VOLUME_SCOPE_SLOT,
    VolumeSpec,
)

SCOPES = {
    "node": VOLUME_SCOPE_NODE,
    "pinned": VOLUME_SCOPE_PINNED,
    "slot": VOLUME_SCOPE_SLOT,
}
RETENTIONS = {"retain": VOLUME_RETENTION_RETAIN, "delete": VOLUME_RETENTION_DELETE}


def read_volumes(file: Reader, context: Context) -> tuple[dict[str, str], list[VolumeSpec]]:
    """Return each volume's swarm-wide name by its name in the file, and the stack's own specs."""
    names: dict[str, str] = {}
    specs: dict[str, VolumeSpec] = {}
    for name, volume in file.sections("volumes"):
        is_external, explicit_name = read_external(volume)
        stored = explicit_name or (name if is_external else context.stored_name(name))
        names[name] = stored
        if is_external:
            _refuse_settings(volume)
        elif is_template(stored):
            _check_templated(volume, context)
        else:
            spec = _with_absolute_device(_read_volume(volume, stored, context), volume, context)
            if specs.setdefault(stored, spec) != spec:
                what = f"another volume is also named {stored!r}, and has other settings"
                volume.error("name", what, remedy="give both the same settings, or declare one")
        volume.done()
    return names, list(specs.values())


def _read_volume(volume: Reader, stored: str, context: Context) -> VolumeSpec:
    driver = volume.text("driver", "local")
    spec = VolumeSpec(
        name=stored,
        driver="" if driver == "local" else driver,
        options=volume.string_map("driver_opts"),
        labels=volume.string_map("labels"),
    )
    extension = volume.section(EXTENSION)
    if extension is not None:
        spec.scope = extension.choice("scope", SCOPES, VOLUME_SCOPE_NODE)
        spec.per_node = spec.scope == VOLUME_SCOPE_NODE and extension.has("scope")
        _read_retention(extension, spec)
        read_policies(extension, spec, context.stored_name)
        extension.done()
    return spec


def _with_absolute_device(spec: VolumeSpec, volume: Reader, context: Context) -> VolumeSpec:
    """Resolve the relative `device` of a bind volume. Compose does so if the driver is named."""
    device, place = spec.options.get("device", ""), volume.position_of("driver_opts")
    is_bind = volume.text("driver") == "local" and spec.options.get("o") == "bind"
    is_relative = is_bind and device and not device.startswith("/")
    if is_relative and CHECKOUT.get():
        what = f"device {device!r} is in the checkout, which no node has"
        volume.error("driver_opts", what, remedy="use an absolute path, or a relative bind mount")
    elif is_relative and not context.refuses_files(place, volume.path_of("driver_opts")):
        spec.options["device"] = node_path(context.resolve(device, place))
    return spec


def _check_templated(volume: Reader, context: Context) -> None:
    """A templated name is expanded per task, so the swarm has no volume object to hold settings."""
    spec = _read_volume(volume, "", context)
    spec.per_node = False
    if spec != VolumeSpec():
        volume.error(
            "name",
            "is a template, which is not supported with a driver, driver_opts, labels, scope, "
            "backup or standby",
            remedy="use a fixed name; for one volume per task, use a stateful service and "
            "x-swarmpy: {scope: slot}",
        )


def _read_retention(extension: Reader, spec: VolumeSpec) -> None:
    value = extension.value("retain")
    if value is None:
        return
    if spec.scope != VOLUME_SCOPE_SLOT:
        remedy = "remove it: only volumes of scope slot are deleted with their task"
        extension.error("retain", f"cannot be used with scope {_scope_name(spec)}", remedy=remedy)
    if isinstance(value, Scalar):
        retains = as_boolean(value.text)
        if retains is None:
            extension.error("retain", f"found {value.text!r}", "true, false or a mapping")
        elif not retains:
            spec.when_deleted = spec.when_scaled = VOLUME_RETENTION_DELETE
        return
    section = extension.section("retain")
    if section is not None:
        spec.when_deleted = section.choice("when_deleted", RETENTIONS, VOLUME_RETENTION_RETAIN)
        spec.when_scaled = section.choice("when_scaled", RETENTIONS, VOLUME_RETENTION_RETAIN)
        section.done()


def _scope_name(spec: VolumeSpec) -> str:
    return next(name for name, scope in SCOPES.items() if scope == spec.scope)


def _refuse_settings(volume: Reader) -> None:
    """Report settings on an external volume, which the stack cannot change."""
    for key in ("driver", "driver_opts", "labels", EXTENSION):
        if volume.has(key):
            volume.error(key, "cannot be set on an external volume", remedy="remove it")
