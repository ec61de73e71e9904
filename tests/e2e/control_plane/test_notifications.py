"""Real daemons send their problems to a mail server and a webhook, in real time."""

import json
from pathlib import Path

import pytest

from tests.e2e.cluster import until
from tests.manager.notifications.servers import mail_server, webhook_server

pytestmark = pytest.mark.timeout(600)


def test_a_dead_node_and_a_lost_quorum_are_reported(swarm):
    def subjects():
        return [message["Subject"].removeprefix("SwarmPy: ") for message in mailbox.messages]

    def bodies(path):
        return [body for requested, body in webhook.requests if requested == path]

    swarm.init(1)
    swarm.join(2, "manager")
    swarm.join(3, "worker")
    swarm.until_ready(1, managers=2, nodes=3)
    with mail_server() as mailbox, webhook_server() as webhook:
        hook, ping = f"json://{webhook.address}/url-secret", f"http://{webhook.address}/ping-secret"
        outputs = [
            swarm.swarmpy(2, "notify", "add", "mail", "--url-file", "-", stdin=mailbox.url()),
            swarm.swarmpy(1, "notify", "add", "hook", hook, "--severity", "critical"),
            swarm.swarmpy(1, "notify", "add", "beat", ping, "--heartbeat"),
            swarm.swarmpy(1, "notify", "add", "bad", "unknown://url-secret", code=2),
            swarm.swarmpy(2, "notify", "test", "mail"),
        ]
        assert subjects() == ["Test message"]
        until(lambda: bodies("/ping-secret"), 60, "a heartbeat")
        webhook.status = 500
        outputs.append(swarm.swarmpy(1, "notify", "test", "hook", code=1))
        assert "receiver hook: it responded with HTTP status 500" in outputs[-1].stderr
        webhook.status = 200
        webhook.requests.clear()

        swarm.kill(3)
        until(lambda: subjects()[1:] and bodies("/url-secret"), 150, "the node is reported")
        assert subjects()[1].startswith("Critical: NodeDown node ")
        assert "swarmpy node what-if" in json.loads(bodies("/url-secret")[0])["message"]
        outputs += [
            swarm.swarmpy(1, "notify", "ls"),
            swarm.swarmpy(1, "notify", "ls", "--format", "json"),
            swarm.swarmpy(1, "audit", "--format", "json"),
        ]
        assert "receiver/hook" in outputs[-1].stdout
        assert outputs[-3].stdout.splitlines()[-1].split()[:3] == ["mail", "E-Mail", "warning"]

        swarm.kill(1)
        until(lambda: subjects()[2:], 150, "the loss of quorum is reported")
        assert subjects()[2].startswith("Critical: NoLeader manager ")

    shown = "".join(output.stdout + output.stderr for output in outputs).encode()
    stored = [path.read_bytes() for path in Path(swarm.root).rglob("*") if path.is_file()]
    assert not any(b"url-secret" in data or b"ping-secret" in data for data in (shown, *stored))


def test_a_failed_job_is_reported(swarm):
    """Unlike most problems, it is sent without a delay of a minute."""
    deploy = {"mode": "replicated-job", "restart_policy": {"condition": "none"}}
    job = {"image": "process", "entrypoint": ["false"], "deploy": deploy}
    stack = json.dumps({"services": {"report": job}})
    swarm.init(1)
    with webhook_server() as webhook:
        swarm.swarmpy(1, "notify", "add", "hook", f"json://{webhook.address}/")
        flags = ("--resolve-image", "never", "-c", "-")
        swarm.swarmpy(1, "stack", "deploy", *flags, "shop", stdin=stack, code=4)
        until(
            lambda: any(
                "shop_report" in json.loads(body)["message"] for _, body in webhook.requests
            ),
            150,
            "the failure is reported",
        )
