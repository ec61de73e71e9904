"""On an engine whose containers inherit a soft limit of 1,024 open files, tasks get more."""

import resource
import sys

import pytest

from tests.e2e.cluster import Cluster, until

pytestmark = pytest.mark.hosts

IMAGE = "swarmpy/hello:1"
RUNTIME = """#!{python}
import json, os, pathlib, sys
if "--bundle" in sys.argv:
    file = pathlib.Path(sys.argv[sys.argv.index("--bundle") + 1], "config.json")
    config = json.loads(file.read_text())
    inherited = {{"type": "RLIMIT_NOFILE", "soft": 1024, "hard": {hard}}}
    config["process"].setdefault("rlimits", [inherited])
    file.write_text(json.dumps(config))
os.execvp("runc", ["runc", *sys.argv[1:]])
"""
"""Debian 12's runc passes its own raised limit on, so this one stands in for a current runc."""


def test_a_task_gets_more_open_files_unless_its_service_or_the_engine_sets_them(make_hosts):
    [host] = make_hosts(1)
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    runtime = host.root / "runtime"
    runtime.write_text(RUNTIME.format(python=sys.executable, hard=hard))
    runtime.chmod(0o755)

    def restart_engine(*flags):
        host.stop_engine()
        own = (f"--add-runtime=current={runtime}", "--default-runtime=current")
        host.start_engine(120, flags=(*own, *flags))

    def limits_in(*container):
        output = host.docker(*container, "grep", "open files", "/proc/1/limits")
        return [int(word) for word in output.split() if word.isdecimal()]

    def limits_of(name, *flags):
        cluster.swarmpy(host, "service", "create", "--name", name, *flags, IMAGE)
        return limits_in("exec", host.docker("ps", "-qf", f"label=swarmpy.service={name}").strip())

    restart_engine()
    assert limits_in("run", "--rm", "--entrypoint=", IMAGE) == [1024, hard]
    cluster = Cluster([host])
    cluster.init(host)
    until(lambda: cluster.all_ready(host), 60, "the node is ready")
    assert limits_of("plain") == [min(65_536, hard), hard]
    assert limits_of("own", "--ulimit", "nofile=500:600") == [500, 600]

    cluster.kill_node(host)
    restart_engine("--default-ulimit=nofile=700:800")
    cluster.start_node(host)
    until(lambda: cluster.all_ready(host), 60, "the node is ready")
    assert limits_of("configured") == [700, 800]
