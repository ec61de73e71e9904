"""RBAC allows only what a rule of a bound role permits."""

import pytest

from swarmpy.core.auth.rbac import EVERYTHING, USER_PREFIX, allows, grants_to, rule_for
from swarmpy.pb.access_pb2 import AccessQuestion, AccessRule, RoleBindingSpec

VIEWER = f"{USER_PREFIX}shop:viewer"
PODS = AccessRule(verbs=["get", "list"], groups=[""], resources=["pods"])
ROLES = {
    "shop_viewer": [PODS],
    "scaler": [AccessRule(verbs=["patch"], groups=["apps"], resources=["*/scale"])],
    "old": [AccessRule(verbs=["get"], groups=["extensions"], resources=["deployments"])],
    "slip": [AccessRule(verbs=["get"], groups=[""], resources=["deployments"])],
    "one": [AccessRule(verbs=["*"], groups=["*"], resources=["secrets"], names=["db"])],
    "all-of-core": [AccessRule(verbs=["*"], groups=[""], resources=["*"])],
}


@pytest.mark.parametrize(
    ("role", "bound_in", "access", "is_allowed"),
    [
        ("shop_viewer", "shop", "get pods shop", True),
        ("shop_viewer", "shop", "delete pods shop", False),
        ("shop_viewer", "shop", "get pods blog", False),
        ("shop_viewer", "shop", "list pods", False),
        ("shop_viewer", "shop", "get pods/log shop", False),
        ("shop_viewer", "shop", "get secrets shop", False),
        ("shop_viewer", "", "list pods", True),
        ("shop_viewer", "", "get pods blog", True),
        ("scaler", "shop", "patch deployments/scale shop", True),
        ("scaler", "shop", "patch deployments shop", False),
        ("old", "shop", "get deployments shop", True),
        ("slip", "shop", "get deployments shop", False),
        ("one", "shop", "get secrets shop db", True),
        ("one", "shop", "get secrets shop other", False),
        ("one", "shop", "list secrets shop", False),
        ("view", "shop", "get configmaps shop", True),
        ("view", "shop", "get secrets shop", False),
        ("view", "shop", "get roles shop", False),
        ("edit", "shop", "create pods/exec shop", True),
        ("cluster-admin", "shop", "* *", False),
        ("cluster-admin", "", "* *", True),
        ("all-of-core", "", "* *", False),
        ("missing", "", "get pods shop", False),
    ],
)
def test_a_role_grants_its_rules_in_the_namespace_of_its_binding(
    role: str, bound_in: str, access: str, is_allowed: bool
) -> None:
    bindings = [(bound_in, RoleBindingSpec(role=role, users=[VIEWER]))]
    verb, resource, namespace, name, *_ = [*access.split(), "", ""]
    question = AccessQuestion(verb=verb, resource=resource, namespace=namespace, name=name)
    assert allows(grants_to(VIEWER, bindings, ROLES), question) is is_allowed


@pytest.mark.parametrize(
    ("binding", "is_bound"),
    [
        (RoleBindingSpec(users=[VIEWER]), True),
        (RoleBindingSpec(users=[f"{USER_PREFIX}blog:viewer"]), False),
        (RoleBindingSpec(groups=["system:serviceaccounts:shop"]), True),
        (RoleBindingSpec(groups=["system:serviceaccounts:blog"]), False),
        (RoleBindingSpec(groups=["system:authenticated"]), True),
        (RoleBindingSpec(groups=[VIEWER]), False),
    ],
)
def test_a_binding_applies_to_its_users_and_groups(
    binding: RoleBindingSpec, is_bound: bool
) -> None:
    binding.role = "shop_viewer"
    assert bool(grants_to(VIEWER, [("shop", binding)], ROLES)) is is_bound


def test_a_missing_permission_is_formatted_as_a_rule() -> None:
    question = AccessQuestion(verb="patch", resource="deployments/scale", namespace="shop")
    missing = '{apiGroups: ["apps"], resources: ["deployments/scale"], verbs: ["patch"]}'
    assert rule_for(question) == missing
    assert rule_for(EVERYTHING) == '{apiGroups: ["*"], resources: ["*"], verbs: ["*"]}'
