"""Finds the effects of a stack's deployment that its caller may not intend."""

from collections.abc import Iterator, Sequence
from copy import deepcopy

from swarmpy.core.findings.catalogue import rollout, traffic
from swarmpy.core.findings.catalogue.origin import CONCURRENT_DEPLOYMENT
from swarmpy.core.model.file_versions import newest_of
from swarmpy.core.model.references import networks_of
from swarmpy.core.model.service import rules_of
from swarmpy.core.network.address_checks import hides_ipv6_clients
from swarmpy.core.release.rollback.restrictions import with_restrictions
from swarmpy.core.routes.host_redirect import services_of
from swarmpy.core.routes.hosts.host_claims import (
    ANY_HOST,
    common_hosts,
    covering_patterns,
    patterns_of,
)
from swarmpy.core.routes.reports.status import match_keys, shadowed_matches
from swarmpy.core.stack.exposure import exposed_routes
from swarmpy.core.stack.files import check_empty_secret
from swarmpy.core.stack.origin import describe_deployer
from swarmpy.core.stack.plan import StackPlan
from swarmpy.core.stack.reruns import is_running_migration
from swarmpy.errors import InUse, StateConflict
from swarmpy.manager.api.lookup import caller_may
from swarmpy.manager.auth.namespaces import Namespaces
from swarmpy.manager.deploy.history.stored import releases_of
from swarmpy.manager.queries.route_status import rivals_of
from swarmpy.manager.queries.selectors import cluster_settings
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import DeployStackRequest
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.http_pb2 import RouteSpec
from swarmpy.pb.objects_pb2 import Route, StackRevision
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.pb.types_pb2 import FAILURE_ACTION_CONTINUE
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def check_secrets(view: View, request: DeployStackRequest, stack_id: str) -> Iterator[Finding]:
    """Yield the warnings of `check_empty_secret`, and raise as it does. A rollback is exempt."""
    kept = {item.name for item in request.keep_content if item.kind == "secret"}
    for spec in () if request.revision else request.spec.secrets:
        if spec.name not in kept:
            versions = view.secrets.by("family", spec.name)
            stored = newest_of(row for row in versions if row.stack_id == stack_id)
            yield from check_empty_secret(spec, stored, refuse=request.refuse_emptied_secrets)


def shared_hosts(tx: Transaction, spec: StackSpec, stack_id: str, now_ms: int) -> Iterator[Finding]:
    """Yield a warning for each other stack that has a route for one of the spec's hosts."""
    view = tx.view
    own = {pattern for route in spec.routes for pattern, _ in patterns_of(route)}
    hosts_by_stack: dict[str, set[str]] = {}
    for other in view.routes if own else ():
        if other.stack_id == stack_id or own.isdisjoint(one for one, _ in patterns_of(other.spec)):
            continue
        shared = view.cluster.spec.shared_hosts
        if hosts := {one for new in spec.routes for one in common_hosts(new, other.spec, shared)}:
            hosts_by_stack.setdefault(_owner(view, other), set()).update(hosts)
    won, lost = _shadowing(tx, stack_id, now_ms) if hosts_by_stack else ({}, {})
    for owner, hosts in sorted(hosts_by_stack.items()):
        names = ", ".join("any host" if host == ANY_HOST else host for host in sorted(hosts))
        urls = ", ".join(lost.get(owner) or won.get(owner, []))
        effect = "a request that both match goes to only one of them"
        effect = f"this stack gets the requests for {urls}" if urls else effect
        kind = traffic.ROUTE_GETS_NO_REQUESTS if owner in lost else traffic.HOST_SHARED
        yield kind(*sorted(hosts), owner=owner, urls=urls, hosts_text=names, effect_text=effect)


def _shadowing(tx: Transaction, stack_id: str, now_ms: int) -> tuple[dict[str, list[str]], ...]:
    """Return the URLs that this stack takes from each other stack, and those that it loses."""
    view, own = tx.view, deepcopy(declared_routes(tx, stack_id))
    for row in own:
        row.created_at_ms = row.created_at_ms or now_ms
    rivals = [one for row in own for one in rivals_of(view, row) if one.stack_id != stack_id]
    won: dict[str, list[str]] = {}
    lost: dict[str, list[str]] = {}
    for loser, winner, where in shadowed_matches([*own, *rivals]):
        if winner.stack_id == stack_id != loser.stack_id:
            won.setdefault(_owner(view, loser), []).append(where)
        elif loser.stack_id == stack_id != winner.stack_id:
            lost.setdefault(_owner(view, winner), []).append(where)
    return won, lost


def released_hosts(tx: Transaction, stack_id: str) -> Iterator[Finding]:
    """Name the requests that go to another stack because a deployment drops their route."""
    view = tx.view
    changed = (*tx.routes.removed(), *(old for old, _ in tx.routes.written() if old))
    rivals = [one for row in changed for one in rivals_of(view, row)]
    for loser, winner, where in shadowed_matches(rivals):
        if winner.stack_id == stack_id != loser.stack_id:
            kept = {key for row in declared_routes(tx, stack_id) for key in match_keys(row)}
            if kept.isdisjoint(match_keys(winner) & match_keys(loser)):
                yield traffic.HOST_RELEASED(where, owner=_owner(view, loser))


def lost_hosts(tx: Transaction, spec: StackSpec, stack_id: str) -> Iterator[Finding]:
    """Yield a risk for each route that the stack no longer serves at any of its working hosts."""
    view = tx.view
    changed = (*tx.routes.removed(), *(old for old, _ in tx.routes.written() if old))
    routes = [row for row in changed if row.stack_id == stack_id and not row.retiring]
    if not routes:
        return
    declared = declared_routes(tx, stack_id)
    kept = {pattern for row in declared for pattern, _ in patterns_of(row.spec)}
    narrowed = {wider for pattern in kept for wider in covering_patterns(pattern)}
    services = {one.name for one in spec.services}
    for row in routes:
        backends = services_of(row.spec)
        if backends and backends.isdisjoint(services) and all(x.id != row.id for x in declared):
            continue  # it is removed with its service
        if any(other.stack_id != stack_id for other in rivals_of(view, row)):
            continue  # another stack has its requests, or gets them now
        hosts = {host for host, _ in patterns_of(row.spec) if _is_working(view, row, host)}
        covering = {wider for host in hosts for wider in covering_patterns(host)}
        if hosts and hosts.isdisjoint(narrowed) and covering.isdisjoint(kept):
            yield traffic.LAST_HOST_REMOVED(row.spec.name, hosts=", ".join(sorted(hosts)))


def lost_protection(tx: Transaction, previous: StackSpec, stack_id: str) -> Iterator[Finding]:
    """Yield `exposed_routes` for a deployment. `previous` is the newest revision's spec."""
    before: list[RouteSpec] = []
    for row in tx.view.routes.by("stack_id", stack_id):
        if row.retiring:
            continue
        if row.spec in previous.routes:
            before.append(row.spec)
        else:  # after an automatic rollback, it keeps the restrictions of the failed release
            before += with_restrictions(row)
    return exposed_routes(before, [row.spec for row in declared_routes(tx, stack_id)])


def _is_working(view: View, route: Route, host: str) -> bool:
    """Return whether visitors can use a host. A mistyped one never gets its ACME certificate."""
    if host in {ANY_HOST, "localhost", "127.0.0.1"} or host.endswith(".localhost"):
        return False
    if not (route.spec.tls.acme and route.spec.tls.redirect):
        return True
    rows = (row for name in covering_patterns(host) for row in view.certificates.by("host", name))
    return any(row.acme and row.chain_pem for row in rows)


def missing_trusted_proxy(view: View, spec: StackSpec) -> Iterator[Finding]:
    """Name the routes that accept headers from a trusted proxy, if the swarm has none."""
    routes = [route.name for route in spec.routes if route.trusted_headers]
    if routes and not cluster_settings(view).trusted_proxies:
        yield traffic.NO_TRUSTED_PROXY(*routes)


def concurrent_deployment(
    request: DeployStackRequest, revisions: Sequence[StackRevision], planned: StackPlan
) -> Iterator[Finding]:
    """Name the revision that was added since the command's first plan."""
    if not (request.HasField("base_revision") and revisions):
        return
    newest = revisions[-1]
    is_changed = any(one.action != "unchanged" for one in planned.changes)
    if is_changed and newest.number != request.base_revision:
        user = describe_deployer(newest)
        yield CONCURRENT_DEPLOYMENT(request.spec.name, revision=newest.number, user=user)


def declared_routes(tx: Transaction, stack_id: str) -> list[Route]:
    """Return a stack's routes after the transaction, except the retiring ones."""
    created = (row for old, row in tx.routes.written() if old is None)
    stored = (tx.routes.find(row.id) for row in tx.view.routes.by("stack_id", stack_id))
    return [row for row in (*stored, *created) if row and not row.retiring]


def _owner(view: View, route: Route) -> str:
    namespace = Namespaces(view).of_object(route)
    question = AccessQuestion(verb="list", resource="ingresses", namespace=namespace)
    owner = f"stack {namespace}" if route.stack_id else f"route {route.spec.name}"
    return owner if caller_may(view, question) else "another stack"


def check_migrations(
    view: View, request: DeployStackRequest, stack_id: str, planned: StackPlan, now_ms: int
) -> Iterator[Finding]:
    """Check a deployment against the stack's running migrations. A plan only warns.

    Raises:
        InUse: it has to wait for one.
        StateConflict: a deployment that was requested later has been applied while it waited.
    """
    for newer in releases_of(view, stack_id) if request.waiting_since_ms else ():
        if request.waiting_since_ms < (newer.requested_at_ms or newer.created_at_ms):
            raise StateConflict(
                f"nothing was deployed: the newer revision {newer.number} superseded this "
                "deployment while it waited for a migration",
                remedy=f"swarmpy stack history {request.spec.name}",
            )
    if request.take_over or all(change.action == "unchanged" for change in planned.changes):
        return
    for row in view.services.by("stack_id", stack_id):
        if is_running_migration(row, view.tasks.by("service_id", row.id)):
            name = row.spec.name
            cause = f"the migration {name} of an earlier deployment is still running"
            if not request.dry_run:
                remedy = f"see swarmpy service logs -f {name}; if it hangs, use --take-over"
                since = str(request.waiting_since_ms or now_ms)
                raise InUse(
                    cause, remedy=remedy, fields={"migration": name, "waiting_since_ms": since}
                )
            yield rollout.WAITS_FOR_MIGRATION(name)


def hidden_ipv6_clients(view: View, planned: StackPlan) -> Iterator[Finding]:
    """Name the services that will not see IPv6 clients' addresses, the first time this is so."""
    specs = [row.spec for row in planned.create_services]
    specs += (
        new
        for key, new in planned.update_services
        if not hides_ipv6_clients(view.services.get(key).spec)
    )
    names = [one.name for one in specs if hides_ipv6_clients(one)]
    if names and any(":" in node.status.address for node in view.nodes):
        yield traffic.IPV6_CLIENTS_HIDDEN(*names)


def broken_calls(view: View, planned: StackPlan) -> Iterator[Finding]:
    """Name the changes that old tasks of other services cannot follow."""
    moved = [
        spec.name
        for key, spec in planned.update_services
        if (old := networks_of([view.services.get(key).spec]))
        and old.isdisjoint(networks_of([spec]))
    ]
    if len(moved) > 1:
        yield traffic.NETWORK_CHANGED(*moved)


def immediate_removals(request: DeployStackRequest, planned: StackPlan) -> Iterator[Finding]:
    """Name the workloads that a deployment removes although it can still fail."""
    removed = (one for one in planned.changes if one.action == "removed" and not one.deferred)
    kinds = {"service"} if request.rollback_on_failure else {"service", "cron job"}
    names = [one.name for one in removed if one.kind in kinds]
    if names and (planned.create_services or planned.update_services):
        yield rollout.REMOVED_AT_ONCE(*names)


def failure_actions(spec: StackSpec, planned: StackPlan) -> Iterator[Finding]:
    """Name the failure actions that turn off a safeguard, if a deployment changes a service."""
    if len(spec.services) == 1 or not (planned.create_services or planned.update_services):
        return
    for one in spec.services:
        if rules_of(one).is_kubernetes:
            continue
        if one.name in spec.pausing:
            yield rollout.PAUSE_DISABLES_STACK_ROLLBACK(one.name, action="pause")
        elif one.update.failure_action == FAILURE_ACTION_CONTINUE:
            yield rollout.PAUSE_DISABLES_STACK_ROLLBACK(one.name, action="continue")


def encrypted_values(request: DeployStackRequest) -> Iterator[Finding]:
    """Warn of ciphertext from a client that does not decrypt it, such as a plain gRPC one."""
    if request.refuse_emptied_secrets:
        return
    values = [(one.name, one.data) for one in request.spec.secrets]
    values += (
        (service.name, value.encode())
        for service in request.spec.services
        for container in service.task.containers
        for value in container.environment.values()
    )
    for name in sorted({name for name, data in values if b"ENC[AES256_GCM," in data}):
        yield rollout.VALUE_STILL_ENCRYPTED(name)
