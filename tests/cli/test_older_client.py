"""The CLI of 0.4 gets its warnings from a current leader's findings."""

import os
import subprocess
import sys

import pytest

from tests.release.checkout import environment_for, release_tree

pytestmark = pytest.mark.slow


def test_routine_warnings_do_not_push_out_a_risk(run, swarm, tmp_path, monkeypatch):
    def write(volume):
        mounts = [f"{volume}:/data", *(f"./{n}.sql:/init/{n}.sql" for n in range(8))]
        db = {"image": "db:1", "restart": "always", "volumes": mounts}
        (tmp_path / "compose.yaml").write_text(f"services: {{db: {db}}}\nvolumes: {{{volume}: }}")

    monkeypatch.chdir(tmp_path)
    for host in swarm.simulation.hosts.values():
        host.runtime.has_other_paths = False
    for number in range(8):
        (tmp_path / f"{number}.sql").write_text("select 1")
    deploy = ("stack", "deploy", "-q", "--resolve-image", "never", "cut")
    write("first")
    assert run(*deploy).exit_code == 0
    write("second")
    command = [sys.executable, "-c", "from swarmpy.cli.main import main; main()", *deploy]
    environment = os.environ | environment_for(release_tree("0.4.0"))
    result = subprocess.run(command, env=environment, capture_output=True, text=True, check=True)
    risk, files = (line for line in result.stderr.splitlines() if line.startswith("warning: "))
    assert "/data of cut_db starts empty" in risk
    assert files.count(".sql") == 8
