"""Lists the handler classes of the control API."""

from __future__ import annotations

from collections.abc import Callable

from swarmpy.interfaces import Transport
from swarmpy.manager.api.audit import Audit
from swarmpy.manager.api.auth import Accounts, Tokens
from swarmpy.manager.api.cluster import Clusters
from swarmpy.manager.api.cron_jobs import CronJobs
from swarmpy.manager.api.files import Configs, Secrets
from swarmpy.manager.api.images import Images
from swarmpy.manager.api.load_balancers import LoadBalancers
from swarmpy.manager.api.networks import Networks, Routes
from swarmpy.manager.api.nodes import Nodes, Rebalance
from swarmpy.manager.api.objects import Objects
from swarmpy.manager.api.registries import Registries
from swarmpy.manager.api.rollouts import Rollouts
from swarmpy.manager.api.services import Services
from swarmpy.manager.api.stacks import Stacks
from swarmpy.manager.api.streams import Exec, Logs, PortForward
from swarmpy.manager.api.tasks import Explain, Tasks, Usage
from swarmpy.manager.api.volumes import Volumes
from swarmpy.manager.api.watch import Events, Watch
from swarmpy.manager.context import Seat
from swarmpy.manager.leader import Lead


def control_parts(seat: Seat, lead: Callable[[], Lead], transport: Transport) -> list[object]:
    """Return the handlers of the Control service. Exactly one of them implements each RPC."""
    return [
        *(noun(seat) for noun in (Clusters, Tokens, Services, Rollouts, CronJobs, Tasks)),
        *(noun(seat) for noun in (Configs, Secrets, Registries, Networks, LoadBalancers)),
        *(noun(seat) for noun in (Volumes, Stacks, Images)),
        *(noun(seat) for noun in (Objects, Accounts, PortForward)),
        *(noun(seat) for noun in (Explain, Rebalance, Watch, Events)),
        *(noun(seat, lead) for noun in (Nodes, Logs, Exec, Usage, Routes)),
        Audit(seat, transport),
    ]
