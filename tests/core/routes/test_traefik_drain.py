"""A task that Traefik routes to is drained until Traefik has polled again."""

import pytest

from swarmpy.core.routes.other_proxies.traefik_drain import traefik_drain_s
from swarmpy.pb.objects_pb2 import Service, Task
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING

RUNNING = {"desired_state": TASK_STATE_RUNNING, "status": {"state": TASK_STATE_RUNNING}}
TASKS = [Task(id="a", **RUNNING), Task(id="b", **RUNNING)]
USUAL = {"image": "traefik:v3", "mounts": [{"source": "/var/run/docker.sock"}]}


def drain_s(proxy, *, labels=None, tasks=TASKS, removing=False):
    labels = {"traefik.enable": "true"} if labels is None else labels
    service = Service(spec={"labels": labels}, removing=removing)
    other = Service(spec={"task": {"containers": [proxy]}})
    return traefik_drain_s(tasks[0], service, lambda: tasks, [service, other])


@pytest.mark.parametrize(
    ("proxy", "expected"),
    [
        (USUAL, 18),
        ({**USUAL, "args": ["--providers.swarm.refreshSeconds=5", "--api"]}, 8),
        ({"args": ["--providers.swarm.endpoint=tcp://socket-proxy:2375"]}, 18),
        ({"args": ["--providers.docker.swarmModeRefreshSeconds", "2s"]}, 5),
        ({"environment": {"TRAEFIK_PROVIDERS_SWARM_REFRESHSECONDS": "600"}}, 48),
        ({"image": "traefik/whoami"}, 0),
        ({**USUAL, "image": "portainer/agent"}, 0),
    ],
)
def test_the_drain_time_follows_the_poll_interval(proxy, expected):
    assert drain_s(proxy) == expected


@pytest.mark.parametrize(
    "case",
    [
        {"labels": {}},
        {"labels": {"traefik.enable": "false"}},
        {"tasks": TASKS[:1]},
        {"removing": True},
    ],
)
def test_there_is_no_drain_that_could_not_save_a_request(case):
    assert drain_s(USUAL, **case) == 0
