"""The calls that a manager makes for native objects do not load the Kubernetes backend."""

from swarmpy.kubernetes.lazy import LazyBackend, load_backend
from swarmpy.pb.objects_pb2 import Service
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def test_the_backend_is_not_loaded_while_no_object_is_stored() -> None:
    load_backend.cache_clear()
    backend, view = LazyBackend(), View()
    backend.check_limits(Transaction(view), "shop")
    assert backend.resource_defaults(view, "shop").ByteSize() == 0
    assert not backend.is_from_manifest(Service())
    assert list(backend.unmigrated(view, "")) == []
    assert load_backend.cache_info().currsize == 0
