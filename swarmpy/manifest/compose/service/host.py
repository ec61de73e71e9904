"""Reads a container's host-level keys: devices, namespaces, security, limits, DNS and logging."""

import re
from collections.abc import Iterable

from swarmpy.core.container.devices import CDI_NAME, cdi_requests
from swarmpy.core.findings.catalogue.manifest import POSSIBLE_TYPO, PRIVILEGED
from swarmpy.core.model.durations import duration_s
from swarmpy.core.model.pod import CONTAINER_PREFIX
from swarmpy.errors import InvalidManifest
from swarmpy.manifest.compose.context import Context
from swarmpy.manifest.compose.service.container_names import (
    ONE_STACK,
    SERVICE_PREFIX,
    unknown_container,
)
from swarmpy.manifest.reader import Reader, as_text, converted_text
from swarmpy.manifest.scalars import as_integer
from swarmpy.manifest.text_file import read_text
from swarmpy.manifest.tree import MappingNode, Scalar, SequenceNode, TypedScalar, Value
from swarmpy.pb.specs_pb2 import (
    BlockIo,
    ContainerSpec,
    DeviceRate,
    DeviceRequest,
    DnsOptions,
    HostOptions,
    Ulimit,
)

ALL = -1
INT64_MAX = (1 << 63) - 1


def unique(texts: Iterable[str]) -> list[str]:
    """Return the strings without duplicates, in their original order."""
    return list(dict.fromkeys(texts))


def read_devices(service: Reader) -> list[str]:
    """Return the paths in `devices` as "SOURCE[:TARGET[:rwm]]"."""
    return [text for text in _devices(service) if not CDI_NAME.match(text)]


def _devices(service: Reader) -> list[str]:
    """Return all `devices` in the short syntax, keeping the last one for each target."""
    by_target = {}
    for path, item in service.items("devices"):
        if isinstance(item, MappingNode):
            section = Reader(item, path, service.problems)
            parts = [section.text(key) for key in ("source", "target", "permissions")]
            section.done()
            text = ":".join(filter(None, parts))
        else:
            text = as_text(item, path, service.problems) or ""
        if text:
            source, _, rest = text.partition(":")
            by_target[rest.partition(":")[0] if rest.startswith("/") else source] = text
    return list(by_target.values())


def read_extra_hosts(section: Reader) -> list[str]:
    """Return `extra_hosts` as NAME:ADDRESS strings. A name can have several addresses."""
    if isinstance(section.value("extra_hosts"), SequenceNode):
        texts = section.texts("extra_hosts")
        pairs = [text.partition("=" if "=" in text else ":")[::2] for text in texts]
    elif hosts := section.section("extra_hosts"):
        pairs = [(name, text) for name in hosts.names() for text in hosts.string_or_list(name)]
    else:
        return []
    return unique(
        f"{name}:{address.removeprefix('[').removesuffix(']')}" if address else name
        for name, addresses in pairs
        for address in addresses.split(",")
    )


def read_limit_bytes(section: Reader, key: str, unlimited: int = 0) -> int:
    """Return a size, or `unlimited` if it is -1."""
    return unlimited if section.text(key) == "-1" else section.size_bytes(key)


def read_device_requests(service: Reader) -> list[DeviceRequest]:
    """Return the requests of `gpus`, `deploy.resources.reservations.devices` and CDI names."""
    requests = [_request(section, ["gpu"]) for section in _gpus(service)]
    if isinstance(service.value("gpus"), Scalar):
        if service.text("gpus") != "all":
            service.error("gpus", f"found {service.text('gpus')!r}", "all, or a list")
        requests.append(DeviceRequest(count=ALL, capabilities=["gpu"]))
    deploy = service.section("deploy")
    resources = deploy.section("resources") if deploy else None
    reservations = resources.section("reservations") if resources else None
    if reservations:
        for path, item in reservations.items("devices"):
            requests.append(_request(Reader(item, path, service.problems), []))
    return requests + cdi_requests(_devices(service))


def read_logging(service: Reader, container: ContainerSpec) -> None:
    """Apply the `logging` section."""
    logging = service.section("logging")
    if logging is None:
        return
    container.log_driver = logging.text("driver")
    options = logging.pairs("options")
    container.log_options.update({key: value or "" for key, value in options.items()})
    logging.done()


def _gpus(service: Reader) -> list[Reader]:
    if service.value("gpus") is None or isinstance(service.value("gpus"), Scalar):
        return []
    return [Reader(item, path, service.problems) for path, item in service.items("gpus")]


def _request(section: Reader, capabilities: list[str]) -> DeviceRequest:
    """Return one device request. Without a count or IDs, it requests all matching devices."""
    request = DeviceRequest(
        driver=section.text("driver"),
        device_ids=section.texts("device_ids"),
        capabilities=section.texts("capabilities") or capabilities,
        options=section.string_map("options"),
    )
    if section.has("count") and section.text("count") != "all":
        request.count = section.integer("count", 1, least=1)
    elif not request.device_ids:
        request.count = ALL
    if not request.capabilities:
        section.error("capabilities", "is missing", "a list such as [gpu]")
    section.done()
    return request


NAMESPACES = {
    "ipc": ("host", "private", "shareable", "none"),
    "pid": ("host",),
    "uts": ("host",),
    "userns_mode": ("host",),
    "cgroup": ("host", "private"),
}
UMASK_MAX = 0o777


def read_host(service: Reader, context: Context) -> HostOptions:
    """Return the host options of one container."""
    host = HostOptions(
        privileged=service.boolean("privileged"),
        security_options=_security(service, context),
        sysctls=service.string_map("sysctls"),
        ulimits=read_ulimits(service),
        groups=_groups(service),
        ipc=_namespace(service, "ipc"),
        pid=_namespace(service, "pid"),
        uts=_namespace(service, "uts"),
        user_namespace=_namespace(service, "userns_mode"),
        cgroup=_namespace(service, "cgroup"),
        cgroup_parent=service.text("cgroup_parent"),
        runtime=service.text("runtime"),
        shm_bytes=service.size_bytes("shm_size"),
        no_oom_kill=service.boolean("oom_kill_disable"),
        cpu_shares=service.integer("cpu_shares"),
        cpus=service.text("cpuset"),
        realtime_us=_microseconds(service, "cpu_rt_runtime"),
        realtime_period_us=_microseconds(service, "cpu_rt_period"),
        storage_options=service.string_map("storage_opt"),
        device_rules=service.texts("device_cgroup_rules"),
        annotations=service.string_map("annotations"),
        domain=service.text("domainname"),
    )
    if service.has("oom_score_adj"):
        host.oom_score = service.integer("oom_score_adj", least=-1000)
    if service.has("mem_swappiness"):
        host.swappiness = service.integer("mem_swappiness")
    if (umask := _umask(service)) is not None:
        host.umask = umask
    if service.has("memswap_limit"):
        host.swap_bytes = read_limit_bytes(service, "memswap_limit", unlimited=-1)
    block_io = service.section("blkio_config")
    if block_io is not None:
        host.block_io.CopyFrom(_block_io(block_io))
    if host.privileged:
        place, path = service.position_of("privileged"), service.path_of("privileged")
        service.problems.warn(place, path, "the container has root access to its node", PRIVILEGED)
    return host


def _umask(service: Reader) -> int | None:
    """Return the umask, if any. Also in a string, it is octal only with a leading 0 or 0o."""
    value, text = service.value("umask"), service.text("umask")
    if not isinstance(value, Scalar) or not text:
        return None
    octal = re.fullmatch(r"0[oO]?([0-7]{1,20})", text)
    umask = int(octal[1], 8) if octal else as_integer(text)
    if umask is None or not 0 <= umask <= UMASK_MAX:
        service.error("umask", f"found {text!r}", "an octal mask such as 022")
        return None
    if re.fullmatch("[1-7][0-7]+", text):
        what = f"{text} is decimal and means {umask:04o}, write 0{text} if you meant octal"
        service.problems.warn(value.place, service.path_of("umask"), what, POSSIBLE_TYPO)
    return umask


def read_dns(service: Reader) -> DnsOptions:
    """Return the DNS settings for names outside the swarm."""
    return DnsOptions(
        servers=unique(service.string_or_list("dns")),
        search=unique(service.string_or_list("dns_search")),
        options=unique(service.texts("dns_opt")),
    )


def _groups(service: Reader) -> list[str]:
    return [
        converted_text(item, path, service.problems)
        if isinstance(item, TypedScalar)
        else as_text(item, path, service.problems) or ""
        for path, item in service.items("group_add")
    ]


def _namespace(service: Reader, key: str) -> str:
    text = service.text(key)
    if key in {"ipc", "pid"} and text.startswith(SERVICE_PREFIX):
        # Both end up in one pod (shared_namespaces.py), which has one IPC namespace.
        return CONTAINER_PREFIX + text.removeprefix(SERVICE_PREFIX) if key == "pid" else ""
    if text.startswith(CONTAINER_PREFIX):
        service.error(key, unknown_container(text), remedy=ONE_STACK)
        return ""
    if text and text not in NAMESPACES[key]:
        service.error(key, f"found {text!r}", " or ".join(NAMESPACES[key]))
        return ""
    return text


def _security(service: Reader, context: Context) -> list[str]:
    """Return `security_opt`, with each seccomp profile's path replaced by its content."""
    options = []
    for path, item in service.items("security_opt"):
        text = as_text(item, path, service.problems) or ""
        kind, _, profile = text.replace(":", "=", 1).partition("=")
        if kind == "seccomp" and profile not in {"unconfined", "builtin"}:
            if context.refuses_files(item.place, path):
                continue
            try:
                content = read_text(context.path(profile, item.place), profile)
            except InvalidManifest as error:
                service.problems.add(item.place, path, error.message, remedy=error.remedy)
            else:
                context.budget.charge(item.place, characters=len(content))
                text = "seccomp=" + content.replace("\r\n", "\n")
        options.append(text)
    return options


def read_ulimits(service: Reader) -> list[Ulimit]:
    section = service.section("ulimits")
    found = []
    for name in section.names() if section else ():
        if section and isinstance(section.value(name), MappingNode):
            bounds = section.section(name)
            assert bounds is not None, "it is a mapping"
            soft, hard = (bounds.integer(key, least=-1, most=INT64_MAX) for key in ("soft", "hard"))
            bounds.done()
        elif section:
            soft = hard = section.integer(name, least=-1, most=INT64_MAX)
        else:
            continue
        found.append(Ulimit(name=name, soft=soft, hard=hard))
    return found


def _microseconds(service: Reader, key: str) -> int:
    """Return a duration in microseconds, which is also the unit of a bare number."""

    def parse(text: str) -> int | None:
        number, seconds = as_integer(text or "0"), duration_s(text)
        if number is None and seconds is not None:
            number = round(min(seconds * 1e6, INT64_MAX + 1))
        return number if number is not None and 0 <= number <= INT64_MAX else None

    return service.scalar(key, "microseconds, or a duration such as 400ms", parse, 0)


def _block_io(section: Reader) -> BlockIo:
    found = BlockIo(
        weight=section.integer("weight"),
        weights=_rates(section, "weight_device", "weight"),
        read_bytes=_rates(section, "device_read_bps"),
        write_bytes=_rates(section, "device_write_bps"),
        read_operations=_rates(section, "device_read_iops"),
        write_operations=_rates(section, "device_write_iops"),
    )
    section.done()
    return found


def _rates(section: Reader, key: str, number: str = "rate") -> list[DeviceRate]:
    return [_rate(item, path, section, number) for path, item in section.items(key)]


def _rate(item: Value, path: str, section: Reader, number: str) -> DeviceRate:
    device = Reader(item, path, section.problems)
    found = DeviceRate(path=device.text("path"), rate=device.size_bytes(number))
    device.done()
    return found
