"""What `stack deploy` says about the services that a failure leaves updated."""

import json

import pytest

from tests.simulation.test_deployment_report import report, versions


@pytest.mark.parametrize("action", ["pause", "rollback"])
def test_a_failed_deployment_names_the_services_that_keep_their_new_version(run, tmp_path, action):
    def deploy(web, api, labels="{}"):
        path = tmp_path / "compose.yaml"
        path.write_text(f"""
services:
  web: {{image: "web:{web}"}}
  same: {{image: same}}
  api:
    image: "api:{api}"
    labels: {labels}
    deploy: {{update_config: {{failure_action: {action}}}}}
  waiting: {{image: "waiting:{api}", depends_on: [api]}}
""")
        flags = () if action == "pause" else ("--no-rollback",)
        return run("stack", "deploy", "-c", str(path), "shop", *flags)

    crash = "{fake.exit_after_s: '1', fake.exit_code: '1'}"
    assert "warning" not in deploy(1, 1).stderr
    result = deploy(2, 2, crash)
    assert result.exit_code == 4
    rows, step = report(result.stderr)
    assert (rows.keys(), versions(rows)["web"]) == ({"web", "api", "waiting"}, "new (revision 2)")
    assert "shop_api" in rows["waiting"][1]
    assert step.endswith("swarmpy stack rollback shop")
    assert "SERVICE" not in result.stdout
    assert "web" not in report(deploy(2, 3, crash).stderr)[0]


def test_a_failed_deployment_ends_with_what_serves(run, tmp_path):
    def deploy(version, labels="{}"):
        path = tmp_path / "compose.yaml"
        path.write_text(f"""
services:
  web: {{image: "web:{version}", deploy: {{update_config: {{order: start-first}}}}}}
  api: {{image: "api:{version}", labels: {labels}}}
  report: {{image: "r:{version}", deploy: {{mode: replicated-job}}, x-cron: {{schedule: "@daily"}}}}
""")
        return run("stack", "deploy", "-c", str(path), "shop")

    assert deploy(1).exit_code == 0
    result = deploy(2, "{fake.exit_after_s: '1', fake.exit_code: '1'}")
    rows, _ = report(result.stderr)
    assert result.exit_code == 4
    assert versions(rows) == dict.fromkeys(("web", "api", "report"), "previous (revision 1)")
    assert "failure_action" not in run("stack", "export", "shop").stdout


def test_a_failed_migration_is_not_printed_as_completed(run, tmp_path):
    def deploy(code):
        path = tmp_path / "compose.yaml"
        path.write_text(f"""
services:
  web:
    image: "web:{code}"
    depends_on: {{migrate: {{condition: service_completed_successfully}}}}
  migrate:
    image: "web:{code}"
    restart: "no"
    labels: {{fake.exit_after_s: '1', fake.exit_code: '{code}'}}
""")
        return run("stack", "deploy", "-c", str(path), "shop").stdout

    assert "shop_migrate: 1/1 completed" in deploy(0)
    output = deploy(1)
    assert "shop_migrate: not run after a rollback" in output
    assert "completed" not in output


def test_the_list_of_stacks_has_the_newest_revision_and_whether_it_failed(run, tmp_path):
    def last_deployment(version, labels="{}"):
        path = tmp_path / "compose.yaml"
        path.write_text(f"services: {{web: {{image: 'web:{version}', labels: {labels}}}}}")
        run("stack", "deploy", "-c", str(path), "shop")
        [summary] = json.loads(run("stack", "ls", "--format", "json").stdout)
        return summary["last_deployment"]

    first = last_deployment(1)
    assert not first.get("has_failed")
    second = last_deployment(2, "{fake.exit_after_s: '1', fake.exit_code: '1'}")
    assert second["has_failed"]
    assert int(second["at_ms"]) > int(first["at_ms"])
