"""LimitRange and ResourceQuota admission. All arguments must be defaulted objects.

Rejections raise PermissionDenied with the text that follows `pods "NAME" is forbidden: `.
"""

import copy
from collections.abc import Collection, Iterable, Iterator, Sequence

from swarmpy.errors import PermissionDenied
from swarmpy.kubernetes.machinery.errors import aggregate
from swarmpy.kubernetes.machinery.quantity import add_quantities, format_quantity, parse_quantity
from swarmpy.kubernetes.machinery.schema import Object, find_resource, get_path
from swarmpy.pb.objects_pb2 import Service, Volume

type Usage = dict[str, str]
"""Resource name -> quantity."""

STORAGE = "requests.storage"
_POOLS = "Pools"
_COMPUTE = ("cpu", "memory", "ephemeral-storage")
_COUNTED = (
    "configmaps persistentvolumeclaims replicationcontrollers resourcequotas secrets services"
)


def apply_limit_ranges(spec: Object, limit_ranges: Sequence[Object]) -> Object:
    """Return a pod spec with default requests and limits, after checking min, max and ratio."""
    spec = copy.deepcopy(spec)
    for container in _containers(spec):
        resources = container.setdefault("resources", {})
        sources = [("requests", resources.get("limits"))]  # as pod defaulting does, for templates
        for item in limit_items(limit_ranges, "Container"):
            sources += [("limits", item.get("default")), ("requests", item.get("defaultRequest"))]
        for name, defaults in sources:
            if defaults:
                resources[name] = defaults | resources.get(name, {})
    check_pod_limits(spec, limit_ranges)
    return spec


def check_pod_limits(spec: Object, limit_ranges: Sequence[Object]) -> None:
    """Check a pod spec, whose containers all have `resources`, against min, max and ratio."""
    totals = {name: pod_resources(spec, name) for name in ("requests", "limits")}
    errors = [
        error
        for item in limit_items(limit_ranges, "Container")
        for container in _containers(spec)
        for error in _violations(item, container["resources"])
    ]
    errors += [
        error for item in limit_items(limit_ranges, "Pod") for error in _violations(item, totals)
    ]
    if errors:
        raise PermissionDenied(aggregate(errors))


def check_claim_limits(claim: Object, limit_ranges: Sequence[Object]) -> None:
    """Check the size of a PersistentVolumeClaim against min and max."""
    requests = get_path(claim, "spec.resources.requests") or {}
    items = limit_items(limit_ranges, "PersistentVolumeClaim")
    resources = {"requests": requests, "limits": requests}
    if errors := [error for item in items for error in _violations(item, resources)]:
        raise PermissionDenied(aggregate(errors))


def pod_resources(spec: Object, name: str) -> Usage:
    """Return a pod's effective "requests" or "limits", including init containers and sidecars."""
    sidecars: Usage = {}
    peaks = []
    for container in spec.get("initContainers", ()):
        peaks.append(_sum([sidecars, get_path(container, f"resources.{name}") or {}]))
        if container.get("restartPolicy") == "Always":
            sidecars = peaks[-1]
    regular = [get_path(one, f"resources.{name}") or {} for one in spec.get("containers", ())]
    total = _sum([*regular, sidecars])
    for peak in peaks:
        total |= {k: max(total.get(k, v), v, key=parse_quantity) for k, v in peak.items()}
    total |= get_path(spec, f"resources.{name}") or {}
    overhead = spec.get("overhead", {})
    return _sum([total, {k: v for k, v in overhead.items() if name == "requests" or k in total}])


def object_usage(obj: Object, plural: str = "") -> Usage:
    """Return what an object counts toward quotas. Pass `plural` for a custom resource."""
    if (obj["apiVersion"], obj["kind"]) == ("v1", _POOLS):
        return {STORAGE: obj["size"]}
    resource = find_resource(obj["apiVersion"], obj["kind"])
    plural = plural or (resource.plural if resource else "")
    group = obj["apiVersion"].rpartition("/")[0]
    usage = {f"count/{plural}.{group}".rstrip("."): "1"}
    if group:
        return usage
    if plural in _COUNTED.split():
        usage[plural] = "1"
    spec = obj.get("spec", {})
    if plural == "pods" and get_path(obj, "status.phase") not in {"Succeeded", "Failed"}:
        requests, limits = pod_resources(spec, "requests"), pod_resources(spec, "limits")
        usage |= {"pods": "1"} | {f"requests.{k}": v for k, v in requests.items()}
        usage |= {k: v for k, v in requests.items() if k in _COMPUTE or k.startswith("hugepages-")}
        usage |= {f"limits.{k}": v for k, v in limits.items() if k in _COMPUTE}
    elif plural == "services" and spec.get("type") in {"NodePort", "LoadBalancer"}:
        allocates = spec.get("allocateLoadBalancerNodePorts", True)
        ports = [port for port in spec.get("ports", ()) if allocates or "nodePort" in port]
        usage["services.nodeports"] = str(len(ports))
        usage["services.loadbalancers"] = str(int(spec["type"] == "LoadBalancer"))
    elif plural == "persistentvolumeclaims":
        claim = {
            plural: "1",
            "requests.storage": get_path(spec, "resources.requests.storage") or "0",
        }
        usage |= claim
        if name := spec.get("storageClassName"):
            usage |= {f"{name}.storageclass.storage.k8s.io/{k}": v for k, v in claim.items()}
    return usage


def with_pools(
    namespace: str, objects: list[Object], volumes: Collection[Volume], services: Iterable[Service]
) -> list[Object]:
    """Return a namespace's objects, and one more that stands for the pools of its volumes."""
    from swarmpy.core.storage.standby.quota import charged_bytes  # noqa: PLC0415  slow to import

    size = charged_bytes(volumes, services, claimed_bytes(namespace, objects))
    quantity = format_quantity(parse_quantity(size), "1Mi")
    return [*objects, {"apiVersion": "v1", "kind": _POOLS, "size": quantity}]


def claimed_bytes(namespace: str, objects: Iterable[Object]) -> dict[str, int]:
    """Return the sizes of the claims among `objects`, by the names of their volumes."""
    return {
        f"{namespace}_{obj['metadata']['name']}": int(parse_quantity(size))
        for obj in objects
        if obj["kind"] == "PersistentVolumeClaim"
        and (size := get_path(obj, "spec.resources.requests.storage"))
    }


def quota_usage(quota: Object, objects: Iterable[Object]) -> Usage:
    """Return a quota's `status.used`, given the built-in objects in its namespace."""
    total = _sum(object_usage(one) for one in objects if _in_scope(quota, one))
    return {name: total.get(name, "0") for name in quota["spec"].get("hard", {})}


def check_quota(
    quota: Object, used: Usage, new: Object, old: Object | None = None, plural: str = ""
) -> Usage:
    """Admit a create or update and return the new usage. `used` includes `old`."""
    if not _in_scope(quota, new):
        return dict(used)
    if old is None and new["kind"] == "Pod":
        check_specified(quota, new)
    before = object_usage(old, plural) if old and _in_scope(quota, old) else {}
    return check_increase(quota, used, before, object_usage(new, plural))


def check_specified(quota: Object, pod: Object) -> None:
    """Check that a pod has each request and limit that a quota counts."""
    hard = quota["spec"].get("hard", {}) if _in_scope(quota, pod) else {}
    if missing := "; ".join(_unspecified(pod["spec"], hard)):
        raise PermissionDenied(f"failed quota: {quota['metadata']['name']}: must specify {missing}")


def check_increase(quota: Object, used: Usage, before: Usage, after: Usage) -> Usage:
    """Admit a change from `before`, which is part of `used`, to `after`. Return the new usage."""
    name, hard = quota["metadata"]["name"], quota["spec"].get("hard", {})
    delta = {k: add_quantities(after.get(k, 0), before.get(k, 0), sign=-1) for k in hard}
    total = _sum([used, delta])
    exceeded = [
        key
        for key in sorted(hard)
        if parse_quantity(delta[key]) > 0 and parse_quantity(total[key]) > parse_quantity(hard[key])
    ]
    if exceeded:
        parts = (
            f"{label}: " + ",".join(f"{key}={values.get(key, 0)}" for key in exceeded)
            for label, values in (("requested", delta), ("used", used), ("limited", hard))
        )
        raise PermissionDenied(f"exceeded quota: {name}, {', '.join(parts)}")
    return total


def _sum(usages: Iterable[Usage]) -> Usage:
    total: Usage = {}
    for usage in usages:
        total |= {name: add_quantities(total.get(name, 0), one) for name, one in usage.items()}
    return total


def _containers(spec: Object) -> list[Object]:
    return [*spec.get("containers", ()), *spec.get("initContainers", ())]


def limit_items(limit_ranges: Sequence[Object], kind: str) -> list[Object]:
    """Return the entries of LimitRanges for a type such as "Container"."""
    items = (item for one in limit_ranges for item in one["spec"].get("limits", ()))
    return [item for item in items if item["type"] == kind]


def _violations(item: Object, resources: Object) -> Iterator[str]:
    requests, limits = resources.get("requests", {}), resources.get("limits", {})
    for key, sign, order in (("min", -1, ("request", "limit")), ("max", 1, ("limit", "request"))):
        for name, bound in item.get(key, {}).items():
            values = {"request": requests.get(name), "limit": limits.get(name)}
            rule = f"{key}imum {name} usage per {item['type']} is {bound}"
            outside = [
                f"{rule}, but {word} is {values[word]}"
                for word in order
                if values[word]
                and sign * (parse_quantity(values[word]) - parse_quantity(bound)) > 0
            ]
            yield from outside[:1] if values[order[0]] else [f"{rule}.  No {order[0]} is specified"]
    for name, bound in item.get("maxLimitRequestRatio", {}).items():
        rule = f"{name} max limit to request ratio per {item['type']} is {bound}, but"
        request, limit = (parse_quantity(one.get(name, 0)) for one in (requests, limits))
        if not (request and limit):
            word = "limit" if request else "request"
            yield f"{rule} no {word} is specified or {word} is 0"
        elif limit / request > parse_quantity(bound):
            yield f"{rule} provided ratio is {float(limit / request):f}"


def _unspecified(spec: Object, hard: Usage) -> Iterator[str]:
    for key in sorted(hard):
        prefix, _, name = key.rpartition(".")
        path = f"resources.{prefix or 'requests'}.{name}"
        if name in {"cpu", "memory"} and not get_path(spec, path):
            missing = sorted(one["name"] for one in _containers(spec) if not get_path(one, path))
            if missing:
                yield f"{key} for: {','.join(missing)}"


def _in_scope(quota: Object, obj: Object) -> bool:
    scopes = [{"scopeName": one, "operator": "Exists"} for one in quota["spec"].get("scopes", ())]
    scopes += get_path(quota, "spec.scopeSelector.matchExpressions") or ()
    return all(obj["kind"] == "Pod" and _matches(scope, obj["spec"]) for scope in scopes)


def _matches(scope: Object, spec: Object) -> bool:
    name: str = scope["scopeName"]
    if name == "PriorityClass":
        value, operator = spec.get("priorityClassName"), scope["operator"]
        found = value in scope.get("values", ()) if operator.endswith("In") else bool(value)
        return found == (operator in {"In", "Exists"})
    if name.endswith("Terminating"):
        return ("activeDeadlineSeconds" in spec) == (name == "Terminating")
    if name.endswith("BestEffort"):
        lists = (pod_resources(spec, one) for one in ("requests", "limits"))
        reserves = any(parse_quantity(one.get(k, 0)) for one in lists for k in ("cpu", "memory"))
        return reserves != (name == "BestEffort")
    terms = [
        term.get("podAffinityTerm", term)
        for kind in ("podAffinity", "podAntiAffinity")
        for group in (get_path(spec, f"affinity.{kind}") or {}).values()
        for term in group
    ]
    crosses = any("namespaces" in term or "namespaceSelector" in term for term in terms)
    return name == "CrossNamespacePodAffinity" and crosses
