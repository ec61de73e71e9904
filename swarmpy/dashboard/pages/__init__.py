"""The registry of views and actions. Each module here computes the models of some pages."""

from collections.abc import Mapping

from swarmpy.dashboard.pages import (
    access_log,
    audit,
    commits,
    containers,
    cron_jobs,
    editor,
    failed_deployment,
    files,
    graphs,
    logs,
    members,
    nodes,
    overview,
    registries,
    resources,
    restore_points,
    services,
    stacks,
    tasks,
    variables,
)
from swarmpy.dashboard.plans import Planner
from swarmpy.dashboard.views import Action, Stream, View

VIEWS: Mapping[str, View | Stream] = {
    **overview.VIEWS,
    **stacks.VIEWS,
    **failed_deployment.VIEWS,
    **commits.VIEWS,
    **restore_points.VIEWS,
    **variables.VIEWS,
    **editor.VIEWS,
    **services.VIEWS,
    **tasks.VIEWS,
    **nodes.VIEWS,
    **audit.VIEWS,
    **cron_jobs.VIEWS,
    **graphs.VIEWS,
    **logs.VIEWS,
    **access_log.VIEWS,
    **resources.VIEWS,
    **containers.VIEWS,
    **files.VIEWS,
    **members.VIEWS,
    **registries.VIEWS,
}
ACTIONS: Mapping[str, Action] = {
    **stacks.ACTIONS,
    **commits.ACTIONS,
    **restore_points.ACTIONS,
    **variables.ACTIONS,
    **editor.ACTIONS,
    **services.ACTIONS,
    **nodes.ACTIONS,
    **cron_jobs.ACTIONS,
    **files.ACTIONS,
    **members.ACTIONS,
    **registries.ACTIONS,
}
PLANS: Mapping[str, Planner] = {
    **stacks.PLANS,
    **commits.PLANS,
    **restore_points.PLANS,
    **variables.PLANS,
    **editor.PLANS,
    **services.PLANS,
    **files.PLANS,
    **members.PLANS,
}
"""By action. The leader has no dry run for the other actions, and finds no risk in them."""
