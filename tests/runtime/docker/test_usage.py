"""Finding and reading a container's cgroup, in both versions."""

import pytest

from swarmpy.interfaces import Usage
from swarmpy.runtime.docker.usage import find_cgroup

VERSION_1 = {
    "cpuacct/docker/c1/cpuacct.usage": "1500000000\n",
    "memory/docker/c1/memory.usage_in_bytes": "1000\n",
    "memory/docker/c1/memory.stat": "inactive_file 1\ntotal_inactive_file 300\n",
}
VERSION_2 = {
    "system.slice/docker-c1.scope/cpu.stat": "usage_usec 1500000\nuser_usec 5\n",
    "system.slice/docker-c1.scope/memory.current": "1000\n",
    "system.slice/docker-c1.scope/memory.stat": "anon 700\ninactive_file 300\n",
}


@pytest.mark.parametrize(
    ("memberships", "files"),
    [
        ("4:memory:/docker/c1\n2:cpu,cpuacct:/docker/c1\n0::/docker/c1\n", VERSION_1),
        ("0::/system.slice/docker-c1.scope\n", VERSION_2),
        ("0::/system.slice/docker-c1.scope/init.scope\n", VERSION_2),
    ],
)
def test_usage_excludes_the_page_cache_and_ends_with_the_cgroup(tmp_path, memberships, files):
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    cgroup = find_cgroup(memberships, "c1", tmp_path)
    assert cgroup.read() == Usage(1.5, 700, 0)
    (cgroup.memory / "memory.stat").unlink()
    assert cgroup.read() is None


def test_a_process_outside_the_container_is_not_mistaken_for_it(tmp_path):
    assert find_cgroup("0::/user.slice/session-1.scope\n", "c1", tmp_path) is None
