"""Detects the host resources that engines do not report: process ids and GPUs."""

from pathlib import Path

PROC = Path("/proc")


def host_generic_resources(proc: Path = PROC) -> dict[str, int]:
    """Return the host's generic resources, as counts by kind.

    The NVIDIA driver creates one directory per GPU. Source for pids:
    https://docs.kernel.org/admin-guide/sysctl/kernel.html#pid-max
    """
    counts = {"pids": int((proc / "sys/kernel/pid_max").read_text())}
    gpus = len(list((proc / "driver/nvidia/gpus").glob("*")))
    return {**counts, "gpu": gpus} if gpus else counts
