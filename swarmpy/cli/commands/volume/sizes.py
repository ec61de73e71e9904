"""Shows the sizes in `swarmpy volume ls --size`."""

from collections import defaultdict
from collections.abc import Iterable, Sequence

from swarmpy.cli.output import render
from swarmpy.cli.output.table import format_size
from swarmpy.core.storage.volumes.sizes import total_bytes
from swarmpy.pb.control_pb2 import VolumeSummary
from swarmpy.pb.volume_sizes_pb2 import VolumeSize

NAMED_VOLUMES = 5


def describe_total(sizes: Sequence[VolumeSize]) -> str:
    """Return "1.2GB", ">1.2GB" if a part is unknown, or "unknown"."""
    total = total_bytes(sizes)
    if not any(size.error for size in sizes):
        return format_size(total)
    return f">{format_size(total)}" if total else "unknown"


def describe_copies(sizes: Sequence[VolumeSize]) -> str:
    """Return "host1 1.2GB, host2 2GB (pool)", or "" if the total says it all."""
    if len(sizes) < 2 and not any(size.is_pool for size in sizes):
        return ""
    return ", ".join(
        f"{size.hostname} {describe_total([size])}{' (pool)' if size.is_pool else ''}"
        for size in sizes
    )


def warn_of_incomplete_sizes(volumes: Iterable[VolumeSummary]) -> None:
    """Print one warning for each node and cause."""
    affected: defaultdict[tuple[str, str], list[str]] = defaultdict(list)
    for summary in volumes:
        for size in summary.sizes:
            if size.error:
                affected[size.hostname, size.error].append(summary.volume.spec.name)
    for (hostname, error), names in affected.items():
        subject = ", ".join(names[:NAMED_VOLUMES])
        if len(names) > NAMED_VOLUMES:
            subject += f" and {len(names) - NAMED_VOLUMES} more"
        place = f" on {hostname}" if hostname else ""
        render.warn(f"the size of {subject}{place} is incomplete: {error}")
