"""The keys of `config.yaml`: every field of `Settings` that is not `INTERNAL` or `FIXED`."""

from collections.abc import Mapping
from dataclasses import fields, replace
from typing import Any

from swarmpy.daemon.settings import Settings

_ADDRESSES = {"local_addresses", "address_change_pending", "private_address", "detected_interface"}
INTERNAL = frozenset({"state_dir", "overridden", "underlay_mtu_bytes", *_ADDRESSES})
"""Fields that are the node's own records rather than settings."""
_JOIN_AGAIN = "to change it, delete the node's swarm state with swarmpy leave, and join again"
FIXED = {
    "advertise_address": "use swarmpy start --advertise-addr",
    "listen_address": "use swarmpy start --listen-addr",
    "data_address": "use swarmpy start --data-path-addr",
    "published_address": "use swarmpy start --published-addr",
    "runtime": f"the node would lose its running tasks; {_JOIN_AGAIN}",
    "docker_host": f"the node would lose its running containers; {_JOIN_AGAIN}",
    "cluster_domain": "all nodes and running containers use it; it is chosen for a new swarm",
    "socket_path": f"clients find the node by it; {_JOIN_AGAIN}",
}
"""Settings that the file cannot change, and what to do instead."""


def setting_names() -> list[str]:
    """Return the keys of the file, including those whose value is fixed."""
    return [field.name for field in fields(Settings) if field.name not in INTERNAL]


def with_overrides(settings: Settings, values: Mapping[str, Any]) -> Settings:
    """Return the unchecked settings with `values` in place of the earlier overrides."""
    known = setting_names()  # a newer version may have recorded other settings
    restored = {name: value for name, value in settings.overridden.items() if name in known}
    initial = replace(settings, **restored)
    overridden = {name: getattr(initial, name) for name in values}
    return replace(initial, **values, overridden=overridden)
