"""Decodes the security context of a container, and the host namespaces that it shares."""

from swarmpy.core.findings.catalogue.manifest import PRIVILEGED
from swarmpy.kubernetes.decode.context import DecodeContext
from swarmpy.manifest.reader import Reader
from swarmpy.pb.specs_pb2 import ContainerSpec, HostOptions, PodOptions

IGNORED = {
    "procMount": "the container engine's default applies",
    "seLinuxChangePolicy": "files keep their labels",
    "windowsOptions": "only Linux containers are supported",
}
ON_ROOT_MISMATCH = "OnRootMismatch"
CHANGE_POLICIES = {name: name for name in ("Always", ON_ROOT_MISMATCH)}
PROFILES = {name: name for name in ("RuntimeDefault", "Unconfined", "Localhost")}


def read_security(
    pod: Reader, item: Reader, container: ContainerSpec, context: DecodeContext
) -> None:
    """Read the user and privileges. Container settings override pod settings."""
    host = HostOptions(
        pid="host" if pod.boolean("hostPID") else "",
        ipc="host" if pod.boolean("hostIPC") else "",
    )
    user = group = ""
    non_root = False
    options: dict[str, str] = {}
    for holder in (pod, item):
        section = holder.section("securityContext")
        if section is None:
            continue
        user = section.text("runAsUser", user)
        group = section.text("runAsGroup", group)
        non_root = section.boolean("runAsNonRoot", default=non_root)
        if section.boolean("runAsNonRoot") and user == "0":
            section.error(
                "runAsNonRoot", "conflicts with runAsUser: 0", remedy="remove one of them"
            )
        options |= _security_options(section, context)
        if holder is pod:
            _read_groups(section, host)
        else:
            _read_privileges(section, container, host)
        context.cannot_enforce(section, "supplementalGroupsPolicy", ("Merge",))
        context.ignore(section, IGNORED)
        section.done()
    if non_root and user == "0":  # the pod and the container each set one of them
        context.unenforced.append(f"{item.path} with runAsNonRoot and runAsUser: 0")
    container.run_as_non_root = non_root and not user
    if user or group:
        container.user = f"{user or 0}:{group}" if group else user
    host.security_options.extend(
        f"{name}={value}" if value else name for name, value in options.items()
    )
    if host.ByteSize():
        container.host.CopyFrom(host)


def read_fs_group(pod: Reader, options: PodOptions) -> None:
    """Read the group that owns the pod's volumes."""
    section = pod.section("securityContext")
    if section is not None and section.has("fsGroup"):
        options.fs_group = section.integer("fsGroup")
        options.fs_group_on_root_mismatch = section.text("fsGroupChangePolicy") == ON_ROOT_MISMATCH


def _read_groups(section: Reader, host: HostOptions) -> None:
    """Read the pod-level settings. fsGroup is also a supplementary group of each process."""
    section.choice("fsGroupChangePolicy", CHANGE_POLICIES, "Always")
    host.groups.extend(section.texts("supplementalGroups"))
    if section.has("fsGroup"):
        host.groups.append(section.text("fsGroup"))
    for sysctl in section.readers("sysctls"):
        host.sysctls[sysctl.text("name")] = sysctl.text("value")


def _read_privileges(section: Reader, container: ContainerSpec, host: HostOptions) -> None:
    container.read_only = section.boolean("readOnlyRootFilesystem")
    host.privileged = section.boolean("privileged")
    if host.privileged:
        place, path = section.position_of("privileged"), section.path_of("privileged")
        section.problems.warn(
            place, path, "the container has full root access to its node", PRIVILEGED
        )
    capabilities = section.section("capabilities")
    if capabilities is not None:
        container.cap_add.extend(name.upper() for name in capabilities.texts("add") if name)
        container.cap_drop.extend(name.upper() for name in capabilities.texts("drop") if name)
        capabilities.done()


def _security_options(section: Reader, context: DecodeContext) -> dict[str, str]:
    """Return the container engine's security options: option -> value."""
    options = {}
    if not section.boolean("allowPrivilegeEscalation", default=True):
        options["no-new-privileges"] = ""
    for key, option in (("seccompProfile", "seccomp"), ("appArmorProfile", "apparmor")):
        profile = section.section(key)
        if profile is None:
            continue
        kind = profile.choice("type", PROFILES, "RuntimeDefault")
        if kind == "Unconfined":
            options[option] = "unconfined"
        elif kind == "Localhost" and option == "apparmor":
            options[option] = profile.text("localhostProfile")
        else:
            context.cannot_enforce(profile, "localhostProfile")
        profile.done()
    labels = section.section("seLinuxOptions")
    if labels is not None:
        options |= {f"label={key}:{text}": "" for key, text in labels.texts_by_key().items()}
    return options
