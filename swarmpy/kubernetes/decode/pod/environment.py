"""A container's environment: values, keys of ConfigMaps and Secrets, and what the pod itself is."""

from __future__ import annotations

from collections.abc import Mapping

from swarmpy.kubernetes.decode.pod.amounts import read_amount
from swarmpy.kubernetes.decode.pod.downward_api import literal, read_field
from swarmpy.kubernetes.decode.pod.references import read_reference
from swarmpy.kubernetes.decode.pod.scope import PodScope
from swarmpy.manifest.reader import Reader
from swarmpy.pb.specs_pb2 import ContainerSpec, EnvironmentSource


def read_environment(item: Reader, container: ContainerSpec, scope: PodScope) -> None:
    """Fill in what `env` and `envFrom` say."""
    for variable in item.readers("env"):
        name = variable.text("name")
        if not name or "=" in name:
            variable.fault("name", f"found {name!r}", "the variable's name, without '='")
        source = variable.section("valueFrom")
        if source is None:
            container.environment[name] = literal(variable.text("value"))
        else:
            if variable.has("value"):
                variable.fault("value", "is there, and valueFrom is, too", "one of them")
            _read_source(name, source, container, scope)
    for section in item.readers("envFrom"):
        found = EnvironmentSource(prefix=section.text("prefix"))
        _refer(section, found, scope, "configMapRef", "secretRef")
        container.environment_from.append(found)


def _read_source(name: str, source: Reader, container: ContainerSpec, scope: PodScope) -> None:
    if source.has("fieldRef"):
        field = source.section("fieldRef")
        container.environment[name] = read_field(field, scope) if field else ""
    elif source.has("resourceFieldRef"):
        amount = source.section("resourceFieldRef")
        if amount is not None:
            tell = read_amount(amount, own=container.name)

            def fill(containers: Mapping[str, ContainerSpec]) -> None:
                containers[container.name].environment[name] = tell(containers)

            scope.later.append(fill)
    else:
        found = EnvironmentSource(variable=name)
        _refer(source, found, scope, "configMapKeyRef", "secretKeyRef")
        container.environment_from.append(found)
    source.done({"fileKeyRef": "name a ConfigMap or a Secret"})


def _refer(
    source: Reader, found: EnvironmentSource, scope: PodScope, config: str, secret: str
) -> None:
    given = [key for key in (config, secret) if source.has(key)]
    if len(given) != 1:
        what = "names both" if given else "names nothing"
        source.problems.add(source.place, source.path, what, f"one of {config} and {secret}")
        return
    section = source.section(given[0])
    assert section is not None, "it is there"
    reference = read_reference(section, scope.namespace)
    if found.variable:
        reference.key = section.text("key")
        if not reference.key:
            section.fault("key", "is missing", "one of its keys", "write it")
    found.optional = section.boolean("optional")
    section.done()
    (found.config if given[0] == config else found.secret).CopyFrom(reference)
