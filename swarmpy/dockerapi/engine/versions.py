"""Converts between the engine's API version and the client's, where clients depend on the shape.

Other changes of the API add fields, which both sides ignore if they do not know them.

Source: https://docs.docker.com/reference/api/engine/version-history/
"""

from swarmpy.dockerapi.engine.client import Json
from swarmpy.dockerapi.target import Version

SEVERAL_NETWORKS_AT_CREATION: Version = (1, 44)
SUMMARIZED_DISK_USAGE: Version = (1, 52)
NO_LEGACY_FIELDS: Version = (1, 52)

LEGACY_EVENT_FIELDS = ("status", "id", "from")
LEGACY_NETWORK_SETTINGS = (
    "Bridge", "HairpinMode", "LinkLocalIPv6Address", "LinkLocalIPv6PrefixLen",
    "SecondaryIPAddresses", "SecondaryIPv6Addresses", "EndpointID", "Gateway", "GlobalIPv6Address",
    "GlobalIPv6PrefixLen", "IPAddress", "IPPrefixLen", "IPv6Gateway", "MacAddress",
)  # fmt: skip


def without_legacy_fields(value: Json, names: tuple[str, ...], version: Version) -> Json:
    if version < NO_LEGACY_FIELDS:
        return value
    return {key: item for key, item in value.items() if key not in names}


def summarized_disk_usage(legacy: Json) -> Json:
    """Return the response of /system/df with the summaries that API 1.52 has added."""
    images, containers, volumes, cache = (
        legacy.get(key) or [] for key in ("Images", "Containers", "Volumes", "BuildCache")
    )
    volume_usage = [item.get("UsageData") or {} for item in volumes]
    image_usage = _summary(
        images, [(item["Containers"] > 0, item["Size"] - item["SharedSize"]) for item in images]
    )
    return {
        **legacy,
        "ImageUsage": image_usage | {"TotalSize": legacy.get("LayersSize", 0)},
        "ContainerUsage": _summary(
            containers,
            [
                (item["State"] in {"running", "paused", "restarting"}, item.get("SizeRw", 0))
                for item in containers
            ],
        ),
        "VolumeUsage": _summary(
            volumes, [(item.get("RefCount", 0) > 0, item.get("Size", 0)) for item in volume_usage]
        ),
        "BuildCacheUsage": _summary(
            cache, [(item["InUse"], 0 if item["Shared"] else item["Size"]) for item in cache]
        ),
    }


def _summary(items: list[Json], usage: list[tuple[bool, int]]) -> Json:
    """`usage` has, for each item, whether it is in use and its size; -1 if that is unknown."""
    return {
        "ActiveCount": sum(is_active for is_active, _ in usage),
        "TotalCount": len(items),
        "Reclaimable": sum(max(size, 0) for is_active, size in usage if not is_active),
        "TotalSize": sum(max(size, 0) for _, size in usage),
        "Items": items,
    }
