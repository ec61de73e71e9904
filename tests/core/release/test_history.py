"""The fingerprint that a deployment is checked against, and the target of a rollback."""

import pytest

from swarmpy.core.release.history import rollback_target, stack_fingerprint
from swarmpy.pb.objects_pb2 import Service, StackRevision


@pytest.mark.parametrize("mode", ["replicated", "stateful"])
@pytest.mark.parametrize("autoscaled", [False, True])
def test_the_replica_count_matters_unless_the_service_is_autoscaled(mode, autoscaled):
    def fingerprint(replicas):
        service = Service(spec={"name": "db", mode: {"replicas": replicas}})
        if autoscaled:
            service.spec.autoscale.SetInParent()
        return stack_fingerprint([service], [], 1)

    assert (fingerprint(1) == fingerprint(2)) == autoscaled


@pytest.mark.parametrize(("policy", "number"), [({}, 1), ({"never": True}, 2)])
def test_a_rollback_skips_the_same_file_from_an_earlier_release(policy, number):
    services = [{"name": "old"}, {"name": "new"}, {"name": "new", "replace_unhealthy": policy}]
    revisions = [StackRevision(number=n, spec={"services": [x]}) for n, x in enumerate(services, 1)]
    assert rollback_target(revisions).number == number
