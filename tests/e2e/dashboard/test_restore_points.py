"""A stack's restore points, in Chromium against a real swarm."""

import pytest
from playwright.sync_api import expect

from tests.e2e.dashboard.driver import check_page, go, open_tab, swarmpy_ui
from tests.e2e.dashboard.test_workloads import confirm
from tests.e2e.local_swarm import local_swarm

pytestmark = [pytest.mark.engine, pytest.mark.long, pytest.mark.timeout(600)]

SHOP = """
x-swarmpy: {backup: {schedule: "@yearly"}}
services: {db: {image: "swarmpy/hello:1", volumes: ["rows:/rows", "media:/media"]}}
volumes: {rows: , media: }
"""


def test_the_button_makes_a_restore_point_and_the_list_shows_it(browser, tmp_path):
    (tmp_path / "compose.yaml").write_text(SHOP)
    (tmp_path / "password").write_text("correct horse")
    options = ("--password-file", str(tmp_path / "password"), "--state-schedule", "off")
    with local_swarm(workers=0) as swarm, swarmpy_ui(swarm.host(1)) as url:
        swarm.must("repository", "add", "main", str(tmp_path / "repository"), *options)
        swarm.must("stack", "deploy", "-c", str(tmp_path / "compose.yaml"), "shop")
        with open_tab(browser, url) as page:
            go(page, "stacks/shop?tab=restore-points")
            expect(page.get_by_text("No restore points.")).to_be_visible()
            page.get_by_role("button", name="Back up now").click()
            confirm(page, "Back up now")
            expect(page.get_by_role("row").filter(has_text="Manual")).to_contain_text("media, rows")
            check_page(page, "restore-points")
