"""Validates update and rollback settings, disruption budgets, maintenance and rebalancing."""

from swarmpy.core.model.events import port_name
from swarmpy.core.model.service import GLOBAL, REPLICATED
from swarmpy.core.storage.model import exclusive_keys
from swarmpy.core.update.canary import has_route
from swarmpy.core.update.strategies import has_budgets
from swarmpy.core.validation.errors import DURATION_MAX_S, REPLICAS_MAX, ErrorList
from swarmpy.pb.specs_pb2 import ServiceSpec, StackSpec
from swarmpy.pb.types_pb2 import (
    FAILURE_ACTION_ROLLBACK,
    PUBLISH_MODE_HOST,
    UPDATE_ORDER_START_FIRST,
    Budget,
    DisruptionBudget,
    FailureAction,
    MaintenanceWindow,
    RebalancePolicy,
    UpdateConfig,
    UpdateOrder,
)

PRIORITY_MAX = 1_000_000_000
MOVES_MAX = 1000
INTERVAL_MIN_S = 5.0
"""Rebalancing more often costs the leader more than the faster spread is worth."""
_RUNS_TWICE = "runs a new task beside an old one, but the service cannot run twice:"


def check_disruption(budget: DisruptionBudget, errors: ErrorList) -> None:
    """Validate a disruption budget."""
    for field in ("max_unavailable", "min_available"):
        if budget.HasField(field):
            value = getattr(budget, field)
            errors.check_number(field, value.ratio, 0, 1)
            errors.check_number(field, value.count, 0, REPLICAS_MAX)


def check_maintenance(window: MaintenanceWindow, errors: ErrorList) -> None:
    """Validate a maintenance window. An empty message means that there is no window."""
    if window == MaintenanceWindow():
        return
    length_s = (window.ends_at_ms - window.starts_at_ms) / 1000
    if window.starts_at_ms <= 0 or not 0 < length_s <= DURATION_MAX_S:
        errors.add(
            "ends_at_ms",
            f"is {length_s:g} s after the start",
            "more than 0 and at most 604800 s (7 days)",
            "correct the times",
        )


def check_rebalance(policy: RebalancePolicy, errors: ErrorList) -> None:
    """Validate a rebalance policy. Unset fields have defaults."""
    errors.check_number("moves_at_once", policy.moves_at_once, 0, MOVES_MAX)
    if policy.interval_s:
        errors.check_number("interval_s", policy.interval_s, INTERVAL_MIN_S, DURATION_MAX_S)


def check_updates(spec: ServiceSpec, errors: ErrorList) -> None:
    """Validate a service's update and rollback settings."""
    for field in ("update", "rollback"):
        if spec.HasField(field):
            _check_config(getattr(spec, field), errors.under(field))
    if spec.rollback.failure_action == FAILURE_ACTION_ROLLBACK:
        errors.reject(
            "rollback.failure_action",
            "is rollback, but a rollback cannot be rolled back",
            "use pause or continue",
        )
    _check_host_ports(spec, errors)
    if spec.update.HasField("canary"):
        _check_canary(spec, errors.under("update"))
    if spec.rollback.HasField("canary"):
        errors.reject("rollback.canary", "is set, but a rollback has no canary", "remove it")


def check_canaries_in_file(spec: StackSpec, errors: ErrorList) -> None:
    """Reject the canaries that the routes and networks of a whole Compose file rule out."""
    host_networks = {network.name for network in spec.networks if network.driver == "host"}
    for service in spec.services:
        if not service.update.HasField("canary"):
            continue
        at = errors.under(f"services[{service.name}].update")
        if any(attachment.network in host_networks for attachment in service.task.networks):
            at.reject("canary", f"{_RUNS_TWICE} it uses the host's network", "remove the canary")
        elif not _exclusive_use(service)[0] and not has_route(service.name, spec.routes):
            at.reject(
                "canary",
                "needs a route to this service, because only the ingress can split and count "
                "requests, and a proxy of your own bypasses it",
                "add x-swarmpy.ingress to this service, or remove the canary",
            )


def _check_canary(spec: ServiceSpec, errors: ErrorList) -> None:
    canary = spec.update.canary
    errors.check_number("canary.percent", canary.percent, 1, 99)
    errors.check_number("canary.duration_s", canary.duration_s, 1, DURATION_MAX_S)
    reason, remedy = _exclusive_use(spec)
    if reason:
        errors.reject("canary", f"{_RUNS_TWICE} {reason}", f"remove the canary{remedy}")


def _exclusive_use(spec: ServiceSpec) -> tuple[str, str]:
    """Return why two tasks of one slot must not run at once, or "", and any further remedy."""
    mode = spec.WhichOneof("mode")
    if mode not in {REPLICATED, GLOBAL}:
        return f"its mode is {(mode or 'missing').replace('_', '-')}", ""
    if any(attachment.address for attachment in spec.task.networks):
        return "it has a static address", ""
    for port in spec.endpoint.ports:
        if port.mode == PUBLISH_MODE_HOST and port.published:
            return f"it publishes host port {port_name(port.protocol, port.published)}", ""
    overlaps = spec.update.order == UPDATE_ORDER_START_FIRST or _is_nonzero(spec.update.max_surge)
    if not overlaps and (written := exclusive_keys(spec.task)):
        remedy = ", mount it read-only, or mark it as files in x-swarmpy.data if tasks can share it"
        return f"it writes to {min(written)}", remedy
    return "", ""


def _check_config(update: UpdateConfig, errors: ErrorList) -> None:
    if update.HasField("parallelism"):
        errors.check_number("parallelism", update.parallelism, 1, REPLICAS_MAX)
    if has_budgets(update):
        for field in ("parallelism", "delay_s"):
            if getattr(update, field):
                problem = "cannot be combined with max_surge or max_unavailable"
                errors.reject(field, problem, "remove one of them")
    errors.check_number("max_failure_ratio", update.max_failure_ratio, 0, 1)
    errors.check_number("delay_s", update.delay_s, 0, DURATION_MAX_S)
    errors.check_number("monitor_s", update.monitor_s, 0, DURATION_MAX_S)
    errors.check_number("progress_deadline_s", update.progress_deadline_s, 0, DURATION_MAX_S)
    for field in ("max_surge", "max_unavailable"):
        budget: Budget = getattr(update, field)
        errors.check_number(field, budget.ratio, 0, 1)
        errors.check_number(field, budget.count, 0, REPLICAS_MAX)
    _check_budgets(update, errors)
    if update.failure_action not in FailureAction.values():
        errors.add(
            "failure_action", f"is {update.failure_action}", "pause, continue or rollback", "fix it"
        )
    if update.order not in UpdateOrder.values():
        errors.add("order", f"is {update.order}", "stop-first or start-first", "fix it")


def _check_budgets(update: UpdateConfig, errors: ErrorList) -> None:
    """Reject budgets that allow no progress or that contradict the update order."""
    allows_surge, allows_unavailable = (
        _is_nonzero(update.max_surge),
        _is_nonzero(update.max_unavailable),
    )
    if update.HasField("max_unavailable") and not allows_surge and not allows_unavailable:
        errors.reject("max_unavailable", "and max_surge cannot both be 0", "raise one of them")
    elif update.order == UPDATE_ORDER_START_FIRST and allows_unavailable:
        errors.reject(
            "max_unavailable",
            "must be 0 when the order is start-first",
            "use max_surge or change the order",
        )
    elif (
        update.order == UPDATE_ORDER_START_FIRST
        and update.HasField("max_surge")
        and not allows_surge
    ):
        errors.reject(
            "max_surge",
            "must be more than 0 when the order is start-first",
            "raise it or change the order",
        )


def _check_host_ports(spec: ServiceSpec, errors: ErrorList) -> None:
    """Reject updates of a global service whose new task would need the old task's host port."""
    taken = [
        port_name(port.protocol, port.published)
        for port in spec.endpoint.ports
        if port.mode == PUBLISH_MODE_HOST and port.published
    ]
    if not taken or spec.WhichOneof("mode") != "global":
        return
    for name, update in (("update", spec.update), ("rollback", spec.rollback)):
        is_start_first = update.order == UPDATE_ORDER_START_FIRST
        if is_start_first or _is_nonzero(update.max_surge):
            errors.reject(
                f"{name}.{'order' if is_start_first else 'max_surge'}",
                f"would start a new task while the old one still holds host port {taken[0]}",
                "use stop-first without a surge or publish the port in the routing mesh",
            )


def _is_nonzero(budget: Budget) -> bool:
    return bool(budget.count or budget.ratio)
