import shutil
import subprocess

import pytest


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Skip these tests if the kernel cannot load the IPVS module."""
    if (
        shutil.which("modprobe")
        and subprocess.run(["modprobe", "-q", "ip_vs"], check=False).returncode == 0
    ):
        return
    reason = "needs a kernel with IPVS: scripts/qemu-guest .venv/bin/pytest tests/guest"
    for item in items:
        if "tests/guest/" in item.nodeid:
            item.add_marker(pytest.mark.skip(reason=reason))
