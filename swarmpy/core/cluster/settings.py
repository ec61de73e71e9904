"""Validation and merging of cluster settings."""

import ipaddress
from itertools import combinations

from swarmpy.core.allocator.subnets import SUBNET_PREFIX_LENGTH
from swarmpy.core.auth.pod_security import LEVELS
from swarmpy.core.cluster.dashboard import check_dashboard
from swarmpy.core.cluster.gossip_profile import PROFILES
from swarmpy.core.container.cleanup import check_cleanup_policy
from swarmpy.core.network.reserved_ports import RANGE_SYNTAX, parse_range
from swarmpy.core.routes.hosts.host_claims import ANY_HOST
from swarmpy.core.validation.errors import ErrorList
from swarmpy.core.validation.placement import check_strategy
from swarmpy.core.validation.route import check_acme, check_host
from swarmpy.core.validation.update import check_rebalance
from swarmpy.pb.specs_pb2 import ClusterSpec

HEARTBEAT_MIN_S, HEARTBEAT_MAX_S = 0.5, 60.0
HISTORY_MAX = 1000
RESERVED_PORTS_MAX = 256
TRUSTED_PROXIES_MAX = 1024
DAY_S = 86400.0
CERTIFICATE_GRACE_S = 365 * DAY_S


def certificate_grace_s(spec: ClusterSpec) -> float:
    """Return how long after its certificate's expiry a node may renew it without a token."""
    is_set = spec.HasField("node_certificate_grace_s")
    return spec.node_certificate_grace_s if is_set else CERTIFICATE_GRACE_S


def merge_settings(spec: ClusterSpec, settings: ClusterSpec) -> None:
    """Overwrite the fields of `spec` that are set in `settings`, replacing lists and messages
    whole.
    """
    for field, _ in settings.ListFields():
        spec.ClearField(field.name)  # type: ignore[arg-type]
    spec.MergeFrom(settings)
    spec.shared_hosts[:] = sorted({host.lower() for host in spec.shared_hosts} - {""})
    spec.reserved_ports[:] = sorted(set(spec.reserved_ports) - {""})
    spec.trusted_proxies[:] = sorted({canonical_range(one) for one in spec.trusted_proxies if one})


def check_settings(settings: ClusterSpec, faults: ErrorList) -> None:
    """Record a validation error for each invalid cluster setting."""
    check_strategy(settings.strategy, faults)
    check_rebalance(settings.rebalance, faults.under("rebalance"))
    check_cleanup_policy(settings.image_cleanup, faults.under("image_cleanup"))
    check_acme(settings.acme, faults.under("acme"))
    check_dashboard(settings.dashboard, faults.under("dashboard"))
    if (profile := settings.gossip_profile) and profile not in PROFILES:
        known = f"one of {', '.join(PROFILES)}"
        faults.add("gossip_profile", f"is {profile!r}", known, "use lan for less traffic")
    if settings.heartbeat_s:
        minimum, maximum = HEARTBEAT_MIN_S, HEARTBEAT_MAX_S
        faults.check_number("heartbeat_s", settings.heartbeat_s, minimum, maximum)
    faults.check_number("task_history", settings.task_history, 0, HISTORY_MAX)
    if settings.node_certificate_ttl_s:  # nodes renew at most once an hour
        minimum, maximum = DAY_S, 3650 * DAY_S
        faults.check_number(
            "node_certificate_ttl_s", settings.node_certificate_ttl_s, minimum, maximum
        )
    grace_s = settings.node_certificate_grace_s
    faults.check_number("node_certificate_grace_s", grace_s, 0, 3650 * DAY_S)
    faults.check_number("log_retention_s", settings.log_retention_s, 0, 3650 * DAY_S)
    for index, host in enumerate(settings.shared_hosts):
        if host not in {"", ANY_HOST}:
            check_host(f"shared_hosts[{index}]", host, faults)
    if (level := settings.default_pod_security) and level not in LEVELS:
        known = f"one of {', '.join(LEVELS)}"
        faults.add("default_pod_security", f"is {level!r}", known, "use one of these levels")
    _check_pools(list(settings.address_pools), faults)
    _check_reserved_ports(list(settings.reserved_ports), faults)
    _check_trusted_proxies(list(settings.trusted_proxies), faults)


def canonical_range(text: str) -> str:
    """Return the standard spelling of a CIDR or an address. Invalid text is returned as it is."""
    try:
        return str(ipaddress.ip_network(text))
    except ValueError:
        return text


def _check_trusted_proxies(texts: list[str], faults: ErrorList) -> None:
    faults.check_number("trusted_proxies", len(texts), 0, TRUSTED_PROXIES_MAX)
    for index, text in enumerate(filter(None, texts)):
        path = f"trusted_proxies[{index}]"
        try:
            is_everyone = not ipaddress.ip_network(text).prefixlen
        except ValueError as error:
            faults.add(path, f"is {text!r} ({error})", "a CIDR such as 10.0.0.0/24", "correct it")
            continue
        if is_everyone:
            problem = f"is {text}, which would let every client choose its own address"
            faults.reject(path, problem, "list the ranges of your proxies")


def _check_reserved_ports(texts: list[str], faults: ErrorList) -> None:
    faults.check_number("reserved_ports", len(texts), 0, RESERVED_PORTS_MAX)
    for index, text in enumerate(texts):
        if text and parse_range(text) is None:
            faults.add(f"reserved_ports[{index}]", f"is {text!r}", RANGE_SYNTAX, "correct it")


def _check_pools(texts: list[str], faults: ErrorList) -> None:
    pools = []
    for index, text in enumerate(texts):
        try:
            pools.append(ipaddress.IPv4Network(text))
        except ValueError as error:
            expected = "an IPv4 network such as 10.48.0.0/12"
            faults.add(f"address_pools[{index}]", f"is {text!r} ({error})", expected, "correct it")
            continue
        if pools[-1].prefixlen > SUBNET_PREFIX_LENGTH:
            faults.add(
                f"address_pools[{index}]",
                f"is {text}",
                f"at least a /{SUBNET_PREFIX_LENGTH}, the size of one network",
                "use a larger pool",
            )
    for first, second in combinations(pools, 2):
        if first.overlaps(second):
            found = f"has {first} and {second}"
            faults.add("address_pools", found, "pools that do not overlap", "remove one of them")
