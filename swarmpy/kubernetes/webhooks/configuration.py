"""Validates webhook configurations, and finds the parts of them that have no effect.

Source: https://kubernetes.io/docs/reference/access-authn-authz/extensible-admission-controllers/
"""

import re
from collections.abc import Iterator, Sequence
from typing import Any, Final
from urllib.parse import urlsplit

from swarmpy.core.model.kubernetes.kubernetes_object import Object
from swarmpy.kubernetes.machinery.defaults import apply_defaults
from swarmpy.kubernetes.machinery.errors import Cause, compact_json, forbidden, invalid
from swarmpy.kubernetes.machinery.schema import get_path

REVIEW_VERSIONS: Final = ("v1", "v1beta1")
TIMEOUT_MAX_S: Final = 30
_OPERATIONS: Final = ("*", "CONNECT", "CREATE", "DELETE", "UPDATE")
_CHOICES: Final = {
    "failurePolicy": ("Fail", "Ignore"),
    "matchPolicy": ("Equivalent", "Exact"),
    "reinvocationPolicy": ("IfNeeded", "Never"),
    "sideEffects": ("None", "NoneOnDryRun"),
}
_LABEL: Final = r"[a-z0-9]([-a-z0-9]*[a-z0-9])?"
_QUALIFIED_NAME: Final = re.compile(rf"{_LABEL}(\.{_LABEL}){{2,}}")
_SERVICE_PATH: Final = re.compile(rf"(/{_LABEL}(\.{_LABEL})*)*/?")
_NOT_REVIEWED: Final = {
    ("", "pods"): "only for Pods that clients write directly, not for the pods of workloads, nor "
    "for exec, attach, port-forward or eviction",
    ("", "nodes"): "for no Node",
    ("", "events"): "only for Events that clients write",
    ("events.k8s.io", "events"): "only if its rule matches the core API group",
    ("apps", "replicasets"): "for no ReplicaSet of a Deployment",
    ("batch", "jobs"): "for no Job of a CronJob",
}
"""The resources whose objects the swarm computes -> how far a webhook is called for them."""


def configuration_errors(configuration: Object) -> Iterator[Cause]:
    """Yield what is wrong with a defaulted Mutating- or ValidatingWebhookConfiguration."""
    names = set()
    for index, hook in enumerate(configuration.get("webhooks", ())):
        path, name = f"webhooks[{index}]", hook["name"]
        if not name:
            yield _required(f"{path}.name")
        elif len(name) > 253 or not _QUALIFIED_NAME.fullmatch(name):
            yield invalid(f"{path}.name", name, "should be a domain with at least three segments")
        elif name in names:
            yield Cause(f"{path}.name", "FieldValueDuplicate", f'Duplicate value: "{name}"')
        names.add(name)
        yield from _webhook_errors(hook, path)


def conversion_errors(definition: Object) -> Iterator[Cause]:
    """Yield what is wrong with `spec.conversion` of a CustomResourceDefinition."""
    strategy = get_path(definition, "spec.conversion.strategy") or "None"
    hook = get_path(definition, "spec.conversion.webhook") or {}
    yield from _choice("spec.conversion.strategy", strategy, ("None", "Webhook"))
    path = "spec.conversion.webhookClientConfig"  # kube-apiserver reports its internal field names
    if strategy != "Webhook":
        if hook.get("clientConfig"):
            yield forbidden(path, "should not be set when strategy is not set to Webhook")
        return
    if hook.get("clientConfig") is None:
        yield _required(path, "required when strategy is set to Webhook")
    else:
        yield from _client_errors(hook["clientConfig"], path)
    versions = hook.get("conversionReviewVersions")
    yield from _version_errors(versions, "spec.conversion.conversionReviewVersions")


def configuration_warnings(configuration: Object) -> Iterator[str]:
    """Yield where a valid configuration is not applied as it would be in Kubernetes."""
    name, hooks = configuration["metadata"]["name"], configuration.get("webhooks", ())
    if hooks:
        yield f"{name}: Compose files and Docker API requests do not pass through webhooks"
    rules = [rule for hook in hooks for rule in hook.get("rules", ())]
    for (group, resource), extent in _NOT_REVIEWED.items():
        # A wildcard is reported only for pods, which are what most policies are about.
        names = {resource, "*"} if resource == "pods" else {resource}
        if any(
            {group, "*"} & {*rule["apiGroups"]}
            and names & {one.partition("/")[0] for one in rule["resources"]}
            for rule in rules
        ):
            yield f"{name}: a webhook for {resource} is called {extent}"
    if any(hook.get("matchConditions") for hook in hooks):
        yield (
            f"{name}: matchConditions has no effect: CEL is not evaluated, so the webhook is "
            "called as if all conditions were true"
        )


def administered_part(configuration: Object) -> list[Object]:
    """Return the webhooks without the fields that certificate injectors change."""
    return [
        {**_without_bundle(hook), "failurePolicy": None}
        for hook in apply_defaults(configuration).get("webhooks", ())
    ]


def administered_conversion(definition: Object | None) -> Object | None:
    """Return a definition's conversion webhook without its CA bundle."""
    if get_path(definition, "spec.conversion.strategy") != "Webhook":
        return None
    return _without_bundle(get_path(definition, "spec.conversion.webhook"))


def _without_bundle(hook: Object) -> Object:
    return {**hook, "clientConfig": {**hook["clientConfig"], "caBundle": None}}


def _webhook_errors(hook: Object, path: str) -> Iterator[Cause]:
    if "sideEffects" not in hook:
        yield _required(f"{path}.sideEffects", "must specify one of None, NoneOnDryRun")
    for name in _CHOICES.keys() & hook.keys():
        yield from _choice(f"{path}.{name}", hook[name], _CHOICES[name])
    if not 1 <= (timeout_s := hook["timeoutSeconds"]) <= TIMEOUT_MAX_S:
        detail = f"the timeout value must be between 1 and {TIMEOUT_MAX_S} seconds"
        yield invalid(f"{path}.timeoutSeconds", timeout_s, detail)
    versions = hook.get("admissionReviewVersions")
    yield from _version_errors(versions, f"{path}.admissionReviewVersions")
    yield from _client_errors(hook["clientConfig"], f"{path}.clientConfig")
    for index, rule in enumerate(hook.get("rules", ())):
        yield from _rule_errors(rule, f"{path}.rules[{index}]")
    for name in ("namespaceSelector", "objectSelector"):
        for index, term in enumerate(hook[name].get("matchExpressions", ())):
            yield from _expression_errors(term, f"{path}.{name}.matchExpressions[{index}]")


def _rule_errors(rule: Object, path: str) -> Iterator[Cause]:
    for name in ("operations", "apiGroups", "apiVersions", "resources"):
        values = rule.get(name, ())
        if not values:
            yield _required(f"{path}.{name}")
        elif len(values) > 1 and (wildcard := "*/*" if name == "resources" else "*") in values:
            yield invalid(f"{path}.{name}", values, f"if '{wildcard}' is present, it must be alone")
    for index, operation in enumerate(rule.get("operations", ())):
        yield from _choice(f"{path}.operations[{index}]", operation, _OPERATIONS)
    yield from _choice(f"{path}.scope", rule["scope"], ("*", "Cluster", "Namespaced"))


def _expression_errors(term: Object, path: str) -> Iterator[Cause]:
    operator = term["operator"]
    if operator not in {"In", "NotIn", "Exists", "DoesNotExist"}:
        yield invalid(f"{path}.operator", operator, "not a valid selector operator")
    elif operator in {"In", "NotIn"} and not term.get("values"):
        yield _required(f"{path}.values", "must be specified when `operator` is 'In' or 'NotIn'")
    elif operator not in {"In", "NotIn"} and term.get("values"):
        yield forbidden(f"{path}.values", f"may not be specified when `operator` is '{operator}'")


def _version_errors(versions: Sequence[str] | None, path: str) -> Iterator[Cause]:
    detail = f"must include at least one of {', '.join(REVIEW_VERSIONS)}"
    if not versions:
        yield _required(path, detail)
    elif not any(version in REVIEW_VERSIONS for version in versions):
        yield invalid(path, versions, detail)


def _client_errors(client: Object, path: str) -> Iterator[Cause]:
    url, service = client.get("url"), client.get("service")
    if (url is None) == (service is None):
        yield _required(path, "exactly one of url or service is required")
    elif service is None:
        if detail := _url_error(str(url)):
            yield Cause(f"{path}.url", "FieldValueInvalid", f"Invalid value: {detail}")
    else:
        yield from (
            _required(f"{path}.service.{name}")
            for name in ("name", "namespace")
            if not service.get(name)
        )
        if (port := service.get("port")) is not None and not 0 < port < 65536:
            yield invalid(f"{path}.service.port", port, "must be between 1 and 65535")
        if not _SERVICE_PATH.fullmatch(text := service.get("path") or ""):
            detail = "must start with '/', and each segment must be a lowercase DNS name"
            yield invalid(f"{path}.service.path", text, detail)


def _url_error(url: str) -> str:
    """The URL is not quoted, because it may contain a password."""
    expected = "expected a URL such as https://host:8443/path"
    try:
        parts = urlsplit(url)
        has_address = bool(parts.hostname) and parts.port != 0
    except ValueError:
        return expected
    if not has_address or not re.fullmatch(r"[!-~]+", url):
        return expected
    if parts.scheme != "https":
        return "'https' is the only allowed URL scheme"
    if "@" in parts.netloc or parts.query or parts.fragment:
        return "user information, query parameters and fragments are not permitted in the URL"
    return ""


def _required(path: str, detail: str = "") -> Cause:
    return Cause(path, "FieldValueRequired", f"Required value: {detail}".removesuffix(": "))


def _choice(path: str, value: Any, supported: Sequence[str]) -> Iterator[Cause]:
    if value not in supported:
        listed = ", ".join(map(compact_json, supported))
        message = f"Unsupported value: {compact_json(value)}: supported values: {listed}"
        yield Cause(path, "FieldValueNotSupported", message)
