"""A caller may grant a role only if its own rules cover every request that the role allows."""

import pytest

from swarmpy.core.auth.rbac import BUILT_IN_ROLES, Grant
from swarmpy.core.auth.users import excess
from swarmpy.pb.access_pb2 import AccessRule


def grant(namespace="a", **changes):
    fields = {"verbs": ["get"], "groups": [""], "resources": ["pods"], **changes}
    return Grant(namespace, [AccessRule(**fields)])


@pytest.mark.parametrize(
    ("wanted", "held", "is_covered"),
    [
        (grant(), [grant()], True),
        (grant(), [], False),
        (grant(), [grant("")], True),
        (grant(), [grant("b")], False),
        (grant(""), [grant()], False),
        (grant(verbs=["get", "list"]), [grant(), grant(verbs=["list"])], True),
        (grant(verbs=["list"]), [grant(), grant(verbs=["list"], resources=["secrets"])], False),
        (grant(), [grant(verbs=["*"], groups=["*"], resources=["*"])], True),
        (grant(verbs=["*"]), [grant()], False),
        (grant(groups=["*"]), [grant()], False),
        (grant(resources=["*"]), [grant()], False),
        (grant(resources=["pods/exec"]), [grant()], False),
        (grant(resources=["jobs/scale"]), [grant(resources=["*/scale"])], True),
        (grant(resources=["*/scale"]), [grant(resources=["jobs/scale"])], False),
        (grant(names=["x"]), [grant()], True),
        (grant(names=["x", "y"]), [grant(names=["x"])], False),
        (grant(), [grant(names=["x", ""])], False),
    ],
)
def test_coverage(wanted, held, is_covered):
    assert (list(excess([wanted], held)) == []) == is_covered


@pytest.mark.parametrize(
    ("role", "by", "is_covered"),
    [
        ("view", "admin", True),
        ("edit", "admin", True),
        ("admin", "admin", True),
        ("admin", "edit", False),
        ("cluster-admin", "admin", False),
    ],
)
def test_built_in_roles(role, by, is_covered):
    wanted, held = ([Grant("a", BUILT_IN_ROLES[name])] for name in (role, by))
    assert (list(excess(wanted, held)) == []) == is_covered
