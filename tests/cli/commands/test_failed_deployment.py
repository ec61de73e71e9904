"""What `stack deploy` says about the services that a failure leaves updated."""

import pytest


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
    assert "new version: shop_web; to undo it: swarmpy stack rollback shop" in result.stderr
    assert "new version: " not in deploy(2, 3, crash).stderr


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
    previous, cron = result.stderr.splitlines()[-1].split("; ")
    assert result.exit_code == 4
    assert all(text in previous for text in ("the previous version", "shop_web", "shop_api"))
    assert cron == "the previous version of these cron jobs: shop_report"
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
