"""Calls to the engine about one container that somebody may have made, or removed, already."""

from __future__ import annotations

from docker import APIClient
from docker.errors import APIError, ImageNotFound, NotFound

from swarmpy.runtime.docker.config import NODE_LABEL, TASK_LABEL, ContainerPlan, Json
from swarmpy.runtime.docker.networks import connect, takes_all_networks


def inspect(client: APIClient, container_id: str) -> Json | None:
    """Return what the engine says of a container; None when it is gone."""
    try:
        found: Json = client.inspect_container(container_id)
    except NotFound:
        return None
    return found


def image_user(client: APIClient, image: str) -> str:
    """Return the USER of an image that the engine has; "" if it sets none."""
    found: Json = client.inspect_image(image)  # type: ignore[no-untyped-call]
    return str(found["Config"].get("User") or "")


def create(client: APIClient, plan: ContainerPlan) -> str | None:
    """Create and connect a container; return its id, or None when its image is not here."""
    try:
        made: Json = client.create_container_from_config(_body(client, plan), plan.name)  # type: ignore[no-untyped-call]
        made_id = str(made["Id"])
    except ImageNotFound:
        return None
    except APIError as error:
        made_id = _made_before(client, plan) if error.status_code == 409 else ""
        if not made_id:
            raise
    connect(client, made_id, dict(plan.further_networks))
    return made_id


def _body(client: APIClient, plan: ContainerPlan) -> Json:
    if not plan.further_networks or not takes_all_networks(client):
        return plan.body
    first = plan.body["NetworkingConfig"]["EndpointsConfig"]
    return plan.body | {"NetworkingConfig": {"EndpointsConfig": {**first, **plan.further_networks}}}


def _made_before(client: APIClient, plan: ContainerPlan) -> str:
    """Return the id of the container that has the name, if it is the same task's; else ""."""
    found = inspect(client, plan.name)
    labels = found["Config"]["Labels"] if found else {}
    wanted = plan.body["Labels"]
    same = all(labels.get(key) == wanted[key] for key in (NODE_LABEL, TASK_LABEL))
    return str(found["Id"]) if found and same else ""


def remove(client: APIClient, container_id: str) -> None:
    """Remove a container by force, with the volumes of it alone."""
    try:
        client.remove_container(container_id, v=True, force=True)
    except NotFound:
        return
    except APIError as error:
        if error.status_code != 409:  # somebody else removes it already
            raise
