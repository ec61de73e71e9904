"""Compares a volume's driver and options with those of the engine's volume of that name.

An engine ignores them if it already has the volume. An "NFS" volume could then be on a local disk.
The exception is a share with new mount options, such as a password: its node creates it again.
"""

from swarmpy.core.model.template_text import is_template
from swarmpy.core.model.volumes import export_of, nonlocal_data_reason
from swarmpy.errors import WrongState
from swarmpy.pb.specs_pb2 import VolumeSpec
from swarmpy.pb.storage_pb2 import EngineOptions

SHOWN_OPTIONS = frozenset({"type", "device"})
"""The values of other options can contain a password."""
LOCATING_OPTIONS = frozenset({"ip", "path", "port", "prefixpath", "snapshot", "target", "unc"})
"""Mount options that select a server or a directory, besides those that `export_of` reads."""
RENAME_REMEDY = "give it another name in the file, which creates a new volume, and copy the data"


def has_new_share_options(spec: VolumeSpec, found: VolumeSpec | EngineOptions | None) -> bool:
    """Return whether a spec has other options for the NFS or CIFS directory of `found`."""
    if found is None or dict(spec.options) == dict(found.options):
        return False
    location = _share_location(spec)
    before = VolumeSpec(driver=found.driver, options=found.options)
    return bool(location) and location == _share_location(before)


def _share_location(spec: VolumeSpec) -> tuple[str, ...]:
    """Return the settings that say which directory a share is; empty for any other volume."""
    if spec.driver not in {"", "local"} or not (export := export_of(spec)):
        return ()
    options = (one.strip() for one in spec.options.get("o", "").split(","))
    locating = sorted(one for one in options if one.partition("=")[0] in LOCATING_OPTIONS)
    return (spec.options["type"], export, *locating)


def ignored_options(spec: VolumeSpec, found: EngineOptions | None) -> str:
    """Like `option_difference`, but a spec without a driver and options accepts any volume."""
    return option_difference(spec, found) if nonlocal_data_reason(spec) else ""


def option_difference(spec: VolumeSpec, found: EngineOptions | None) -> str:
    """Describe what the engine's volume has in place of the spec's settings, or return ""."""
    if found is None or any(map(is_template, spec.options.values())):
        return ""
    wanted, actual = (one.removesuffix(":latest") or "local" for one in (spec.driver, found.driver))
    if wanted != actual:
        return f"the driver {actual} instead of {wanted}"
    if dict(spec.options) == dict(found.options) or has_new_share_options(spec, found):
        return ""
    if not found.options:
        return "no driver_opts"
    keys = sorted({*spec.options, *found.options})
    differing = (key for key in keys if spec.options.get(key) != found.options.get(key))
    return ", ".join(_describe(key, found.options.get(key)) for key in differing)


def _describe(key: str, value: str | None) -> str:
    if value is None:
        return f"no option {key}"
    return f"{key}={value}" if key in SHOWN_OPTIONS else f"another option {key}"


def options_error(name: str, where: str, difference: str) -> WrongState:
    """Return the error for the first use of a volume that differs."""
    return WrongState(
        f"volume {name} on {where} exists with {difference}, and would not get the settings in "
        "the file",
        remedy=f"to use it as it is, give the file the settings that docker volume inspect {name} "
        f"shows there; or {RENAME_REMEDY}",
    )
