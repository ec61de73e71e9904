"""`machine reboot --if-required` notices a new kernel without /run/reboot-required."""

import os

import pytest

from swarmpy.cli.machine.reboot import BOOT_ID
from tests.cli.machine.test_reboot_required import grub_config
from tests.e2e.remote.systemd_hosts import systemd_hosts

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(600)]

COMMAND = ("machine", "reboot", "--all", "--if-required")


def test_a_host_is_rebooted_only_if_another_kernel_would_boot(tmp_path):
    running, build = os.uname().release, os.uname().version
    newer = f"1{running}"
    with systemd_hosts(1, tmp_path) as site:
        site.create_swarm()
        box = site.boxes["h1"]
        box.run("mount", "-t", "tmpfs", "boot", "/boot")
        box.write(f"/boot/vmlinuz-{running}", f"\0{running} (builder@example) {build}\0")
        assert "needs no reboot" in site.swarmpy(*COMMAND)

        box.write(f"/boot/vmlinuz-{newer}", "")
        assert f"would boot {newer}" in site.swarmpy(*COMMAND, "--dry-run")

        box.write("/run/cmdline", f"BOOT_IMAGE=/boot/vmlinuz-{running}\n")
        box.run("mount", "--bind", "/run/cmdline", "/proc/cmdline")
        box.run("mkdir", "/boot/grub")
        box.write("/boot/grub/grub.cfg", grub_config("${saved_entry}", running, newer))
        box.write("/boot/grub/grubenv", "# GRUB Environment Block\nsaved_entry=1>1\n####")
        assert "needs no reboot" in site.swarmpy(*COMMAND)

        box.write(f"/boot/vmlinuz-{running}", f"\0{running} (builder@example) #2 later\0")
        assert "another build" in site.swarmpy(*COMMAND, "--dry-run")

        box.run("rm", "/boot/grub/grubenv")
        boot_id = box.run("cat", BOOT_ID).stdout
        assert f"would boot {newer}" in site.swarmpy(*COMMAND, "--yes", "--timeout=3m")
        assert box.run("cat", BOOT_ID).stdout != boot_id
