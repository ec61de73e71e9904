"""Reads the objects of a Docker Swarm from one of its managers. It only sends GET requests."""

import asyncio
from dataclasses import dataclass, field
from typing import Any

from swarmpy.dockerapi.engine.client import Engine, EngineDown
from swarmpy.dockerapi.errors import DockerError
from swarmpy.dockerapi.swarm.schema import Json
from swarmpy.dockerapi.swarm.to_native import attachments_of
from swarmpy.dockerapi.target import MAX_VERSION
from swarmpy.errors import EngineUnavailable, TimedOut, WrongState

TIMEOUT_S = 120.0
REMEDY = "run this on a manager of the Docker Swarm, or pass its socket with --from"


@dataclass(frozen=True, slots=True)
class DockerSwarm:
    """The objects as the Docker API lists them."""

    services: list[Json] = field(default_factory=list)
    tasks: list[Json] = field(default_factory=list)
    nodes: list[Json] = field(default_factory=list)
    networks: list[Json] = field(default_factory=list)
    configs: list[Json] = field(default_factory=list)
    secrets: list[Json] = field(default_factory=list)
    address_pools: list[str] = field(default_factory=list)


async def read_swarm(url: str) -> DockerSwarm:
    """Read the swarm of the engine at `url`, which has the form of DOCKER_HOST."""
    try:
        async with asyncio.timeout(TIMEOUT_S):
            return await _read(Engine(url))
    except EngineDown as error:
        raise EngineUnavailable(error.message, remedy=REMEDY) from None
    except DockerError as error:
        reason = error.message.partition(". ")[0]  # the rest suggests `docker swarm init`
        raise WrongState(f"cannot read a swarm from {url}: {reason}", remedy=REMEDY) from None
    except TimeoutError:
        raise TimedOut(f"{url} did not respond in {TIMEOUT_S:.0f} s", remedy=REMEDY) from None
    except ValueError, TypeError, KeyError, AttributeError:
        raise WrongState(f"{url} does not serve the Docker API", remedy=REMEDY) from None


async def _read(engine: Engine) -> DockerSwarm:
    async def get(path: str) -> Any:
        return await engine.call("GET", path, MAX_VERSION)

    pools = (await get("/swarm")).get("DefaultAddrPool") or ["10.0.0.0/8"]
    kinds = ("services", "tasks", "nodes", "networks", "configs", "secrets")
    swarm = DockerSwarm(address_pools=pools, **{k: await get(f"/{k}") or [] for k in kinds})
    # Services refer to `host` and `bridge` by IDs that the list of networks does not have.
    targets = {one["Target"] for row in swarm.services for one in attachments_of(row["Spec"])}
    for target in sorted(targets - {row["Id"] for row in swarm.networks}):
        swarm.networks.append({**await get(f"/networks/{target}"), "Id": target})
    return swarm
