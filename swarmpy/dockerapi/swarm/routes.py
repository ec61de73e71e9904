"""The swarm routes. /distribution is not among them: the engine answers it without a swarm."""

from starlette.routing import Route

from swarmpy.dockerapi.swarm import cluster, nodes, services, tasks
from swarmpy.dockerapi.swarm.files import CONFIGS, SECRETS, FileRoutes

POST, DELETE = ["POST"], ["DELETE"]


def _file_routes(files: FileRoutes) -> list[Route]:
    prefix = f"/{files.kind}s"
    return [
        Route(prefix, files.list_all),
        Route(prefix + "/create", files.create, methods=POST),
        Route(prefix + "/{id}", files.inspect),
        Route(prefix + "/{id}", files.remove, methods=DELETE),
        Route(prefix + "/{id}/update", files.update, methods=POST),
    ]


ROUTES = [
    Route("/swarm", cluster.inspect_swarm),
    Route("/swarm/update", cluster.update_swarm, methods=POST),
    Route("/swarm/unlockkey", cluster.unlock_key),
    Route("/swarm/unlock", cluster.unlock, methods=POST),
    Route("/swarm/init", cluster.refuse_membership, methods=POST),
    Route("/swarm/join", cluster.refuse_membership, methods=POST),
    Route("/swarm/leave", cluster.refuse_leave, methods=POST),
    Route("/nodes", nodes.list_nodes),
    Route("/nodes/{id}", nodes.inspect_node),
    Route("/nodes/{id}", nodes.remove_node, methods=DELETE),
    Route("/nodes/{id}/update", nodes.update_node, methods=POST),
    Route("/services", services.list_services),
    Route("/services/create", services.create_service, methods=POST),
    Route("/services/{id}", services.inspect_service),
    Route("/services/{id}", services.remove_service, methods=DELETE),
    Route("/services/{id}/update", services.update_service, methods=POST),
    Route("/services/{id}/logs", tasks.service_logs),
    Route("/tasks", tasks.list_tasks),
    Route("/tasks/{id}", tasks.inspect_task),
    Route("/tasks/{id}/logs", tasks.task_logs),
    *_file_routes(CONFIGS),
    *_file_routes(SECRETS),
]
