"""A shutdown of a real systemd stops containers in order, and a stop of the daemon does not."""

import json
import subprocess

import pytest

from tests.e2e.cluster import until
from tests.e2e.control_plane.test_systemd import DOCKER_UNIT
from tests.e2e.systemd_box import systemd_box
from tests.release.checkout import LATEST, environment_for, release_tree

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(600)]

WAIT_S = 120
POD = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: pod}
spec:
  selector: {matchLabels: {app: pod}}
  template:
    metadata: {labels: {app: pod}}
    spec:
      volumes: [{name: out, hostPath: {path: /srv/out}}]
      nodeSelector: {kubernetes.io/hostname: box}
      containers:
        - name: main
          image: swarmpy/hello:1
          command: [sh, -c, "trap 'exit 1' TERM; echo pod-up >>/out/log; sleep 999 & wait"]
          volumeMounts: [{name: out, mountPath: /out}]
          lifecycle: {preStop: {exec: {command: [sh, -c, echo pod-hook >>/out/log]}}}
"""


def service(name, stop_s, code, *depends_on, mode="replicated"):
    stop = f"echo {name}-term; sleep {stop_s}; echo {name}-done; exit {code}"
    script = f"exec >>/out/log; trap '{stop}' TERM; echo {name}-up; sleep 999 & wait"
    return {
        "image": "swarmpy/hello:1",
        "entrypoint": ["sh", "-c", script],
        "healthcheck": {"disable": True},
        "volumes": ["/srv/out:/out"],
        "stop_grace_period": "60s",
        "depends_on": depends_on,
        "deploy": {
            "mode": mode,
            "restart_policy": {"condition": "on-failure"},
            "placement": {"constraints": ["node.hostname==box"]},
        },
    }


@pytest.mark.parametrize("live_restore", ["false", "true"])
def test_a_reboot_stops_dependents_first_and_everything_returns(tmp_path, image_file, live_restore):
    with systemd_box(tmp_path) as box:

        def log():
            return box.run("cat", "/srv/out/log", code=None).stdout.split()

        def await_starts(*names):
            until(lambda: {f"{x}-up" for x in names} <= set(log()), WAIT_S, "all start")

        def reboot(*names):
            box.write("/srv/out/log", "")
            box.reboot()
            await_starts(*names)
            stops = [x for x in log() if x.startswith(("web", "db")) and not x.endswith("-up")]
            assert stops == ["web-term", "web-done", "db-term", "db-done"]
            assert "pod-hook" in log()

        engine = DOCKER_UNIT.replace("dockerd", f"dockerd --live-restore={live_restore}")
        box.write("/etc/systemd/system/docker.service", engine)
        box.run("mkdir", "/srv/out", "/etc/systemd/system/swarmpy.service.d")
        box.run("systemctl", "enable", "--now", "docker")
        with image_file.open("rb") as images:
            subprocess.run(box.command("docker", "load", "-q"), stdin=images, check=True)
        release = environment_for(release_tree(LATEST))
        box.swarmpy("init", "--hostname", "box", **release)
        services = {
            "web": service("web", 2, 1, "db"),
            "db": service("db", 12, 0),
            "job": service("job", 0, 0, mode="replicated-job"),
        }
        stack = json.dumps({"services": services})
        box.swarmpy("stack", "deploy", "--detach", "-c", "-", "s", stdin=stack, **release)
        box.swarmpy("apply", "-f", "-", stdin=POD, **release)
        await_starts(*services, "pod")
        box.swarmpy("restart")
        box.run("systemctl", "stop", "swarmpy")
        box.write("/etc/systemd/system/swarmpy.service.d/a.conf", "[Service]\nTimeoutStopSec=10\n")
        box.swarmpy("start", "--timeout", "2m")
        assert len(log()) == 4

        reboot(*services, "pod")
        reasons = {event["reason"] for event in box.json("events")}
        assert reasons.isdisjoint({"TaskFailed", "JobComplete", "JobFailed", "RestartGivenUp"})

        box.swarmpy("cluster", "update", "--autolock")
        box.run("systemctl", "restart", "swarmpy")  # a locked manager is no leader
        journal = ("journalctl", f"_SYSTEMD_INVOCATION_ID={box.show('swarmpy', 'InvocationID')}")
        until(lambda: "stored_assignments_applied" in box.run(*journal).stdout, WAIT_S, "it serves")
        reboot("web", "db")  # the job and the pod's service account need a leader
