"""A node detects its process id and GPU capacity."""

from pathlib import Path

import pytest

from swarmpy.runtime.host_resources import host_generic_resources


@pytest.mark.parametrize("gpus", [0, 2])
def test_processes_and_gpus_are_counted(tmp_path: Path, gpus: int) -> None:
    (tmp_path / "sys/kernel").mkdir(parents=True)
    (tmp_path / "sys/kernel/pid_max").write_text("32768\n")
    for number in range(gpus):
        (tmp_path / f"driver/nvidia/gpus/0000:0{number}:00.0").mkdir(parents=True)
    assert host_generic_resources(tmp_path) == {"pids": 32768, **({"gpu": 2} if gpus else {})}


def test_this_host_has_a_pid_limit() -> None:
    assert host_generic_resources()["pids"] > 300
