"""Confirms the states in the engine's list of containers.

The engine updates that list only after it has saved a container's state. A container that exits
while the disk is full therefore stays listed as running, although its inspection is correct.
Confirm a state before waiting or refusing because of it. Confirm only the containers that matter,
because the inspection of a stuck container can block.
"""

from docker import APIClient
from docker.errors import NotFound

from swarmpy.runtime.docker.config import Json

STOPPED = ("created", "exited", "dead")


def confirmed(client: APIClient, listed: Json) -> Json:
    """Return a listed container with its actual state. One that has been removed is dead."""
    if listed["State"] in STOPPED:
        return listed
    try:
        state = client.inspect_container(listed["Id"])["State"]["Status"]
    except NotFound:
        state = "dead"
    return {**listed, "State": state}


def is_running(client: APIClient, listed: Json) -> bool:
    """Return whether a listed container has not stopped. It may be paused or restarting."""
    return confirmed(client, listed)["State"] not in STOPPED
