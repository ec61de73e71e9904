"""Writes what a deployment drops as retiring, instead of removing it.

manager/controllers/retirement.py removes it when the deployment has succeeded.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from swarmpy.core.allocator.ports import dropped_ports
from swarmpy.core.findings.catalogue import rollout
from swarmpy.core.findings.catalogue.traffic import CALLERS_LOSE_NAME
from swarmpy.core.model.actions import DeleteRow
from swarmpy.core.model.events import port_name
from swarmpy.core.model.file_versions import family_of
from swarmpy.core.model.references import files_of, networks_of
from swarmpy.core.model.service import desired_replicas, is_job, runs_to_completion
from swarmpy.core.model.task import is_live, may_have_started
from swarmpy.core.network.endpoints import is_cluster_wide
from swarmpy.core.stack.plan import StackPlan
from swarmpy.core.stack.retirement import claims_of, needed_claim, renamed_to
from swarmpy.core.stack.route_succession import match_set, previous_backends, remainder
from swarmpy.core.storage.model import written_keys
from swarmpy.core.storage.writers import shared_source, written_by
from swarmpy.manager.controllers.retirement import handovers
from swarmpy.manager.deploy.history.route_versions import recorded_routes
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import Retirement, Route, Service
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.pb.types_pb2 import PortConfig
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.ids import IdSource
from swarmpy.store.transaction import Transaction


class Deferral:
    """Splits a plan: write `immediate` to the transaction, and then call `write`."""

    def __init__(
        self,
        tx: Transaction,
        spec: StackSpec,
        stack_id: str,
        planned: StackPlan,
        *,
        is_wanted: bool,
    ) -> None:
        self._tx, self._view, self._spec, self._stack_id = tx, tx.view, spec, stack_id
        self._planned, self._find = planned, volume_finder(tx.view)
        self._is_active = is_wanted
        dropped = map(tx.view.services.get, planned.remove_services if self._is_active else ())
        self._retiring = {row.id: row for row in dropped if self._should_stay(row)}
        self._taken = match_set(spec.routes if self._is_active else ())
        self.immediate = replace(
            planned,
            remove_services=tuple(x for x in planned.remove_services if x not in self._retiring),
            delete=tuple(one for one in planned.delete if not self._is_needed(one)),
        )

    def _should_stay(self, service: Service) -> bool:
        """A job serves nothing. Of two services that exclude each other, only one can stay."""
        if service.retirement.replaced:
            # It cannot start, but it stays the previous version of a successor that may fail again.
            has_successors = set(service.retirement.successors).isdisjoint(
                self._planned.remove_services
            )
            return has_successors and service.retirement.HasField("data_changes")
        if service.HasField("retirement"):
            return True
        tasks = self._view.tasks.by("service_id", service.id)
        has_run = any(map(may_have_started, tasks))
        return (
            has_run
            and not (is_job(service) or runs_to_completion(service))
            and not any(
                one.contested(task)
                for one in handovers(self._view, self._stack_id)
                if self._should_stay(one.service)
                or one.service.id not in self._planned.remove_services
                for task in tasks
            )
        )

    def _is_needed(self, deletion: DeleteRow) -> bool:
        if not self._is_active:
            return False
        row = self._view.table(deletion.table).get(deletion.row_id)
        specs = [x for one in self._retiring.values() for x in (one.spec, one.previous_spec)]
        match deletion.table:
            case "routes":
                return remainder(row.spec, self._taken) is not None
            case "networks":
                return not networks_of(specs).isdisjoint((row.id, row.spec.name))
            case "configs" | "secrets":
                return not files_of(specs).isdisjoint((row.id, family_of(row)))
            case _:
                return False

    def write(self, ids: IdSource) -> None:
        """Mark what is retiring, and unmark what the spec has again."""
        named = (self._view.services.by("name", one.name) for one in self._spec.services)
        stored = [row for rows in named for row in rows]
        for old in stored:
            ports = self._retiring_ports(old) if self._is_active else []
            if old.HasField("retirement") or ports != list(old.retiring_ports):
                with self._tx.services.edit(old.id) as service:
                    service.ClearField("retirement")
                    # A port that the spec has again stays open until the allocator has run.
                    dropped = dropped_ports(old.retiring_ports, service.spec.endpoint.ports)
                    others = (*old.ports, *dropped)
                    service.ports.extend(x for x in old.retiring_ports if x not in others)
                    del service.retiring_ports[:]
                    service.retiring_ports.extend(ports)
        found = (self._tx.services.find(x.id) for x in (*stored, *self._planned.create_services))
        declared = list(filter(None, found))
        for old in self._retiring.values():
            self._retire(old, declared)
        self._write_routes(ids)
        self._announce(stored)
        self._warn_of_unserved_ports(declared)

    def _warn_of_unserved_ports(self, declared: Sequence[Service]) -> None:
        """Warn if a port or route moves away from a service that this deployment scales to 0."""
        for old in (row for row in declared if row.retiring_ports and desired_replicas(row) == 0):
            had_tasks = desired_replicas(self._view.services.get(old.id)) != 0
            if had_tasks and self._hands_over_traffic(old, declared):
                warn(rollout.HANDOVER_WITHOUT_FALLBACK(old.spec.name))

    def _hands_over_traffic(self, old: Service, declared: Sequence[Service]) -> bool:
        """Return whether another service gets one of its published ports or routes."""
        numbers = {(port.protocol, port.published) for port in old.retiring_ports if port.published}
        ports = (port for new in declared if new.id != old.id for port in new.spec.endpoint.ports)
        backends = (one for _, row in self._tx.routes.written() for one in row.previous_backends)
        return any((port.protocol, port.published) in numbers for port in ports) or any(
            one.service == old.spec.name for one in backends
        )

    def _announce(self, stored: Iterable[Service]) -> None:
        """Mark the deferred changes, and warn of what an earlier deployment has left."""
        view, kept = self._view, set(self._planned.delete) - set(self.immediate.delete)
        rows = [("service", row) for row in self._retiring.values()]
        rows += (
            (one.table.removesuffix("s"), view.table(one.table).get(one.row_id))
            for one in self._planned.delete
            if one in kept
        )
        names = {(kind, row.spec.name) for kind, row in rows}
        for change in self._planned.changes:
            change.deferred = (change.kind, change.name) in names
        left = [
            f"{kind} {row.spec.name}"
            for kind, row in rows
            if (kind == "service" and row.HasField("retirement")) or getattr(row, "retiring", False)
        ]
        for old in (row for row in stored if row.retiring_ports):
            new = self._tx.services.find(old.id) or old
            numbers = {port.published for port in (*new.spec.endpoint.ports, PortConfig())}
            left += (
                f"port {port_name(port.protocol, port.published)} of {old.spec.name}"
                for port in old.retiring_ports
                if port in new.retiring_ports and port.published not in numbers
            )
        if left:
            warn(rollout.REMOVAL_PENDING(self._spec.name, items=", ".join(left)))

    def _retiring_ports(self, old: Service) -> list[PortConfig]:
        """A port closes at once if the file publishes its number in another mode or elsewhere.

        It also does if its service moves to the host's network, where it binds the port itself.
        """
        new = self._tx.services.find(old.id) or old
        held = filter(is_cluster_wide, (*old.ports, *old.retiring_ports))
        if new.spec.endpoint == old.spec.endpoint and not old.retiring_ports:
            return []
        endpoints = [one.endpoint for one in self._spec.services]
        wanted = [port for one in endpoints for port in (*one.ports, *one.loopback_ports)]
        kept: list[PortConfig] = []
        for port in dropped_ports(held, new.spec.endpoint.ports):
            if port.published and self._is_on_host_network(new):
                continue
            is_in_the_way = port.published and any(
                (one.protocol, one.published) == (port.protocol, port.published)
                and (one.mode, one.address) != (port.mode, port.address)
                for one in wanted
            )
            if not (is_in_the_way or port in kept):
                kept.append(port)
        return kept

    def _is_on_host_network(self, service: Service) -> bool:
        names = networks_of([service.spec])
        stored = (row.spec for name in names for row in self._view.networks.by("name", name))
        networks = (*self._spec.networks, *stored)
        return any(network.name in names and network.driver == "host" for network in networks)

    def _retire(self, old: Service, declared: Sequence[Service]) -> None:
        state = Retirement()
        state.CopyFrom(old.retirement if old.HasField("retirement") else self._new_state(old))
        state.successors.clear()
        deleted = (one.row_id for one in self._planned.delete if one.table == "networks")
        state.network_ids[:] = deleted
        for new in (row for row in declared if row.id not in state.sharer_ids):
            if claim := needed_claim(state, new.spec.task, new.spec.endpoint.ports, self._find):
                state.successors[new.id] = new.spec_version
                if not state.stopped:
                    warn(self._handover_warning(old, state, new, claim))
        with self._tx.services.edit(old.id) as service:
            service.retirement.SetInParent()
            service.retirement.CopyFrom(state)
        if not (state.stopped or renamed_to(service, declared, self._find)):
            for new in (row for row in declared if row.id in state.successors):
                self._warn_of_callers(old, new)

    def _new_state(self, old: Service) -> Retirement:
        claims = claims_of(old.spec.task, old.ports, self._find)
        for task in self._view.tasks.by("service_id", old.id):
            if is_live(task):
                claims |= claims_of(task.spec, task.ports, self._find)
            claims |= written_by(task, self._find)
        state = Retirement(claims=sorted(claims))
        state.sharer_ids.extend(self._sharer_ids(state) if claims else ())
        return state

    def _sharer_ids(self, state: Retirement) -> Iterator[str]:
        for row in self._view.services:
            tasks = filter(is_live, self._view.tasks.by("service_id", row.id))
            versions = {task.spec_version: (task.spec, task.ports) for task in tasks}
            uses = ((row.spec.task, row.ports), *versions.values())
            if any(needed_claim(state, spec, ports, self._find) for spec, ports in uses):
                yield row.id

    def _warn_of_callers(self, old: Service, new: Service) -> None:
        short = old.spec.name.removeprefix(f"{self._spec.name}_")
        has_alias = any(short in one.aliases for one in new.spec.task.networks)
        callers = sorted(
            row.spec.name for row in self._view.services.by("depends_on", old.spec.name)
        )
        if callers and not has_alias:
            warn(CALLERS_LOSE_NAME(*callers, alias=short, successor=new.spec.name))

    def _handover_warning(
        self, old: Service, state: Retirement, new: Service, claim: str
    ) -> Finding:
        before, after = old.spec.name, new.spec.name
        if not shared_source(state.claims, written_keys(new.spec.task, self._find)):
            return rollout.STOPS_BEFORE_SUCCESSOR(before, successor=after, claim=claim)
        return rollout.SUCCESSOR_TAKES_DATA(before, successor=after, claim=claim)

    def _write_routes(self, ids: IdSource) -> None:
        tx, view = self._tx, self._view
        named = {one.name for one in self._spec.routes}
        deleted = {one.row_id for one in self._planned.delete if one.table == "routes"}
        rows = view.routes.by("stack_id", self._stack_id) if named or deleted else []
        old_routes = [row for row in rows if row.spec.name in named or row.id in deleted]
        recorded = recorded_routes(view, self._stack_id) if old_routes else []
        created = (row.id for table, row in self._planned.objects.create if table == "routes")
        for key in (*created, *(row.id for row in old_routes if row.spec.name in named)):
            new = tx.routes.find(key)
            assert new is not None, "the plan has written it"
            is_same = new == view.routes.find(key) and not (new.retiring or deleted)
            if is_same and self._is_active:
                continue
            previous = previous_backends(new.spec, old_routes, recorded) if self._is_active else []
            if new.retiring or previous != list(new.previous_backends):
                with tx.routes.edit(key) as route:
                    route.retiring = False
                    del route.previous_backends[:]
                    route.previous_backends.extend(previous)
        for old in old_routes if self._is_active else ():
            if (rest := remainder(old.spec, self._taken)) is None:
                continue
            if old.id in deleted:
                with tx.routes.edit(old.id) as route:
                    route.retiring = True
                    route.spec.CopyFrom(rest)
            else:
                copy = Route(id=ids.new_id(), stack_id=old.stack_id, spec=rest, retiring=True)
                copy.spec.name += f"-old-{copy.id[-6:]}"
                copy.previous_backends.extend(old.previous_backends)
                tx.routes.create(copy)
