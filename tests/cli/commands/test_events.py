"""`swarmpy events` selects the events of a stack or a service, also after their removal."""

import json


def deploy(run, stack, service="web", image="demo"):
    manifest = f"services: {{{service}: {{image: {image}}}}}"
    assert run("stack", "deploy", "-d", "-c", "-", stack, stdin=manifest).exit_code == 0


def listed(run, *words):
    result = run("events", "--format", "json", *words)
    assert (result.exit_code, result.stderr) == (0, "")
    return [(row["object_name"], row["reason"]) for row in json.loads(result.stdout)]


def test_a_stack_has_the_events_of_its_removed_objects_and_not_of_a_similar_name(run, swarm):
    deploy(run, "shop")
    deploy(run, "shop_eu")
    for service in ("shop_web", "shop_eu_web"):
        assert run("service", "update", "-d", "--image", "demo:2", service).exit_code == 0
    assert run("stack", "rm", "shop").exit_code == 0
    assert not [row for row in swarm.rows("stacks") if row.name == "shop"]
    own = [("shop", "StackDeployed"), ("shop_web", "ServiceUpdated"), ("shop", "Removed")]
    assert listed(run, "shop") == own
    assert listed(run, "shop", "--until", "2001-01-01T00:00Z") == []


def test_deployments_are_known_after_their_revisions_are_gone(run, swarm):
    for version in range(12):
        deploy(run, "shop", image=f"demo:{version}")
    assert len(swarm.rows("stack_revisions")) < 12
    first = json.loads(run("events", "shop", "--format", "json").stdout)[0]["message"]
    user = swarm.rows("stack_revisions")[-1].deployed_by
    assert first.startswith(f"revision 1 by {user}")
    assert "shop_web (demo:0)" in first


def test_only_an_unknown_name_gets_a_warning(run):
    deploy(run, "shop")
    assert listed(run, "shop_web") == listed(run, "shop_web.1") == []
    result = run("events", "web")
    assert result.exit_code == 0
    assert "no object has the name or full ID 'web'" in result.stderr
