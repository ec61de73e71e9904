"""Base class of the mixins that make up `Client`."""

from swarmpy.client.transport.connection import Connection


class Calls:
    """A group of client methods that share one connection. `Client` combines all groups."""

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        """For SwarmPy's own code. It is not in the SDK reference, so it is not public."""
