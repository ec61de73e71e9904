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
        return run("stack", "deploy", "-c", str(path), "shop")

    crash = "{fake.exit_after_s: '1', fake.exit_code: '1'}"
    assert "warning" not in deploy(1, 1).stderr
    result = deploy(2, 2, crash)
    assert result.exit_code == 4
    assert "new version: shop_web; to undo it: swarmpy stack rollback shop" in result.stderr
    assert "new version: " not in deploy(2, 3, crash).stderr
