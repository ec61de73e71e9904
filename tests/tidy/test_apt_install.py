"""scripts/apt-install leaves a machine's services as they were. apt-get is a fake; dpkg is real."""

import os
import shutil
import subprocess

import pytest

from tests.tiers.stage import ROOT

pytestmark = [
    pytest.mark.skipif(not shutil.which("dpkg-query"), reason="needs dpkg"),
    pytest.mark.system,
]

APT_GET = """#!/bin/bash
[ "$1" = install ] || exit 0
if [ "$2" = --simulate ]; then printf 'Inst %s (1 Debian)\\n' "${@:4}"; exit; fi
cd "$DPKG_ROOT"
for name in "${@:4}"; do
    printf 'Package: %s\\nStatus: install ok installed\\nVersion: 1\\nArchitecture: all\\n\\n' \\
        $name >>var/lib/dpkg/status
    printf '%s\\n' /lib/systemd/system/$name.service /etc/init.d/$name >var/lib/dpkg/info/$name.list
    ln -s /lib/systemd/system/$name.service etc/systemd/system/multi-user.target.wants/
    ln -s ../init.d/$name etc/rc2.d/S01$name
    usr/sbin/policy-rc.d $name start
    [ $? = 101 ] || touch started/$name
done
case $END in fail) exit 100 ;; TERM | KILL) kill -$END $PPID ;; esac
"""
WANTS = "etc/systemd/system/multi-user.target.wants"
POLICY = "usr/sbin/policy-rc.d"


@pytest.fixture
def run(tmp_path):
    """Return a function that runs a command on a machine where cron is installed and enabled."""
    for directory in (WANTS, "etc/rc2.d", "usr/sbin", "var/lib/dpkg/info", "started"):
        (tmp_path / directory).mkdir(parents=True)
    (tmp_path / "apt-get").write_text(APT_GET)
    (tmp_path / "apt-get").chmod(0o755)
    environment = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "DPKG_ROOT": str(tmp_path)}

    def call(*command, end=""):
        return subprocess.call(command, cwd=ROOT, env={**environment, "END": end})

    call("apt-get", "install", "--yes", "--no-install-recommends", "cron")
    return call


def names(directory):
    return {path.name for path in directory.iterdir()}


@pytest.mark.parametrize(("end", "code"), [("", 0), ("fail", 100), ("TERM", 130)])
def test_no_new_service_is_started_or_enabled(run, tmp_path, end, code):
    assert run("scripts/apt-install", "nginx", "ssh", end=end) == code
    assert names(tmp_path / "started") == {"cron"}
    assert names(tmp_path / WANTS) == {"cron.service"}
    assert names(tmp_path / "etc/rc2.d") == {"S01cron", "K01nginx", "K01ssh"}
    assert not (tmp_path / POLICY).exists()


def test_the_machines_own_policy_starts_nothing_and_is_restored(run, tmp_path):
    (tmp_path / POLICY).write_text("#!/bin/sh\n")
    (tmp_path / POLICY).chmod(0o755)
    assert run("scripts/apt-install", "nginx") == 0
    assert names(tmp_path / "started") == {"cron"}
    assert (tmp_path / POLICY).read_text() == "#!/bin/sh\n"


def test_the_next_run_completes_a_killed_one_and_keeps_other_services(run, tmp_path):
    assert run("scripts/apt-install", "nginx", end="KILL") == -9
    (tmp_path / WANTS / "own.service").symlink_to("/etc/systemd/system/own.service")
    run("apt-get", "install", "--yes", "--no-install-recommends", "redis")
    assert run("scripts/apt-install") == 0
    assert names(tmp_path / WANTS) == {"cron.service", "own.service", "redis.service"}
    assert not (tmp_path / POLICY).exists()
