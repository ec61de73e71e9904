"""A stack that follows a repository, in Chromium against a real swarm."""

import re
import shutil

import pytest
from playwright.sync_api import expect

from tests.e2e.cluster import until
from tests.e2e.dashboard.driver import check_page, go, open_tab, swarmpy_ui
from tests.e2e.dashboard.test_workloads import confirm, status_of
from tests.e2e.local_swarm import local_swarm
from tests.gitops.servers import Repository

pytestmark = [pytest.mark.engine, pytest.mark.long, pytest.mark.timeout(600)]

SHOP = """\
services:
  web:
    %s
    command: [httpd, -f, -h, /www]
    stop_grace_period: 1s
    configs: [{source: fail, target: /www/cgi-bin/fail, mode: 0755}]
    x-swarmpy: {ingress: {host: shop.example, port: 80}}
configs:
  fail: {content: "#!/bin/sh\\necho 'Status: 500 Error\\r\\n\\r'"}
"""
# It has no base image, which a rebuild would have to pull.
DOCKERFILE = """\
FROM scratch
COPY busybox /
SHELL ["/busybox", "sh", "-c"]
RUN /busybox mkdir /www && /busybox seq 60 && echo compiled $((6 * 7)) && /busybox sleep 15
ENTRYPOINT ["/busybox"]
"""


def test_the_page_of_a_followed_stack_shows_what_needs_attention(browser, tmp_path):
    repository = Repository(tmp_path)
    repository.commit("Add web", {"compose.yaml": SHOP % "image: swarmpy/hello:1"})
    with local_swarm(workers=0) as swarm, swarmpy_ui(swarm.host(1)) as url:
        swarm.must("stack", "follow", "shop", str(repository.path), "--every", "5s")
        with open_tab(browser, url) as page:
            go(page, "stacks/shop?tab=commits")
            live = page.get_by_role("listitem").filter(has=page.get_by_text("live", exact=True))
            broken = "FROM swarmpy/hello:1\nRUN echo no such package && false"
            repository.commit("Build it", {"compose.yaml": SHOP % "build: .", "Dockerfile": broken})
            expect(page.locator("pre")).to_contain_text("no such package")
            repository.commit("Release 2", {"compose.yaml": SHOP % "image: swarmpy/hello:2$UNSET"})
            expect(status_of(page)).to_have_text("commit held")
            expect(page.get_by_role("button", name="Approve")).to_be_visible()
            expect(live).to_contain_text("Add web")
            check_page(page, "commit-held")
            page.get_by_role("button", name="Approve").click()
            page.get_by_role("group", name="Accept the risk").get_by_role("checkbox").check()
            check_page(page, "commit-approval")
            confirm(page, "Approve")
            expect(live).to_contain_text("Release 2")
            commit = swarm.must("stack", "history", "shop", "--format", "{{.Commit}}").split()[-1]
            go(page, "stacks")
            deployed = re.compile(rf"ago\s*{commit}\s*by ")
            expect(page.get_by_role("row", name="shop")).to_contain_text(deployed)
            check_page(page, "stacks-with-commit")
            go(page, "stacks/shop?tab=commits")

            page.get_by_role("button", name="Stop").click()
            confirm(page, "Stop")
            expect(status_of(page)).to_have_text("stopped")
            for button, status in (
                ("Start", "healthy"),
                ("Pause polling", "Git paused"),
                ("Resume polling", "healthy"),
            ):
                page.get_by_role("button", name=button).click()
                expect(status_of(page)).to_have_text(status)

            repository.path.rename(tmp_path / "moved")
            expect(status_of(page)).to_have_text("Git poll failing")

            def shows_errors():
                swarm.nodes[0].get(80, "/cgi-bin/fail", "shop.example")
                return status_of(page).inner_text() == "error responses"

            go(page, "stacks/shop")
            until(shows_errors, 120, "the stack shows its error responses")
            check_page(page, "error-responses")
            go(page, "")
            problem = page.get_by_role("link", name="shop_web Error responses")
            expect(problem).to_contain_text("requests get a 5xx response")


def test_a_stack_is_created_from_git_and_gets_a_new_variable_and_a_rebuild(browser, tmp_path):
    repository = Repository(tmp_path)
    files = {
        "compose.yaml": SHOP % "build: .\n    environment: {KEY: '${KEY:?}'}",
        "Dockerfile": DOCKERFILE,
    }
    shutil.copy(shutil.which("busybox"), repository.path)
    repository.commit("Add web", files)
    with (
        local_swarm(workers=0) as swarm,
        swarmpy_ui(swarm.host(1)) as url,
        open_tab(browser, url) as page,
    ):
        dialog = page.get_by_role("dialog")
        go(page, "stacks")
        page.get_by_role("button", name="New stack from Git").click()
        dialog.get_by_label("Stack name").fill("shop")
        dialog.get_by_label("Repository URL").fill(str(repository.path))
        dialog.get_by_text("Variables", exact=True).click()
        dialog.get_by_label("Content of a .env file", exact=True).fill("KEY=canary")
        check_page(page, "follow-dialog")
        confirm(page, "Follow")
        page.get_by_role("link", name="shop").click()
        page.get_by_role("link", name="Show the commits").click()
        expect(page.locator("pre")).to_contain_text("compiled 42")
        expect(status_of(page)).to_have_text("commit building")
        check_page(page, "commit-building")
        expect(status_of(page)).to_have_text("healthy")

        page.get_by_role("link", name="Edit").click()
        expect(page.get_by_text("This stack follows Git")).to_be_visible()
        expect(page.locator(".cm-content")).to_contain_text("${KEY:?}")
        check_page(page, "editor-git")
        page.get_by_role("link", name="Show the generated text").click()
        expect(page.locator(".cm-content")).to_contain_text("canary")

        go(page, "stacks/shop?tab=variables")
        page.get_by_role("button", name="Replace").click()
        dialog.get_by_label("Value", exact=True).fill("new value")
        dialog.get_by_label("Type the variable's name").fill("KEY")
        check_page(page, "variable-dialog")
        confirm(page, "Replace")
        expect(page.get_by_role("row", name="KEY")).to_contain_text("All deployments")
        check_page(page, "variables")

        page.get_by_role("link", name="Commits", exact=True).click()
        page.get_by_role("button", name="Rebuild").click()
        confirm(page, "Rebuild")
        live = page.get_by_role("listitem").filter(has=page.get_by_text("live", exact=True))
        expect(live).to_contain_text("rebuild")
        check_page(page, "commit-rebuilt")
