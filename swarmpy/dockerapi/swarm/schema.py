"""The JSON schemas of Docker's request bodies, and a decoder that reads them as Go does.

Keys match in any case, null is the same as absent, and unknown keys are ignored. The result has the
form that Docker returns: canonical keys, defaults filled in, and empty optional fields omitted.

Source: https://docs.docker.com/reference/api/engine/version/v1.52/
"""

import re
from dataclasses import dataclass
from typing import Any, Literal, NoReturn

from swarmpy.errors import InvalidInput

type Json = dict[str, Any]

INT32 = range(-(1 << 31), 1 << 31)
UINT32 = range(1 << 32)
INT = range(-(1 << 63), 1 << 63)
UINT = range(1 << 64)
_SURROGATE = re.compile("[\ud800-\udfff]")
_JSON_TYPES = {dict: "object", list: "array", str: "string", bool: "bool"}


@dataclass(frozen=True, slots=True)
class Field:
    kind: Any
    """str, bool, float, dict (of strings), a range, an Enum, a Struct, or a list of one kind."""
    omit: Literal["empty", "null", "never"] = "empty"
    default: Any = None
    """Replaces a null value."""


class Enum:
    """A string that matches in any case. The first value is the default."""

    def __init__(self, *values: str, message: str = "") -> None:
        """`message` is Docker's error for another value, with {} in its place."""
        self.values = values
        self.message = message


class Struct:
    def __init__(self, **fields: Any) -> None:
        self.fields = {name: _as_field(kind) for name, kind in fields.items()}
        self.names = {name.lower(): name for name in fields}


def _as_field(kind: Any) -> Field:
    if isinstance(kind, Field):
        return kind
    if isinstance(kind, Enum):
        return Field(kind, "never", "")
    return Field(kind, "null" if isinstance(kind, Struct) else "empty")


def optional(kind: Any) -> Field:
    """A field whose zero value differs from its absence."""
    return Field(kind, "null")


def always(kind: Any, default: Any) -> Field:
    return Field(kind, "never", default)


def decode(value: Any, kind: Any, path: str = "") -> Any:
    """Return `value` in canonical form. Raises InvalidInput if a type is wrong."""
    if isinstance(kind, Struct):
        return _decode_struct(value, kind, path)
    if isinstance(kind, list):
        items = _expect(value, list, path)
        return [decode(item, kind[0], f"{path}[{i}]") for i, item in enumerate(items)]
    if kind is dict:
        pairs = sorted(_expect(value, dict, path).items())
        return {decode(key, str): decode(item, str, f"{path}[{key}]") for key, item in pairs}
    return _decode_scalar(value, kind, path)


def _decode_scalar(value: Any, kind: Any, path: str) -> Any:
    if kind is str:
        text = _expect(value, str, path)
        return text if text.isascii() else _SURROGATE.sub("\ufffd", text)
    if kind is bool:
        return _expect(value, bool, path)
    if isinstance(kind, Enum):
        text = _expect(value, str, path).lower() or kind.values[0]
        if text not in kind.values:
            expected = ", ".join(filter(None, kind.values))
            general = f"invalid {path} {value!r}: expected {expected}"
            raise InvalidInput(kind.message.format(value) or general)
        return text
    return _decode_number(0 if value is None else value, kind, path)


def _decode_struct(value: Any, struct: Struct, path: str) -> Json:
    given = {
        struct.names[key.lower()]: item
        for key, item in _expect(value, dict, path).items()
        if item is not None and key.lower() in struct.names
    }
    result: Json = {}
    for name, field in struct.fields.items():
        item = given.get(name, field.default)
        if item is not None:
            item = decode(item, field.kind, f"{path}.{name}" if path else name)
        if item or field.omit == "never" or (item is not None and field.omit == "null"):
            result[name] = item
    return result


def _decode_number(value: Any, kind: Any, path: str) -> float:
    if kind is not float:
        if type(value) is not int or value not in kind:
            _reject(value, f"an integer from {kind[0]} to {kind[-1]}", path)
        return value
    if type(value) not in {int, float} or not -1e38 < value < 1e38:
        _reject(value, "a number", path)
    return int(value) if value == int(value) else float(value)


def _expect(value: Any, expected: type, path: str) -> Any:
    if value is None:
        return expected()
    if type(value) is not expected:
        _reject(value, _JSON_TYPES[expected], path)
    return value


def _reject(value: Any, expected: str, path: str) -> NoReturn:
    found = _JSON_TYPES.get(type(value)) or f"number {str(value)[:30]}"
    place = path or "the request body"
    raise InvalidInput(f"invalid JSON: cannot unmarshal {found} into {place}: expected {expected}")


LABELS = always(dict, {})
TEXT = always(str, "")
DRIVER = Struct(Name=str, Options=dict)
FILE = Struct(Name=TEXT, UID=TEXT, GID=TEXT, Mode=always(UINT32, 0))
MOUNT = Struct(
    Type=Enum("bind", "volume", "tmpfs", "npipe", "cluster", "image"),
    Source=str,
    Target=str,
    ReadOnly=bool,
    BindOptions=Struct(
        Propagation=Field(Enum("", "rprivate", "private", "rshared", "shared", "rslave", "slave")),
        NonRecursive=bool,
        CreateMountpoint=bool,
        ReadOnlyNonRecursive=bool,
        ReadOnlyForceRecursive=bool,
    ),
    VolumeOptions=Struct(NoCopy=bool, Labels=dict, Subpath=str, DriverConfig=DRIVER),
    TmpfsOptions=Struct(SizeBytes=INT, Mode=UINT32, Options=[[str]]),
)
PRIVILEGES = Struct(
    CredentialSpec=always(Struct(Config=TEXT, File=TEXT, Registry=TEXT), None),
    SELinuxContext=always(
        Struct(Disable=always(bool, default=False), User=TEXT, Role=TEXT, Type=TEXT, Level=TEXT),
        None,
    ),
    Seccomp=Struct(Mode=Enum("default", "unconfined", "custom"), Profile=str),
    AppArmor=Struct(Mode=Enum("default", "disabled")),
    NoNewPrivileges=always(bool, default=False),
)
CONTAINER_SPEC = Struct(
    Image=str,
    Labels=dict,
    Command=[str],
    Args=[str],
    Hostname=str,
    Env=[str],
    Dir=str,
    User=str,
    Groups=[str],
    Privileges=PRIVILEGES,
    Init=optional(bool),
    StopSignal=str,
    TTY=bool,
    OpenStdin=bool,
    ReadOnly=bool,
    Mounts=[MOUNT],
    StopGracePeriod=optional(INT),
    Healthcheck=Struct(
        Test=[str], Interval=INT, Timeout=INT, StartPeriod=INT, StartInterval=INT, Retries=UINT32
    ),
    Hosts=[str],
    DNSConfig=Struct(Nameservers=[str], Search=[str], Options=[str]),
    Secrets=[Struct(File=FILE, SecretID=TEXT, SecretName=TEXT)],
    Configs=[Struct(File=FILE, Runtime=Struct(), ConfigID=TEXT, ConfigName=TEXT)],
    Isolation=Enum("default", "process", "hyperv"),
    Sysctls=dict,
    CapabilityAdd=[str],
    CapabilityDrop=[str],
    Ulimits=[Struct(Name=TEXT, Hard=always(INT, 0), Soft=always(INT, 0))],
    OomScoreAdj=INT32,
)
GENERIC_RESOURCE = Struct(
    NamedResourceSpec=Struct(Kind=str, Value=str),
    DiscreteResourceSpec=Struct(Kind=str, Value=INT32),
)
ATTACHMENT = Struct(Target=str, Aliases=[str], DriverOpts=dict)
TASK_SPEC = Struct(
    ContainerSpec=CONTAINER_SPEC,
    PluginSpec=Struct(),
    NetworkAttachmentSpec=Struct(),
    Resources=Struct(
        Limits=Struct(NanoCPUs=INT, MemoryBytes=INT, Pids=INT),
        Reservations=Struct(NanoCPUs=INT, MemoryBytes=INT, GenericResources=[GENERIC_RESOURCE]),
        SwapBytes=optional(range(-1, 1 << 62)),
        MemorySwappiness=optional(range(-1, 101)),
    ),
    RestartPolicy=Struct(
        Condition=Enum("any", "on-failure", "none", message='invalid RestartCondition: "{}"'),
        Delay=optional(INT),
        MaxAttempts=always(UINT32, 0),
        Window=optional(INT),
    ),
    Placement=Struct(
        Constraints=[str],
        Preferences=[Struct(Spread=Struct(SpreadDescriptor=TEXT))],
        MaxReplicas=UINT32,
        Platforms=[Struct(Architecture=str, OS=str)],
    ),
    Networks=[ATTACHMENT],
    LogDriver=DRIVER,
    ForceUpdate=always(UINT, 0),
    Runtime=Enum("container", "plugin", "attachment"),
)
UPDATE_CONFIG = Struct(
    Parallelism=always(UINT, 0),
    Delay=INT,
    FailureAction=Enum(
        "pause", "continue", "rollback", message="unrecognized update failure action {}"
    ),
    Monitor=INT,
    MaxFailureRatio=always(float, 0),
    Order=Enum("stop-first", "start-first", message="unrecognized update order {}"),
)
PORT = Struct(
    Name=str,
    Protocol=Enum("tcp", "udp", "sctp"),
    TargetPort=UINT32,
    PublishedPort=UINT32,
    PublishMode=Enum("ingress", "host"),
)
SERVICE_SPEC = Struct(
    Name=str,
    Labels=LABELS,
    TaskTemplate=always(TASK_SPEC, {}),
    Mode=always(
        Struct(
            Replicated=Struct(Replicas=always(UINT, 1)),
            Global=Struct(),
            ReplicatedJob=Struct(MaxConcurrent=always(UINT, 1), TotalCompletions=optional(UINT)),
            GlobalJob=Struct(),
        ),
        {},
    ),
    UpdateConfig=UPDATE_CONFIG,
    RollbackConfig=UPDATE_CONFIG,
    Networks=[ATTACHMENT],
    EndpointSpec=Struct(Mode=Enum("vip", "dnsrr"), Ports=[PORT]),
)
FILE_SPEC = Struct(Name=TEXT, Labels=LABELS, Data=str, Driver=DRIVER, Templating=DRIVER)
NODE_SPEC = Struct(Name=str, Labels=LABELS, Role=TEXT, Availability=TEXT)
NETWORK_SPEC = Struct(
    Name=TEXT,
    Driver=str,
    Scope=str,
    EnableIPv4=optional(bool),
    EnableIPv6=bool,
    IPAM=Struct(
        Driver=str,
        Options=dict,
        Config=[Struct(Subnet=str, IPRange=str, Gateway=str, AuxiliaryAddresses=dict)],
    ),
    Internal=bool,
    Attachable=bool,
    Ingress=bool,
    ConfigOnly=bool,
    ConfigFrom=Struct(Network=str),
    Options=dict,
    Labels=LABELS,
)
SWARM_SPEC = Struct(
    Name=str,
    Labels=LABELS,
    Orchestration=always(Struct(TaskHistoryRetentionLimit=optional(INT32)), {}),
    Raft=always(
        Struct(
            SnapshotInterval=UINT,
            KeepOldSnapshots=optional(UINT),
            LogEntriesForSlowFollowers=UINT,
            ElectionTick=UINT32,
            HeartbeatTick=UINT32,
        ),
        {},
    ),
    Dispatcher=always(Struct(HeartbeatPeriod=INT), {}),
    CAConfig=always(
        Struct(
            NodeCertExpiry=INT,
            ExternalCAs=[Struct()],
            SigningCACert=str,
            SigningCAKey=str,
            ForceRotate=UINT,
        ),
        {},
    ),
    TaskDefaults=always(Struct(LogDriver=DRIVER), {}),
    EncryptionConfig=always(Struct(AutoLockManagers=bool), {}),
)


def decode_service_spec(value: Any) -> Json:
    """Decode a ServiceSpec, and fill in the defaults that depend on other fields."""
    spec: Json = decode(value, SERVICE_SPEC)
    mode = spec["Mode"]
    if len(mode) > 1:
        raise InvalidInput("must specify only one service mode")
    if not mode:
        mode["Replicated"] = {"Replicas": 1}
    if job := mode.get("ReplicatedJob"):
        job.setdefault("TotalCompletions", job["MaxConcurrent"])
    for mount in spec["TaskTemplate"].get("ContainerSpec", {}).get("Mounts", ()):
        if options := mount.pop("BindOptions", None):
            mount["BindOptions"] = {"Propagation": "rprivate", **options}
    return spec
