"""What accounts with narrow or changing roles are sent and offered. No view has a secret."""

import asyncio
import json

import pytest

from swarmpy.daemon.dashboard.apps import dashboard_app
from swarmpy.dashboard import cache, live
from swarmpy.dashboard.pages import VIEWS
from swarmpy.manifest.load import load_stack_text
from swarmpy.pb.audit_pb2 import AUDIT_OUTCOME_DENIED, AuditQuery
from tests.dashboard.tab import labels, names, open_tab
from tests.manager.one_manager import put
from tests.manager.tenants import manifest, tenants
from tests.support import builders

CRON_JOB = """
apiVersion: batch/v1
kind: CronJob
metadata: {name: nightly, namespace: b}
spec:
  schedule: "0 3 1 1 *"
  jobTemplate:
    spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: hello}]}}}
"""
SHOP = """
services:
  web: {image: web, secrets: [word]}
secrets:
  word: {content: %s}
"""


async def grant(swarm, *rules: tuple[str, str]) -> None:
    """Give ed one role in namespace b. A rule is ("get list", "pods")."""
    common = {"apiVersion": "rbac.authorization.k8s.io/v1"}
    common["metadata"] = {"name": "narrow", "namespace": "b"}
    listed = [
        {"apiGroups": ["*"], "verbs": verbs.split(), "resources": resources.split()}
        for verbs, resources in rules
    ]
    binding = {
        "roleRef": {"kind": "Role", "name": "narrow"},
        "subjects": [{"kind": "ServiceAccount", "name": "ed", "namespace": "a"}],
    }
    await swarm.admin.apply_objects(
        manifest(
            {**common, "kind": "Role", "rules": listed},
            {**common, "kind": "RoleBinding", **binding},
        )
    )


async def until_closed(tab) -> int:
    async with asyncio.timeout(30):
        await tab.connection.wait_closed()
    return tab.connection.close_code


async def test_a_role_in_a_new_namespace_reloads_the_page(monkeypatch) -> None:
    monkeypatch.setattr(live, "RULES_REFRESH_S", 0.05)
    async with tenants() as swarm, open_tab(swarm.ed) as tab:
        assert names(await tab.open("services")) == []
        await swarm.bind("view", "b")
        assert await until_closed(tab) == live.CLOSE_RECONNECT


async def test_run_now_is_offered_only_if_it_would_succeed() -> None:
    async with tenants() as swarm:
        await swarm.admin.apply_objects(manifest(CRON_JOB))
        for verbs, offered, status in (("list", [], 403), ("list get", ["Run now"], 200)):
            await grant(swarm, (verbs, "cronjobs"), ("create", "jobs"))
            async with open_tab(swarm.ed) as tab:
                assert labels(await tab.open("cron_job", name="b_nightly")) == offered
                assert (await tab.post("run_cron_job", {"cron_job": "b_nightly"}))[0] == status


@pytest.mark.parametrize("verbs", ["list", "list get"])
async def test_graphs_and_history_are_offered_only_if_they_can_be_read(verbs) -> None:
    async with tenants() as swarm:
        await put(swarm.store, tasks=[builders.task("t1", of=swarm.service("b_web"))])
        await grant(swarm, (verbs, "pods deployments"))
        async with open_tab(swarm.ed) as tab:
            for page, subject in (("service", "b_web"), ("task", "t1")):
                can_read = "values" in await tab.open("graphs", **{page: subject})
                assert can_read == ("get" in verbs)
                assert (await tab.open(page, id=subject))["can"]["get"] == can_read


@pytest.mark.slow
async def test_a_denied_view_is_not_retried_into_the_audit_log(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(live, "RETRY_S", 0.01)
    async with tenants(tmp_path) as swarm, open_tab(swarm.ed) as tab:
        assert (await tab.open("graphs", service="b_web"))["kind"] == "PermissionDenied"
        await tab.connection.recv()  # a heartbeat
        denied = await swarm.admin.audit_entries(AuditQuery(outcome=AUDIT_OUTCOME_DENIED))
        assert len(denied.entries) == 1


@pytest.mark.parametrize("rule", [None, ("list", "pods"), ("get list", "secrets cronjobs")])
async def test_no_view_fails_or_has_the_value_of_a_secret(rule) -> None:
    """`None` is the administrator."""
    async with tenants() as swarm:
        for word in ("canary1", "canary2"):
            await swarm.admin.deploy(load_stack_text(SHOP % word, name="shop", deployed={}).spec)
        await swarm.admin.apply_objects(manifest(CRON_JOB))
        await put(swarm.store, tasks=[builders.task("t1", of=swarm.service("b_web"))])
        if rule:
            await grant(swarm, rule)
        requests = [(name, {}) for name in VIEWS if name != "logs"]
        requests += [
            ("service", {"id": "b_web"}),
            ("service_history", {"id": "shop_web"}),
            ("task", {"id": "t1"}),
            ("cron_job", {"name": "b_nightly"}),
            ("stack", {"id": "b"}),
            ("stack_history", {"id": "shop"}),
            ("failed_deployment", {"id": "shop"}),
            ("stack_source", {"name": "shop"}),
            ("secrets", {"name": "b_pw"}),
            ("kind_objects", {"kind": "secrets"}),
            ("kind_object", {"kind": "secrets", "namespace": "b", "name": "pw"}),
            ("kind_object", {"kind": "secrets", "namespace": "shop", "name": "word"}),
        ]
        async with open_tab(swarm.ed if rule else swarm.admin, dashboard_app) as tab:
            sent = [await tab.open(view, **params) for view, params in requests]
            text = SHOP % "other"
            sent.append(await tab.request("plans/deploy_stack", {"name": "shop", "text": text}))
        assert ("kind: Secret" in json.dumps(sent)) == (rule != ("list", "pods"))
        for unwanted in ("canary", "Y2FuYXJ5", live.BUG.message):
            assert [item for item in sent if unwanted in json.dumps(item)] == []


@pytest.mark.slow
async def test_a_deleted_account_loses_what_its_tab_had_loaded(tmp_path, monkeypatch) -> None:
    """Below /ui/ and in `swarmpy ui`, no session closes the socket."""
    monkeypatch.setattr(cache, "RETRY_S", 0.01)
    async with tenants(tmp_path) as swarm:
        await swarm.bind("view", "b")
        async with open_tab(swarm.ed) as tab:
            assert names(await tab.open("services")) == ["b_web"]
            async with swarm.store.update() as tx:
                [account] = tx.view.accounts
                tx.accounts.delete(account.id)
            await swarm.admin.scale("b_web", 2)
            assert (await tab.next())["kind"] == "PermissionDenied"
            assert (await tab.open("stacks"))["kind"] == "PermissionDenied"
            await tab.connection.recv()  # a heartbeat
            denied = await swarm.admin.audit_entries(AuditQuery(outcome=AUDIT_OUTCOME_DENIED))
            assert len(denied.entries) < 10, "the watch is not opened again and again"
