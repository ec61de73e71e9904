"""Computes the health summary: a pure function from a snapshot to problems and totals."""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from swarmpy.core.auth.pod_security import ENFORCE_LABEL, KEPT_LABEL, is_privileged_since_upgrade
from swarmpy.core.auth.rbac import EVERYTHING, READ, Authorizer
from swarmpy.core.auth.resources import RESOURCES, is_built_in, object_permission, resource_of
from swarmpy.core.cluster.dashboard import dashboard_route
from swarmpy.core.cluster.memory import largest_users
from swarmpy.core.findings.catalogue.kubernetes_routes import NO_GATEWAY_CONTROLLER
from swarmpy.core.findings.catalogue.status import reason_of
from swarmpy.core.model.clock_steps import CATCH_UP_MS
from swarmpy.core.model.events import node_name
from swarmpy.core.model.kubernetes.kubernetes_index import section_at
from swarmpy.core.model.kubernetes.kubernetes_object import is_gateway_route, object_of
from swarmpy.core.model.node import is_down, is_ready, reboot_phase
from swarmpy.core.model.service import desired_slots, is_job, phase
from swarmpy.core.model.task import is_live, occupies_slot
from swarmpy.core.network.paths.broken import broken_paths, unobserved_paths
from swarmpy.core.network.reserved_ports import CONTAINER_DNS
from swarmpy.core.notifications.receivers import failure_of
from swarmpy.core.notifications.tracker import Key, key_of
from swarmpy.core.status.backup import (
    repository_problems,
    restore_point_problems,
    state_backup_problems,
)
from swarmpy.core.status.cron_job import cron_job_status
from swarmpy.core.status.migrations import migration_problems
from swarmpy.core.status.node import copy_problems, node_problems
from swarmpy.core.status.problem import Problem
from swarmpy.core.status.service import STARTUP_GRACE_MS, ServiceStatus, slow_start_problems
from swarmpy.core.status.volume import volume_problems
from swarmpy.core.storage.anonymous import has_files, path_of
from swarmpy.core.storage.protection import (
    ANONYMOUS,
    BACKUP_REMEDY,
    add_unprotected,
    anonymous_name,
    is_protected,
    kind_of,
    no_backup_text,
    quorum_obstacle,
    unprotected,
)
from swarmpy.core.storage.standby.quota import is_unlimited
from swarmpy.manager.auth.rbac import namespace_of, permission_for
from swarmpy.manager.deploy.history.service_revisions import verdict_of
from swarmpy.manager.health.backup_notes import backup_notes
from swarmpy.manager.health.causes import is_planned, lost_nodes, mark_consequences
from swarmpy.manager.health.certificates import certificate_states, dns_problems, expiry_problems
from swarmpy.manager.health.container_notes import container_notes
from swarmpy.manager.health.error_origin import with_way_out
from swarmpy.manager.health.gateway import (
    gateway_problems,
    not_answering_problems,
    own_proxy_problems,
)
from swarmpy.manager.health.likely_causes import explain_failures
from swarmpy.manager.health.offline import unstored_secrets_note
from swarmpy.manager.health.slow_disks import problems_with_disk
from swarmpy.manager.health.snapshot import Snapshot
from swarmpy.manager.health.undone_release import undone_release
from swarmpy.manager.health.variable_notes import variable_notes
from swarmpy.manager.queries.route_status import certificate_problems, problems_of_route
from swarmpy.manager.queries.selectors import cluster_settings
from swarmpy.manager.queries.service_status import service_statuses
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.manager.storage.recovery.migrations import undone_migration
from swarmpy.manager.storage.users import all_workloads, services_mounting, workloads_mounting
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.monitoring_pb2 import (
    SEVERITY_CRITICAL,
    SEVERITY_OK,
    SEVERITY_WARNING,
    Health,
    HealthProblem,
    HealthTotals,
)
from swarmpy.pb.objects_pb2 import ClosedPort, Node, Service, Stack
from swarmpy.pb.stack_restore_pb2 import STACK_RESTORE_PHASE_DOWNLOADING
from swarmpy.store.view import View

ASK_ADMINISTRATOR: Final = "tell a cluster administrator"

GATEWAY_GRACE_MS = 45_000
"""How long a Gateway controller may take to write the status of a route."""


def health_of(
    snapshot: Snapshot,
    rights: Authorizer | None = None,
    services: Sequence[ServiceStatus] | None = None,
    announced: Collection[Key] = (),
) -> Health:
    """Return the health of the objects that `rights` may read; of all objects if it is None.

    A caller that already has the snapshot's `service_statuses` can pass them as `services`.
    What a planned reboot explains is left out, unless it has been `announced` before.
    """
    summary = _Summary(snapshot, rights)
    if services is None:
        services = service_statuses(snapshot.view, snapshot.now_ms)
    summary.add_lasting(services)
    return summary.health(keeps_planned=lambda one: key_of(one) in announced)


def health_with_notes(
    snapshot: Snapshot,
    rights: Authorizer | None,
    unconfirmed: Collection[str] = (),
    memory_bytes: Mapping[str, int] | None = None,
) -> Health:
    """Like `health_of`, with what causes no notification and no metric.

    That is the risks to data, and the problems that soon end or turn into others. `unconfirmed` are
    the nodes that have not connected to this leader. `memory_bytes` is what tasks use, by task id.
    """
    summary = _Summary(snapshot, rights)
    health = summary.for_status(unconfirmed)
    for problem in health.problems:
        if problem.reason == "MemoryPressure" and memory_bytes:
            problem.cause += largest_users(summary.memory_by_service(problem.id, memory_bytes))
    health.notes.extend((*summary.reboot_notes(), *summary.notes()))
    if rights is None or rights.allows(EVERYTHING):  # as NodeWhatIf requires
        health.lost_node_ids.extend(lost_nodes(snapshot, health.problems))
    return health


def status_problems(snapshot: Snapshot) -> Sequence[HealthProblem]:
    """Return the problems that `status` shows to an administrator."""
    return _Summary(snapshot, None).for_status(unconfirmed=()).problems


class _Summary:
    """Accumulates the problems and totals of the objects that the caller may read."""

    def __init__(self, snapshot: Snapshot, rights: Authorizer | None) -> None:
        self._snapshot = snapshot
        self._view = snapshot.view
        self._rights = rights
        self._may_list_nodes = self._allows([AccessQuestion(verb="list", resource="nodes")])
        steps_ms = filter(None, (row.clock_stepped_at_ms for row in self._view.clusters))
        self._has_clock_step = any(0 <= snapshot.now_ms - at < CATCH_UP_MS for at in steps_ms)
        self.problems: list[HealthProblem] = []
        self.totals = HealthTotals()

    def health(self, keeps_planned: Callable[[HealthProblem], bool]) -> Health:
        found = self.problems
        if found and any(map(reboot_phase, self._view.nodes)):
            found = [x for x in found if keeps_planned(x) or not is_planned(self._snapshot, x)]
        problems = sorted(
            found, key=lambda item: (-item.severity, item.kind, item.name, item.reason)
        )
        mark_consequences(self._snapshot, problems)
        totals, now_ms = self.totals, self._snapshot.now_ms
        totals.critical = sum(item.severity == SEVERITY_CRITICAL for item in problems)
        totals.warnings = len(problems) - totals.critical
        severity = problems[0].severity if problems else SEVERITY_OK
        return Health(severity=severity, problems=problems, totals=totals, at_ms=now_ms)

    def for_status(self, unconfirmed: Collection[str]) -> Health:
        services = service_statuses(self._view, self._snapshot.now_ms)
        self.add_lasting(services)
        self.add_passing(services, unconfirmed)
        return self.health(keeps_planned=lambda one: one.kind == "service")

    def add_lasting(self, services: Sequence[ServiceStatus]) -> None:
        self.add_nodes()
        self.add_paths()
        self.add_services(services)
        self.add_volumes(services)
        self.add_restore_points()
        self.add_repositories()
        self.add_stack_restores()
        self.add_receivers()
        self.add_privileged_namespaces()
        self.add_git_sources()
        self.add_waiting_workloads()
        self.add_traffic()
        self.add_dashboard()
        self.add_certificates()

    def add_passing(self, services: Sequence[ServiceStatus], unconfirmed: Collection[str]) -> None:
        for status in services:
            now_ms = self._snapshot.now_ms
            verdict = verdict_of(self._view, status.service)
            problems = list(migration_problems(status.replicas, verdict, now_ms))
            problems = problems or list(slow_start_problems(status, now_ms))
            if problems and self._may_read(resource_of(status.service), status.service):
                self._add_for_row(problems, "service", status.service)
        visible = [key for key in unconfirmed if self._may_list_nodes or self._uses_node(key)]
        if names := sorted(node_name(self._view.nodes.find(key), key) for key in visible):
            cause = f"not connected since the leader was elected: {', '.join(names)}"
            remedy = "wait half a minute, or run swarmpy status on those hosts"
            problem = Problem(SEVERITY_WARNING, "NodesUnconfirmed", cause, remedy)
            self._add([problem], "cluster", next(iter(self._view.clusters)).id, "swarm")

    def _add_nodes_in_use(self) -> None:
        """Add those problems of nodes that affect a caller who may not list them."""
        for node in self._view.nodes:
            if not any(node_problems(node)):
                continue
            shown, is_used = Node(), self._uses_node(node.id)
            if is_used:
                shown.CopyFrom(node)
            shown.description.hostname = name = node_name(node, node.id)
            del shown.status.closed_ports[:]
            shown.status.closed_ports.extend(
                closed
                for closed in (() if is_down(node) else node.status.closed_ports)
                if self._uses_port(closed) or (is_used and closed.listener == CONTAINER_DNS)
            )
            for fault in list(shown.status.faults):
                if fault.service_id and not self._may_read_service(fault.service_id):
                    shown.status.faults.remove(fault)
            problems = (one._replace(remedy=ASK_ADMINISTRATOR) for one in node_problems(shown))
            self._add(problems, "node", node.id, name)

    def _uses_node(self, node_id: str) -> bool:
        """Return whether a task that the caller may read is, or should be, running on a node."""
        tasks = filter(occupies_slot, filter(is_live, self._view.tasks.by("node_id", node_id)))
        return any(map(self._may_read_service, {task.service_id for task in tasks}))

    def memory_by_service(self, node_id: str, memory_bytes: Mapping[str, int]) -> Counter[str]:
        """Return the bytes that each service uses on a node, for those that the caller may read."""
        used: Counter[str] = Counter()
        for task in self._view.tasks.by("node_id", node_id):
            if task.id in memory_bytes and self._may_read_service(task.service_id):
                used[task.service_name] += memory_bytes[task.id]
        return used

    def _may_read_service(self, service_id: str) -> bool:
        row = self._view.services.find(service_id)
        return row is not None and self._may_read(resource_of(row), row)

    def _uses_port(self, closed: ClosedPort) -> bool:
        return any(
            (port.protocol, port.published) == (closed.protocol, closed.port)
            and self._may_read(resource_of(row), row)
            for row in self._view.services
            for port in (row.loopback_ports if closed.service_id == row.id else row.ports)
        )

    def add_nodes(self) -> None:
        if not self._may_list_nodes:
            self._add_nodes_in_use()
            return
        snapshot = self._snapshot
        self.totals.managers = len(snapshot.managers)
        self.totals.managers_reachable = len(snapshot.reachable)
        for cluster in self._view.clusters:
            self._add(_quorum_problems(snapshot), "cluster", cluster.id, "swarm")
            self._add(copy_problems(self._view.nodes), "cluster", cluster.id, "swarm")
            for fault in cluster.faults:
                problem = Problem(SEVERITY_WARNING, fault.reason, fault.cause, fault.remedy)
                self._add([problem], "cluster", cluster.id, "swarm")
        for node in self._view.nodes:
            self.totals.nodes += 1
            self.totals.nodes_ready += is_ready(node)
            problems = problems_with_disk(node, snapshot.slow_disks.get(node.id))
            self._add(problems, "node", node.id, node_name(node, node.id))

    def add_paths(self) -> None:
        nodes = self._view.nodes.by_id()
        for node_id, affected_ids, problem in broken_paths(nodes, self._snapshot.now_ms):
            name = node_name(nodes[node_id], node_id)
            if self._may_list_nodes:
                self._add([problem], "node", node_id, name)
            elif any(map(self._uses_node, affected_ids)):
                self._add([problem._replace(remedy=ASK_ADMINISTRATOR)], "node", node_id, name)

    def add_services(self, statuses: Iterable[ServiceStatus]) -> None:
        totals = self.totals
        for status in statuses:
            service, replicas = status.service, status.replicas
            if not self._may_read(resource_of(service), service):
                continue
            gateway = gateway_problems(status, self._snapshot.now_ms)
            gateway = [with_way_out(self._view, service, one) for one in gateway]
            gateway = not_answering_problems(status, self._view) or gateway  # timeouts are 5xx too
            gateway += own_proxy_problems(status, self._view)
            undone = (*undone_migration(self._view, service), *undone_release(self._view, service))
            problems = (*status.problems, *gateway, *undone)
            explained = explain_failures(self._view, replicas, problems, self._snapshot.now_ms)
            self._add_for_row(explained, "service", service)
            totals.tasks_pending += len(replicas.pending)
            if not is_job(service):
                totals.services += 1
                totals.services_healthy += status.is_healthy and not gateway
                totals.replicas_desired += replicas.desired
                totals.replicas_ready += min(replicas.ready, replicas.desired)
        for cron_job in self._view.cron_jobs:
            if self._may_read("cronjobs", cron_job):
                runs = self._view.services.by("cron_job_id", cron_job.id)
                problems = cron_job_status(cron_job, runs, self._snapshot.now_ms).problems
                if {run.id for run in runs} & {item.id for item in self.problems}:  # the cause
                    problems = tuple(one for one in problems if one.reason != "CronJobBlocked")
                self._add_for_row(problems, "cron job", cron_job)

    def add_volumes(self, statuses: Iterable[ServiceStatus]) -> None:
        view, nodes = self._view, self._view.nodes.by_id()
        wanted = {item.service.id for item in statuses if item.needs_tasks}
        for volume in view.volumes:
            users = [
                row.spec.name
                for row in services_mounting(view, volume)
                if row.id in wanted
                and (row.id != volume.service_id or volume.slot in desired_slots(row))
            ]
            exists = not volume.anonymous.stranded or bool(workloads_mounting(view, volume))
            now_ms = self._snapshot.now_ms
            problems = list(
                volume_problems(volume, sorted(users), nodes, now_ms, has_workload=exists)
            )
            if problems and self._may_read("persistentvolumeclaims", volume):
                self._add_for_row(problems, "volume", volume)

    def reboot_notes(self) -> Iterator[HealthProblem]:
        for node in filter(reboot_phase, self._view.nodes):
            if self._may_list_nodes or self._uses_node(node.id):
                name = node_name(node, node.id)
                yield HealthProblem(
                    reason="Rebooting", kind="node", id=node.id, name=name,
                    cause=f"the planned reboot of {name} is in progress",
                    remedy="if swarmpy machine reboot is no longer running, run it again",
                )  # fmt: skip

    def notes(self) -> Iterator[HealthProblem]:
        view, nodes = self._view, self._view.nodes.by_id()
        visible = (row for row in all_workloads(view) if self._may_read_workload(row))
        saved = {row.id for row in view.stacks if row.HasField("backup")}
        names = unprotected(visible, volume_finder(view), lambda row: row.stack_id in saved)
        for row in view.volumes:
            if is_unlimited(row) and self._may_read("persistentvolumeclaims", row):
                yield HealthProblem(
                    reason="PoolUnlimited", kind="volume", id=row.id, name=row.spec.name,
                    namespace=namespace_of(view, row),
                    cause=f"no quota or pool_size limits volume {row.spec.name}, because its pool "
                    "is on a host's own btrfs file system",
                    remedy="watch the free space of its hosts",
                )  # fmt: skip
            is_anonymous = kind_of(row) == ANONYMOUS and not row.anonymous.superseded
            sources = [nodes[key] for key in row.node_ids if row.standby.node_id and key in nodes]
            obstacle = quorum_obstacle(sources, nodes.values()) if sources else None
            if not ((is_anonymous or obstacle) and self._may_read("persistentvolumeclaims", row)):
                continue
            if is_anonymous and has_files(row) and not is_protected(row):
                name = anonymous_name(row.anonymous.workload, path_of(row.anonymous.target))
                add_unprotected(names, name, row)
            if obstacle:
                name, namespace = row.spec.name, namespace_of(view, row)
                yield HealthProblem(
                    reason="StandbyNeedsQuorum", kind="volume", id=row.id, name=name,
                    namespace=namespace, cause=f"volume {name}: {obstacle[0]}", remedy=obstacle[1],
                )  # fmt: skip
        yield from container_notes(view, filter(self._may_read_workload, view.services))
        yield from variable_notes(view, self._allows)
        scheduled = view.volumes.by("has_backup", "yes")
        yield from backup_notes(x for x in scheduled if self._may_read("persistentvolumeclaims", x))
        if self._may_list_nodes:
            yield from unstored_secrets_note(view, self._may_read_workload)
        if self._may_list_nodes and (cause := unobserved_paths(nodes)):
            remedy = "check them with swarmpy net doctor"
            yield HealthProblem(
                reason="PathsUnobserved", kind="cluster", name="swarm", cause=cause, remedy=remedy
            )
        if names:
            cause = no_backup_text(names, self._snapshot.now_ms)
            yield HealthProblem(
                reason="NoBackup", kind="cluster", name="swarm", cause=cause, remedy=BACKUP_REMEDY
            )

    def add_restore_points(self) -> None:
        for stack in (row for row in self._view.stacks if row.backup_status.error):
            from swarmpy.manager.storage.restore_points.members import stack_data  # noqa: PLC0415

            read = AccessQuestion(
                verb="list", resource="persistentvolumeclaims", namespace=stack.name
            )
            if self._allows([read]):
                members = stack_data(self._view, stack).members.values()
                problems = restore_point_problems(stack, members)
                self._add(problems, "stack", stack.id, stack.name, stack.name)

    def add_repositories(self) -> None:
        for row in self._view.repositories if self._allows([EVERYTHING]) else ():
            problems = [
                *repository_problems(row),
                *state_backup_problems(row, self._snapshot.now_ms),
            ]
            self._add(problems, "repository", row.id, row.name)

    def add_receivers(self) -> None:
        for row in self._view.receivers if self._allows([EVERYTHING]) else ():
            if error := failure_of(row):
                remedy = (
                    f"repair it, or replace its URL with swarmpy notify add {row.name}; "
                    f"then: swarmpy notify test {row.name}"
                )
                problem = Problem(SEVERITY_WARNING, "ReceiverFailing", error, remedy)
                self._add([problem], "receiver", row.id, row.name)

    def add_privileged_namespaces(self) -> None:
        for stack in self._view.stacks:
            if is_privileged_since_upgrade(stack.labels) and self._allows([EVERYTHING]):
                cause = (
                    "an account ran a workload in it that baseline refuses, so the upgrade has "
                    "left it without pod security: its accounts can become root on every node"
                )
                label = f"swarmpy kubectl label namespace {stack.name}"
                remedy = (
                    f"{label} --overwrite {ENFORCE_LABEL}=baseline; "
                    f"or, if you trust them: {label} {KEPT_LABEL}-"
                )
                problem = Problem(SEVERITY_WARNING, "NamespacePrivileged", cause, remedy)
                self._add([problem], "stack", stack.id, stack.name, stack.name)

    def add_stack_restores(self) -> None:
        for stack, cause, remedy in _blocked_restores(self._view):
            question = AccessQuestion(verb="list", resource="deployments", namespace=stack.name)
            if self._allows([question]):
                problem = Problem(SEVERITY_CRITICAL, "StackRestoreBlocked", cause, remedy)
                self._add([problem], "stack", stack.id, stack.name, stack.name)

    def add_git_sources(self) -> None:
        """A failed commit is named in the problems of its services, if they have any."""
        for stored in self._view.git_sources:
            if not self._allows(
                [AccessQuestion(verb="list", resource="deployments", namespace=stored.name)]
            ):
                continue
            from swarmpy.manager.git.status import add_problems  # noqa: PLC0415  rarely needed

            add_problems(self._view, stored, self._snapshot.now_ms, self.problems)

    def add_waiting_workloads(self) -> None:
        """Add the workloads, Services and Ingresses that wait, and so may have no native row."""
        for row in self._view.kubernetes_objects:
            if (
                row.waiting
                and not row.tombstone
                and is_built_in(row.group, row.resource)
                and (
                    RESOURCES[row.resource].is_workload
                    or row.kind == "Service"
                    or (row.kind == "Ingress" and not row.derived)
                )
                and self._snapshot.now_ms - row.updated_at_ms >= STARTUP_GRACE_MS
                and self._allows(object_permission(verb, row) for verb in READ)
            ):
                remedy = f"swarmpy describe {row.resource} {row.name} -n {row.namespace}"
                problem = Problem(SEVERITY_WARNING, "WorkloadWaiting", row.waiting, remedy)
                self._add([problem], row.kind, row.id, f"{row.namespace}_{row.name}", row.namespace)

    def add_traffic(self) -> None:
        for balancer in self._view.load_balancers:
            if (error := balancer.allocation_error) and self._may_read("services", balancer):
                remedy = "free the port or address, or change the load balancer"
                problem = Problem(SEVERITY_WARNING, "AllocationFailed", error, remedy)
                self._add_for_row([problem], "load balancer", balancer)
        for route in filter(lambda route: self._may_read("ingresses", route), self._view.routes):
            if messages := problems_of_route(self._view, route, self._snapshot.now_ms / 1000):
                remedy = f"swarmpy ingress inspect {route.spec.name}"
                problem = Problem(SEVERITY_WARNING, "RouteProblem", "; ".join(messages), remedy)
                self._add_for_row([problem], "route", route)
        for row in self._view.kubernetes_objects:
            if (
                is_gateway_route(row.group, row.kind)
                and self._snapshot.now_ms - row.created_at_ms >= GATEWAY_GRACE_MS
                and not section_at(object_of(row), ("status",)).get("parents")
                and self._allows(object_permission(verb, row) for verb in READ)
            ):
                found = NO_GATEWAY_CONTROLLER(name := f"{row.namespace}_{row.name}", kind=row.kind)
                problem = Problem(SEVERITY_WARNING, "RouteProblem", found.message, found.remedy)
                self._add([problem], row.kind, row.id, name, row.namespace)

    def add_dashboard(self) -> None:
        """Report a certificate problem of the dashboard's host to users who may list nodes."""
        route = dashboard_route(cluster_settings(self._view).dashboard)
        if route is None or not self._may_list_nodes:
            return
        now_s, secret = self._snapshot.now_ms / 1000, route.spec.tls.secret
        if cause := "; ".join(certificate_problems(self._view, route.spec, now_s)):
            remedy = (
                f"store a certificate for this host in the secret {secret}"
                if secret
                else "check the host's DNS records and port 443, and the leader's log"
            )
            problem = Problem(SEVERITY_WARNING, "RouteProblem", cause, remedy)
            self._add([problem], "dashboard", route.id, route.spec.matches[0].hosts[0])

    def add_certificates(self) -> None:
        """A certificate is visible with a route that uses it, and the CA with the nodes."""
        for state in certificate_states(self._view):
            routes = [route for route in state.routes if self._may_read("ingresses", route)]
            if routes or (not state.routes and self._may_list_nodes):
                namespace = namespace_of(self._view, routes[0]) if routes else ""
                problems = expiry_problems(state, self._snapshot.now_ms)
                self._add(problems, "certificate", state.id, state.name, namespace)
        for cluster in self._view.clusters if self._may_list_nodes else ():
            self._add(dns_problems(cluster), "certificate", cluster.id, "acme-dns")

    def _may_read_workload(self, workload: Service) -> bool:
        cron_job = self._view.cron_jobs.find(workload.id)
        return self._may_read(
            "cronjobs" if cron_job else resource_of(workload), cron_job or workload
        )

    def _may_read(self, resource: str, row: Any) -> bool:
        return self._allows(permission_for(self._view, verb, resource, row) for verb in READ)

    def _allows(self, alternatives: Iterable[AccessQuestion]) -> bool:
        return self._rights is None or any(map(self._rights.allows, alternatives))

    def _add_for_row(self, problems: Iterable[Problem], kind: str, row: Any) -> None:
        self._add(problems, kind, row.id, row.spec.name, namespace_of(self._view, row))

    def _add(
        self, problems: Iterable[Problem], kind: str, row_id: str, name: str, namespace: str = ""
    ) -> None:
        self.problems += (
            HealthProblem(kind=kind, id=row_id, name=name, namespace=namespace, **item._asdict())
            for item in problems
            if not (self._has_clock_step and reason_of(item.reason).is_lateness)
        )


def _quorum_problems(snapshot: Snapshot) -> Iterator[Problem]:
    missing = snapshot.managers - snapshot.reachable
    if not missing:
        return
    names = sorted(node_name(snapshot.view.nodes.find(node_id), node_id) for node_id in missing)
    needed = len(snapshot.managers) // 2 + 1
    cause = (
        f"{len(snapshot.reachable)} of {len(snapshot.managers)} managers are reachable and "
        f"{needed} are needed; unreachable: {', '.join(names)}"
    )
    remedy = (
        "start or unlock these managers, or open their cluster port (by default 2377/tcp); if one "
        "is permanently lost, follow the steps of: swarmpy node what-if NODE"
    )
    if len(snapshot.reachable) <= needed:
        yield Problem(SEVERITY_CRITICAL, "QuorumAtRisk", cause, remedy)
    else:
        yield Problem(SEVERITY_WARNING, "ManagerUnreachable", cause, remedy)


def _blocked_restores(view: View) -> Iterator[tuple[Stack, str, str]]:
    """Yield each stack that a restore leaves stopped, with the cause and the remedy."""
    for stack in view.stacks.by("has_restore", "yes"):
        restore = stack.restore
        if restore.error and restore.phase != STACK_RESTORE_PHASE_DOWNLOADING:
            cause = f"it is stopped for a restore, which is being retried: {restore.error}"
            yield stack, cause, restore.remedy or "swarmpy node ls"
    for stack in view.stacks.by("has_dropped_restore", "yes"):
        last = stack.last_restore
        rows = (view.services.find(key) or view.cron_jobs.find(key) for key in last.stopped_ids)
        if any(row is not None and phase(row).is_stopped for row in rows):
            yield stack, f"it is stopped for a restore: {last.error}", last.remedy
