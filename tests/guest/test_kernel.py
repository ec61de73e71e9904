import subprocess

import pytest


@pytest.mark.parametrize("module", ["wireguard", "ip_vs", "vxlan", "sctp"])
def test_the_kernel_has_the_required_modules(module: str) -> None:
    subprocess.run(["modprobe", module], check=True)
