"""Who may use each view and action of the dashboard. A new one fails until it has a row here."""

import json
from contextlib import aclosing

import pytest

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.daemon.clock import SystemClock
from swarmpy.daemon.dashboard.apps import _kinds, dashboard_app
from swarmpy.dashboard.auth import Session
from swarmpy.dashboard.cache import WatchCache
from swarmpy.dashboard.pages import ACTIONS, PLANS, VIEWS
from swarmpy.dashboard.pages.commits import plan_approval
from swarmpy.dashboard.pages.kinds import kind_views
from swarmpy.dashboard.permissions import Permissions
from swarmpy.dashboard.views import Params, View, ViewContext
from swarmpy.errors import NotFound, PermissionDenied, SwarmPyError
from swarmpy.pb.backups_pb2 import Repository
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING
from tests.access.matrix import ANYONE, CLUSTER, DENIED, FOREIGN, OWN, matrix

pytestmark = pytest.mark.slow

ALL_VIEWS = {**VIEWS, **kind_views(_kinds)}
ROUTES = {
    "/api/live": "the views below",
    "/api/actions/{name}": "the actions below",
    "/api/plans/{name}": "the actions below",
    "/api/terminal": "Exec in test_grpc.py",
    "": "static files",
}
"""Path -> what decides who may use it."""
TEXT = "services: {web: {image: hello}}"


def rows(smallest, names, **params):
    """In the parameters, NS stands for the namespace."""
    return dict.fromkeys(names.split(), (smallest, params))


EXPECTED_VIEWS = {
    **rows(
        ANYONE,
        """access health activity events stacks services tasks cron_jobs volumes networks routes
        configs secrets members kinds new_stack new_config new_secret new_member new_node
        new_git_stack last_deployments volume_sizes""",
    ),
    **rows(ANYONE, "kind_objects", kind="pods"),
    **rows("view", "kind_object", kind="deployments", namespace="NS", name="web"),
    **rows(
        "view", "failed_deployment stack stack_commits stack_history stack_log_sources", id="NS"
    ),
    **rows("view", "service service_history service_configuration placement", id="NS_web"),
    **rows("view", "graphs graph_marks requests task_choices", service="NS_web"),
    **rows("view", "task last_output", id="NS-task"),
    **rows("view", "previous_run", task="NS-task"),
    **rows("view", "logs log_page", target="NS_web"),
    **rows("view", "cron_job", name="NS_nightly"),
    **rows("view", "restore_points stack_variables", name="NS"),
    **rows("edit", "stack_source", name="NS"),
    **rows(CLUSTER, "nodes node node_map node_usage node_what_if audit registries", id="w1"),
}
CONTENT = {"content:": "eA=="}
EXPECTED_ACTIONS = {
    **rows("edit", "deploy_stack", name="NS", text=TEXT, index="1"),
    **rows("edit", "roll_back_stack remove_stack back_up_stack", name="NS", revision=1),
    **rows(
        "edit", "approve_commit rebuild_stack pause_git stop_stack", name="NS", commit="abcdef0"
    ),
    **rows("edit", "follow_repository poll_git", name="NS", url="https://git.example/a.git"),
    **rows(CLUSTER, "create_git_stack", name="new", url="https://git.example/a.git"),
    **rows("edit", "restore_stack cancel_restore", name="NS", point="abc", repeated="NS"),
    **rows(
        "edit",
        "add_variable replace_variable remove_variable apply_variables",
        name="NS",
        variable="KEY",
        repeated="KEY",
        value="eA==",
    ),
    **rows(
        "edit",
        """scale_service restart_service roll_back_service pause_service resume_service
        promote_service remove_service""",
        id="NS_web",
        replicas=2,
    ),
    **rows("edit", "run_cron_job", cron_job="NS_nightly"),
    **rows("edit", "create_config create_secret", name="new", stack="NS", **CONTENT),
    **rows("edit", "update_config remove_config", name="NS_conf", declared_in="NS", **CONTENT),
    **rows("edit", "update_secret remove_secret", name="NS_key", declared_in="NS", **CONTENT),
    **rows(
        "admin", "add_member change_member remove_member", name="guest", namespace="NS", role="edit"
    ),
    **rows(CLUSTER, "drain_node activate_node add_node", id="w1", role="worker"),
    **rows(
        CLUSTER, "log_in_registry log_out_registry", registry="r.test", username="u", password="p"
    ),
}


def test_every_route_view_and_action_has_an_expected_result():
    assert {route.path for route in dashboard_app(None, None).routes} == ROUTES.keys()
    assert ALL_VIEWS.keys() == EXPECTED_VIEWS.keys()
    assert ACTIONS.keys() == EXPECTED_ACTIONS.keys()
    assert PLANS.keys() <= ACTIONS.keys()


def params_in(namespace, params):
    return Params(json.loads(json.dumps(params).replace("NS", namespace)))


async def first_model(view, context):
    if isinstance(view, View):
        return await view.render(context)
    async with aclosing(view.messages(context)) as models:
        return await anext(models)


async def test_each_role_may_open_exactly_its_views():
    async with matrix() as swarm, TaskGroup() as group:
        async with swarm.store.update() as tx:  # a log starts with a warning about its node
            for name in (OWN, FOREIGN):
                with tx.tasks.edit(f"{name}-task") as task:
                    task.node_id, task.status.state = "w1", TASK_STATE_RUNNING
            # Without one, a listing of restore points fails with NotFound.
            repository = Repository(id="backups", name="backups", is_default=True)
            await swarm.backup_engine.init(repository.access)
            tx.repositories.create(repository)
        swarm.save()
        caches = {role: WatchCache(client) for role, client in swarm.clients.items()}
        watches = [group.create_task(cache.run()) for cache in caches.values()]
        for name, (smallest, params) in EXPECTED_VIEWS.items():

            async def attempt(role, ns, view=ALL_VIEWS[name], params=params):
                client, cache = swarm.clients[role], caches[role]
                await cache.until_loaded()
                session, values = Session(client, role), params_in(ns, params)
                context = ViewContext(
                    session, cache.state, Permissions(client), SystemClock(), values
                )
                try:
                    return await first_model(view, context)
                except PermissionDenied:
                    return DENIED
                except NotFound:
                    return DENIED  # the state lacks what the role may not read

            await swarm.check(name, smallest, attempt)
        for watch in watches:
            watch.cancel()


@pytest.mark.parametrize("handlers", [ACTIONS, PLANS], ids=["run", "plan"])
async def test_each_role_may_run_and_plan_exactly_its_actions(handlers):
    async with matrix() as swarm:
        for name, handler in handlers.items():
            smallest, params = EXPECTED_ACTIONS[name]
            if handler is plan_approval:  # it shows what the list of commits does
                smallest = "view"

            async def attempt(role, ns, action=handler, params=params):
                try:
                    return await action(swarm.clients[role], params_in(ns, params))
                except PermissionDenied:
                    return DENIED
                except SwarmPyError as error:
                    return error

            await swarm.check(name, smallest, attempt)
