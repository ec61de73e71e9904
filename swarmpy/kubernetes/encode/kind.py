"""Describes a resource type: its names, the store tables it is built from, and its columns."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from swarmpy.core.auth.resources import RESOURCES
from swarmpy.core.model.kubernetes.kubernetes_object import TABLE, object_of
from swarmpy.kubernetes.encode.cluster import DEFAULT_NAMESPACE, ClusterView, Object
from swarmpy.kubernetes.encode.stored import serve
from swarmpy.kubernetes.machinery.schema import Schema
from swarmpy.pb.objects_pb2 import KubernetesObject

Cell = Callable[[Object, float], str]
"""(object, current time in seconds since the Unix epoch) -> cell text."""
Name = tuple[str, str]
"""An object's namespace, which is empty at cluster scope, and its name."""


def name_of_view(view: Object) -> Name:
    return view["metadata"].get("namespace", ""), view["metadata"]["name"]


@dataclass(frozen=True, slots=True)
class Column:
    header: str
    cell: Cell
    wide: bool = False
    """Only with `-o wide`."""


@dataclass(frozen=True, slots=True)
class ScalePaths:
    """The fields of a custom resource behind its scale subresource, such as "spec.size"."""

    replicas: str
    status_replicas: str
    selector: str


@dataclass(frozen=True, slots=True)
class CustomVersion:
    schema: Schema
    has_status: bool
    """Whether `status` is a subresource, which writes of the object itself cannot change."""
    scale: ScalePaths | None = None
    selectable_fields: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Entry:
    """An object as clients read it, and what it is made from."""

    object: Object
    row: KubernetesObject | None
    """None if the object is only a view."""
    view: Object | None
    """The view of the native object, whose uid is the native ID. None if there is none."""

    @property
    def native_id(self) -> str:
        """Return the ID of the service, task or other native object, or "" if there is none."""
        return str(self.view["metadata"]["uid"]) if self.view else ""


def no_views(_swarm: ClusterView) -> Iterable[Object]:
    """The `views` of a kind that exists only as stored objects."""
    return ()


@dataclass(frozen=True, slots=True)
class ResourceType:
    name: str
    """The `kind` of a manifest, such as "Deployment"."""
    plural: str
    api_version: str
    views: Callable[[ClusterView], Iterable[Object]]
    """Computes objects from the swarm's own. A stored object hides the view with its name."""
    columns: tuple[Column, ...]
    short_names: tuple[str, ...] = ()
    has_namespace: bool = True
    in_all: bool = False
    """Whether `get all` shows it."""
    is_stored: bool = True
    """Whether clients can store objects of this kind. If not, there are only views."""
    other_versions: tuple[str, ...] = ()
    """Further values of `apiVersion`, for a kind that has no decoder to list them."""
    related_kinds: tuple[str, ...] = ()
    """Other stored kinds that its views need."""
    related_tables: tuple[str, ...] = ()
    """Tables that `status` needs. They have only what the caller may read for other reasons."""
    status: Callable[[ClusterView, Object], Object] | None = None
    """Computes the status of a stored object that has no view."""
    refusal: str = ""
    """Why objects of this kind are refused. `backend.py` has the one exception."""
    custom_versions: Mapping[str, CustomVersion] = field(default_factory=dict, compare=False)
    """The served versions of a custom resource. Empty for a built-in kind."""
    has_conversion_webhook: bool = False
    """If so, its objects are listed in the version in which each is stored; see `convert`."""
    singular: str = ""
    """The singular name of a custom resource."""
    categories: tuple[str, ...] = ()

    def objects(self, swarm: ClusterView) -> Iterable[Object]:
        """Return all objects of this kind."""
        return (entry.object for entry in self.entries(swarm))

    def entries(self, swarm: ClusterView) -> Iterator[Entry]:
        """Yield the stored objects, and the views that do not belong to one of them."""
        rows = swarm.stored(self.group, self.name, tombstones=True)
        return self.combine(swarm, self.views(swarm), rows)

    def combine(
        self, swarm: ClusterView, computed: Iterable[Object], rows: Mapping[Name, KubernetesObject]
    ) -> Iterator[Entry]:
        """Like `entries`, for some views and the stored objects or tombstones with their names."""
        views: dict[Name, Object] = {}
        for view in computed:
            metadata, key = view["metadata"], name_of_view(view)
            row, pod_uid = rows.get(key), swarm.deleted_pod_uid(metadata["uid"])
            if swarm.is_leftover(metadata["uid"]):
                continue
            if pod_uid:
                if row is None or row.tombstone:
                    yield Entry(view | {"metadata": metadata | {"uid": pod_uid}}, None, view)
            elif row is None or (key[0] == DEFAULT_NAMESPACE and swarm.has_no_stack(view)):
                yield Entry(view, None, view)
            elif key not in views or "deletionTimestamp" not in metadata:
                views[key] = view
        for key, row in rows.items():
            if not row.tombstone:
                yield Entry(self._serve(swarm, row, views.get(key)), row, views.get(key))

    def _serve(self, swarm: ClusterView, row: KubernetesObject, view: Object | None) -> Object:
        if self.has_conversion_webhook:
            return object_of(row)
        if self.custom_versions:
            obj = {**object_of(row), "apiVersion": self.api_version}
            # Controllers that only react to a new generation must see the deletion start.
            obj["metadata"]["generation"] += bool(row.deleted_at_ms)
            return obj
        obj = serve(swarm, row, view)
        return obj | {"status": self.status(swarm, obj)} if self.status else obj

    @property
    def tables(self) -> tuple[str, ...]:
        """Return the store tables that its objects are built from."""
        resource = None if self.custom_versions else RESOURCES.get(self.plural)
        return (*(resource.tables if resource else ("stacks",)), *self.related_tables, TABLE)

    @property
    def group(self) -> str:
        """Return "apps" for "apps/v1", and "" for "v1"."""
        return self.api_version.rpartition("/")[0]

    @property
    def resource(self) -> str:
        """Return kubectl's prefix for an object's name, such as "deployment.apps" or "pod"."""
        return f"{self.name.lower()}.{self.group}".rstrip(".")

    def matches_name(self, text: str) -> bool:
        """Return whether `text` is one of this type's names, with or without its API group."""
        name, dot, group = text.lower().partition(".")
        is_name = name in {
            self.plural,
            self.name.lower(),
            self.singular or self.plural,
            *self.short_names,
        }
        return is_name and (not dot or group in {self.group, self.group.partition(".")[0]})
