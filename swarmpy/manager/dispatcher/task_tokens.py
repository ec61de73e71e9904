"""Issues and renews the service account tokens of tasks.

A token is never stored. The leader signs it and sends it to the task's node as a secret whose files
are updated in place, so the node keeps it in memory only. A new leader issues new tokens.
"""

import random
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Final

from swarmpy.core.auth.ca_rotation import trusted_roots
from swarmpy.core.auth.service_accounts import (
    CA_CERTIFICATE,
    LIFETIME_S,
    NAMESPACE,
    file_keys,
    secret_name,
    tokens_of,
    with_account_files,
)
from swarmpy.core.model.events import task_name
from swarmpy.core.model.task import is_live
from swarmpy.core.network.kubernetes_service import (
    POD_NETWORK,
    PORT,
    service_address,
    service_variables,
)
from swarmpy.interfaces import Clock
from swarmpy.manager.auth.namespaces import Namespaces
from swarmpy.manager.auth.service_accounts import account_named, new_claims
from swarmpy.pb.objects_pb2 import Account, Secret, Task
from swarmpy.rpc.address import split_address
from swarmpy.security.bearer_tokens import sign_token
from swarmpy.store.view import View

RENEW_AFTER: Final = 0.5
"""The fraction of a token's lifetime after which it is replaced. The rest is the time that clients
have to read the file again, and that managers may be unavailable.
"""


@dataclass(frozen=True, slots=True)
class TaskIdentity:
    """What a node is sent for a task that has a service account."""

    stored: Task
    assigned: Task
    """The stored task, plus the account's files and the API's address."""
    secret: Secret | None
    """None if the account does not exist, the task has ended, or it mounts no file."""
    issued_for: tuple[str, bool, bytes]
    """The account's id and automount setting, and the roots. A change needs a new secret."""
    renew_at_s: float


class TaskTokens:
    """The identities of the tasks that this leader has sent to nodes."""

    def __init__(self, clock: Clock, rng: random.Random) -> None:
        self._clock = clock
        self._rng = rng
        self._by_task: dict[str, TaskIdentity] = {}

    def identity_of(self, task: Task, view: View) -> TaskIdentity:
        """Return a task's identity. It stays the same object until something in it changes."""
        service, account = view.services.find(task.service_id), None
        if service is not None:
            namespace = Namespaces(view).of_object(service)
            account = account_named(view, namespace, task.spec.service_account.name)
        if account is not None and account.HasField("user"):
            account = None  # whoever may write a workload could otherwise act as that person
        issued_for = ("", False, b"")
        if account is not None and is_live(task):
            issued_for = (account.id, account.spec.no_automount, trusted_roots(view.cluster))
        known = self._by_task.get(task.id)
        if known and known.issued_for == issued_for and self._clock.now() < known.renew_at_s:
            if known.stored is task:
                return known
            secret, renew_at_s = known.secret, known.renew_at_s
        elif account is not None and is_live(task):
            secret, renew_at_s = self._issue(task, account, view)
        else:
            secret, renew_at_s = None, float("inf")
        assigned = with_account_files(
            task, account, "" if secret is None else secret.id, _api_variables(task, view)
        )
        identity = TaskIdentity(task, assigned, secret, issued_for, renew_at_s)
        self._by_task[task.id] = identity
        return identity

    def nodes_to_renew(self, view: View) -> set[str]:
        """Forget the deleted tasks, and return the nodes that have a token to renew."""
        self._by_task = {key: known for key, known in self._by_task.items() if key in view.tasks}
        now_s = self._clock.now()
        return {
            known.stored.node_id for known in self._by_task.values() if known.renew_at_s <= now_s
        }

    def _issue(self, task: Task, account: Account, view: View) -> tuple[Secret | None, float]:
        """Return the secret with a task's files, and the time at which to renew it."""
        keys, cluster, now_s = file_keys(task.spec, account), view.cluster, self._clock.now()
        if not keys:
            return None, float("inf")
        secret = Secret(id=f"{task.id}-{self._rng.getrandbits(64):016x}")
        secret.spec.name = secret_name(task)
        secret.spec.entries[CA_CERTIFICATE] = trusted_roots(cluster)
        secret.spec.entries[NAMESPACE] = Namespaces(view).of_object(account).encode()
        renew_at_s = float("inf")
        for key, options in tokens_of(task.spec).items():
            if key not in keys:
                continue
            lifetime_s = options.lifetime_s or LIFETIME_S
            claims = new_claims(
                view,
                account,
                audiences=[options.audience],
                lifetime_s=lifetime_s,
                now_s=now_s,
                rng=self._rng,
            )
            claims = replace(claims, task_id=task.id, task_name=task.pod.name or task_name(task))
            token = sign_token(claims, cluster.ca_certificate_pem, cluster.ca_key_pem)
            secret.spec.entries[key] = token.encode()
            renew_at_s = min(renew_at_s, now_s + RENEW_AFTER * lifetime_s)
        return secret, renew_at_s


def _api_variables(task: Task, view: View) -> Mapping[str, str]:
    """A task outside the pod network cannot reach the VIP, and gets one manager's address."""
    for network in view.networks.by("name", POD_NETWORK):
        if any(address.network_id == network.id for address in task.addresses):
            return service_variables(service_address(network.subnet), PORT)
    addresses = (node.manager.kubernetes_address for node in view.nodes.by("manager", "yes"))
    address = min(filter(None, addresses), default="")
    return service_variables(*split_address(address)) if address else {}
