"""The fingerprint that a deployment is checked against."""

import pytest

from swarmpy.core.stack.history import stack_fingerprint
from swarmpy.pb.objects_pb2 import Service


@pytest.mark.parametrize("mode", ["replicated", "stateful"])
@pytest.mark.parametrize("autoscaled", [False, True])
def test_the_replica_count_matters_unless_the_service_is_autoscaled(mode, autoscaled):
    def fingerprint(replicas):
        service = Service(spec={"name": "db", mode: {"replicas": replicas}})
        if autoscaled:
            service.spec.autoscale.SetInParent()
        return stack_fingerprint([service], [], 1)

    assert (fingerprint(1) == fingerprint(2)) == autoscaled
