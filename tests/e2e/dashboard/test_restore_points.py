"""A stack's restore points, in Chromium against a real swarm."""

import pytest
from playwright.sync_api import expect

from tests.e2e.dashboard.driver import check_page, go, open_tab, swarmpy_ui, wait_for_addresses
from tests.e2e.dashboard.test_workloads import confirm, status_of
from tests.e2e.local_swarm import local_swarm

pytestmark = [pytest.mark.engine, pytest.mark.long, pytest.mark.timeout(600)]

BUSYBOX = ("task", "exec", "shop_db.1", "--", "/bin/busybox")
SHOP = """
x-swarmpy: {backup: {schedule: "@yearly"}}
services: {db: {image: "swarmpy/hello:1", volumes: ["rows:/rows", "media:/media"]}}
volumes: {rows: , media: }
"""


def test_a_restore_point_is_made_listed_and_restored(browser, tmp_path):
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

            swarm.must(*BUSYBOX, "touch", "/rows/later")
            (tmp_path / "compose.yaml").write_text(SHOP.replace("hello:1", "hello:2"))
            swarm.must(
                "stack", "deploy", "-c", str(tmp_path / "compose.yaml"), "--no-backup", "shop"
            )
            wait_for_addresses()
            page.get_by_role("button", name="Restore").click()
            expect(page.get_by_text("will be lost")).to_be_visible()
            page.get_by_label("Restore only the data").check()
            expect(page.get_by_text("keeps its current revision")).to_be_visible()
            page.get_by_label("Restore only the data").uncheck()
            expect(page.get_by_text("returns to revision 1")).to_be_visible()
            expect(page.locator(".diff")).to_contain_text("hello:1")
            page.get_by_label("Type the stack's name").fill("shop")
            check_page(page, "restore-plan")

            swarm.must("service", "update", "--env-add", "LATER=1", "shop_db")
            wait_for_addresses()
            page.get_by_role("dialog").get_by_role("button", name="Restore").click()
            expect(page.get_by_role("alert")).to_contain_text("the plan was out of date")
            expect(page.locator(".diff")).to_contain_text("LATER")
            check_page(page, "restore-outdated")
            page.get_by_label("system:admin updated shop_db").check()
            confirm(page, "Restore")
            expect(page.get_by_text("Restoring the data from")).to_be_visible()
            check_page(page, "restore-running")
            expect(page.get_by_text("To undo this")).to_be_visible()
            expect(status_of(page)).to_have_text("healthy")
            expect(page.get_by_role("button", name="Restore")).to_have_count(2)
            check_page(page, "restore-done")
            swarm.must(*BUSYBOX, "test", "!", "-e", "/rows/later")
