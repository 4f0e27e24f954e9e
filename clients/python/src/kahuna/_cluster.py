"""The cluster to which the addresses of a client lead."""

import threading

from ._lifetime import Lifetime
from .errors import CollectedError


class Cluster:
    """Notices when the addresses move to another cluster, as in a migration through DNS or a load balancer.

    A position in one cluster's history means nothing in another's, but can be a valid timestamp there, so no server can
    detect that move. Each new connection therefore learns its cluster's ID before it returns the reply to a read. If
    the ID differs from the last one, the watches end, and the connections to the previous cluster send nothing more.
    """

    def __init__(self, client: Lifetime) -> None:
        self._client = client
        self._mutex = threading.RLock()
        self.id: bytes | None = None  # None until a server of 1.11.0 or later has replied
        self.lifetime = Lifetime(client.runtime, client)  # ends when id changes, and with the client

    def note(self, cluster_id: bytes) -> None:
        """Record the ID that a new connection has got."""
        with self._mutex:
            previous_id, previous = self.id, self.lifetime
            self.id = cluster_id
            if previous_id is None or previous_id == cluster_id:
                return
            self.lifetime = Lifetime(self._client.runtime, self._client)
            message = f"the addresses lead to cluster {cluster_id.decode()} instead of {previous_id.decode()}"
            previous.end(CollectedError(message))
