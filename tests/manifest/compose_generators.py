"""Seeded generators of Compose services, for comparison with `docker-compose config`.

They avoid only the differences that docs/reference/compose.md lists.
"""

import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from random import Random

ENVIRONMENT = {"A": "set", "EMPTY": "", "TRICKY": "null $A ${B} 'q' #c", "NUMBER": "010"}


@dataclass(frozen=True)
class Case:
    """One service. `keys` and `override` are the contents of YAML flow mappings."""

    keys: str
    override: str = ""
    extends: bool = False
    """Apply `override` through `extends` instead of a second file."""
    env_files: Sequence[str] = field(default_factory=tuple)
    """Contents of the files that `keys` refers to as @0, @1, ..."""


def _text(rng: Random, pieces: Sequence[str], most: int) -> str:
    return "".join(rng.choices(pieces, k=rng.randint(0, most)))


def _list(rng: Random, item: Callable[[Random], str], most: int = 3) -> str:
    return f"[{', '.join(item(rng) for _ in range(rng.randint(1, most)))}]"


def _with_extra(item: Callable[[Random], str], extra: str) -> Callable[[Random], str]:
    """Return a generator of lists with one random item and, sometimes, `extra`."""
    return lambda rng: f"[{item(rng)}{rng.choice(['', f', {extra}'])}]"


def _template(rng: Random, depth: int = 0) -> str:
    parts = []
    for _ in range(rng.randint(0, 3)):
        name = rng.choice([*ENVIRONMENT, "UNSET", "X", "Y"])
        kind = rng.random()
        if kind < 0.4 and depth < 3:
            operator = rng.choice([":-", "-", ":+", "+"] * 8 + [":?", "?"])
            parts.append(f"${{{name}{operator}{_template(rng, depth + 1)}}}")
        elif kind < 0.6:
            parts.append(rng.choice([f"${name}", f"${{{name}}}"]))
        else:
            pieces = ["a", " ", "$$", "$ ", "$1", "-", "?", ":", "+", "é", "{k:1}", "}", "{{a}}"]
            parts.append(rng.choice(pieces * 3 + ["{", "{}", "\n", "$"]))
    return "".join(parts)


def interpolation(rng: Random) -> Case:
    return Case(f"labels: {{v: {json.dumps(_template(rng))}}}")


def _env_line(rng: Random) -> str:
    name = rng.choice(["X", "Y", "A", "OWN", "a.b-c", "1st", "list[0]", "größe", "exported"])
    start = rng.choice(["", "", "", "export ", "  ", "\t", "\n", "# it's\n", "export\t"])
    if rng.random() < 0.1:
        return start + name
    common = [
        "a",
        " ",
        "#",
        " #",
        "=",
        "é",
        "$X",
        "${Y:-d}",
        "$A",
        "$OWN",
        "$$",
        "`",
        "\t",
        "\u2028",
    ]
    escapes = ["\\n", "\\t", "\\\\", "\\$A", "\\a", "\\q", "\\0101", "\\07", "\\x41", "\n", "\r\n"]
    quote = rng.choice(["", "'", '"'])
    if quote:
        other = "'" if quote == '"' else '"'
        value = _text(rng, [*common, *escapes, other, f"\\{quote}", f"\\{other}"], 6)
        value = quote + value + quote + rng.choice(["", "", " # c", "#c", " ", " Z=1"])
    else:
        reference = _template(rng, 2).replace("{{", "{ {")  # {{ starts a Swarm template
        value = _text(rng, [*common, *escapes[:-2], "a'", 'a"', reference], 5)
    return start + name + rng.choice(["=", "=", "=", " = ", ": ", "=\t"]) + value


def _env_file(rng: Random) -> str:
    end = rng.choice(["\n", "\r\n"])
    lines = "".join(_env_line(rng) + end for _ in range(rng.randint(1, 4)))
    return rng.choice(["", "", "\ufeff"]) + lines


def env_files(rng: Random) -> Case:
    keys = rng.choice(
        [
            "env_file: [@0, @1]",
            "env_file: [@0, @1], environment: {OWN: own, A: mine, Y: null}",
            "label_file: [@0, @1]",
        ]
    )
    return Case(keys, env_files=[_env_file(rng), _env_file(rng)])


def raw_env_files(rng: Random) -> Case:
    values = ["a", " ", "#", '"', "'", "$A", "\\n", "="]
    lines = [
        rng.choice(["", " ", "#", " #"]) + rng.choice(["A", "X", f"Y={_text(rng, values, 5)}"])
        for _ in range(3)
    ]
    text = rng.choice(["\n", "\r\n"]).join(lines)
    return Case("env_file: [{path: @0, format: raw}]", env_files=[text])


def _shell_piece(rng: Random) -> str:
    inner = ["a", " ", "\\n", "\\ ", "\\$$", "\\\\", ";", ">", "#", "$$X", "é", "\\q"]
    kind = rng.random()
    if kind < 0.4:
        left, right, extra = rng.choice(
            [
                ('"', '"', ["'", '\\"', "(", "`"]),
                ("'", "'", ['"', "\\", ")"]),
                ("`", "`", ["'", '"', "(", "\\`"]),
                ("$$(", ")", ["'", '"', "`", "\\)"]),
            ]
        )
        return left + _text(rng, inner + extra, 4) + right
    if kind < 0.45:
        return rng.choice([";", "&&", "|", ">", "2>", "<", "2>&1"])
    return rng.choice(["a", "2", " ", " ", " ", "\t", "\n", "\\n", "\\t", "\\ ", '\\"', "#", "\\;"])


def commands(rng: Random) -> Case:
    line = "".join(_shell_piece(rng) for _ in range(rng.randint(0, 8)))
    return Case(f"{rng.choice(['command', 'entrypoint'])}: {json.dumps(line)}")


def _unquoted_scalar(rng: Random) -> str:
    if rng.random() < 0.2:
        date = rng.choice(["2024-02-29", "2023-02-29", "2024-1-2"])
        times = ["", "T1:02:03Z", "t10:20:30.50+02:00", " 1:2:3", "T10:20:30", " 10:20:30.000"]
        return rng.choice([date + rng.choice(times), "True", "FALSE", "yes", "off", "~", "22:22"])
    pieces = ["0", "1", "7", "8", "00", "10", "999", "123456", ".", ".", "_", "e", "E-", "f"]
    start = rng.choice(["", "", "", "-", "+"]) + rng.choice(["0", "1", ".", "0x", "0o", "0b", "9"])
    return start + _text(rng, pieces, 4)


def scalars(rng: Random) -> Case:
    key = rng.choice(["environment", "labels"])
    return Case(f"{key}: {{v: {_unquoted_scalar(rng)} }}")


def _port(rng: Random) -> str:
    target = rng.choice([80, 81, 443])
    published = rng.choice([8080, 8081, target])
    if rng.random() < 0.25:
        extra = ["", "protocol: udp", "protocol: tcp", "mode: ingress", "host_ip: 10.0.0.5"]
        number = rng.choice([str(published), f"'{published}'"])
        return f"{{target: {target}, published: {number}, {rng.choice(extra)}}}"
    host = rng.choice(["", "", "0.0.0.0:", "[::]:", "10.0.0.5:", "[fd00::1]:", "127.0.0.1:", ":"])
    numbers = rng.choice(
        [
            f"{host}{published}:{target}",
            f"{host}{published}-{published + 1}:{target}-{target + 1}",
            f"{host}0{published}:{target}",
            f"{host}:{target}",
            f"{target}-{target + 2}",
        ]
    )
    protocol = rng.choice(["", "", "/tcp", "/UDP", "/udp", "/Tcp", "/sctp", "/"])
    return rng.choice([f"'{numbers}{protocol}'"] * 9 + [str(target)])


def ports(rng: Random) -> Case:
    port = _port(rng)
    return Case(f"ports: [{port}{rng.choice(['', f', {port}'])}]")


def _mount(rng: Random) -> str:
    target = rng.choice(["/data", "/data/", "/etc//app", "/etc/app", "/x/../data", "/srv/./a"])
    path = rng.choice([".", "./a", "../a/", "/var/a", "~/a", "~", ".hidden", "./a b"])
    options = rng.choice(["", "", ":ro", ":rw", ":ro,z", ":ro,rw", ":cached", ":other"])
    return rng.choice(
        [
            f"'{target}'",
            f"'data:{target}{rng.choice([options, ':nocopy', ':ro,nocopy'])}'",
            f"'{path}:{target}{rng.choice([options, ':rshared', ':rslave,shared'])}'",
            f"{{type: bind, source: '{path}', target: /long, read_only: {_boolean(rng)}}}",
            "{type: volume, source: data, target: /long, volume: {nocopy: true}}",
            f"{{type: tmpfs, target: /long, tmpfs: {{size: {_size(rng)}, mode: {_mode(rng)}}}}}",
        ]
    )


def mounts(rng: Random) -> Case:
    return Case(f"volumes: {_list(rng, _mount, 2)}")


def _boolean(rng: Random) -> str:
    return rng.choice(["true", "false", "True", "'true'", "'FALSE'", "yes", "'no'", "On", "tRue"])


def _size(rng: Random) -> str:
    number = rng.choice(["64", "7.5", "8.25", ".7e1", "10.", "+20", "010", "1e2", "1_0"])
    unit = rng.choice(["m", "M", "mb", "MB", "MiB", "g", "Gb", "gib", "t", " m", " GB"])
    return rng.choice(
        [f"'{number}{unit}'"] * 5 + ["67108864", "'67108864'", "0x4000000", "9_000_000"]
    )


def _duration(rng: Random) -> str:
    def part() -> str:
        number = rng.choice(["0", "1", "10", "1.5", ".5", "2.", "007"])
        return number + rng.choice(["us", "µs", "ms", "s", "s", "m", "h"])

    several = rng.choice(["", "", "+"]) + "".join(part() for _ in range(rng.randint(1, 3)))
    return rng.choice([several] * 6 + ["'0'", "0s", "1d", "1w", "2000ns"])


def _mode(rng: Random) -> str:
    mode = rng.choice([0, 0o400, 0o440, 0o644, 0o755, 0o1777, 0o4755, rng.randrange(0o10000)])
    return rng.choice([f"0{mode:o}", f"0o{mode:o}", str(mode), hex(mode)])


def _file(rng: Random, directory: str) -> str:
    source = rng.choice(["one", "two"])
    mode = rng.choice([_mode(rng), _mode(rng), "'0440'", "'400'", "'0'", "'${UNSET:-440}'"])
    target = rng.choice(["", f"target: /{directory}/f", "target: f"])
    return rng.choice([source, f"{{source: {source}, mode: {mode}, {target}}}"])


def _capability(rng: Random) -> str:
    return rng.choice(["all", "ALL", "net_admin", "NET_ADMIN", "CAP_CHOWN", "cap_kill", "Sys_Time"])


def _host(rng: Random) -> str:
    address = rng.choice(["10.0.0.1", "::1", "[::1]", "host-gateway", "10.0.0.2,10.0.0.3"])
    return f"'{rng.choice(['db', 'a.example'])}{rng.choice(':=')}{address}'"


def _pairs(rng: Random, names: Sequence[str]) -> str:
    chosen = {
        name: rng.choice(["a", "b", "", None]) for name in rng.sample(names, rng.randint(0, 2))
    }
    if rng.random() < 0.5:
        return json.dumps(chosen)
    return json.dumps(
        [name if value is None else f"{name}={value}" for name, value in chosen.items()]
    )


def _one_of(*choices: str) -> Callable[[Random], str]:
    return lambda rng: rng.choice(choices)


_ARGUMENTS = _one_of("[a, b]", "c d", "[]", "''", "[c]", "[--bind, :80, ?q]", "'$EMPTY'")
VALUES: dict[str, Callable[[Random], str]] = {
    "command": _ARGUMENTS,
    "entrypoint": _ARGUMENTS,
    "environment": lambda rng: _pairs(rng, ["A", "X", "test", "build", "dns"]),
    "labels": lambda rng: _pairs(rng, ["a", "command", "args"]),
    "sysctls": _one_of("[net.a=1]", "{net.a: 02}", "{net.b: 1.50}"),
    "user": _one_of("a", "b", "''", "'$NUMBER'"),
    "tty": _boolean,
    "ports": _with_extra(
        _one_of(
            "80",
            "'81:80'",
            "'81:80/TCP'",
            "'0.0.0.0:81:80'",
            "'90-91:90-91'",
            "'90:90'",
            "'81:80/udp'",
            "{target: 80, published: '81', mode: host}",
        ),
        "443",
    ),
    "volumes": _with_extra(_mount, "/extra"),
    "tmpfs": _one_of("/t", "[/u]", "['/v:size=1024']", "['/v:size=2048', '/w:ro,mode=700']"),
    "secrets": _with_extra(lambda rng: _file(rng, "keys"), "{source: one, target: /extra}"),
    "configs": _with_extra(lambda rng: _file(rng, "etc"), "{source: one, target: /other}"),
    "devices": lambda rng: _list(rng, _one_of("/dev/a", "'/dev/b:/dev/a'", "'/dev/c:/dev/d:r'"), 1),
    "cap_add": lambda rng: _list(rng, _capability),
    "cap_drop": lambda rng: _list(rng, _capability),
    "dns": _one_of("10.0.0.1", "[10.0.0.2, 10.0.0.1]", "[]"),
    "extra_hosts": lambda rng: rng.choice([f"[{_host(rng)}]", "{db: [10.0.0.9, '[::2]']}"]),
    "stop_grace_period": _duration,
    "shm_size": _size,
    "mem_limit": _size,
    "cpus": _one_of("0.5", "'1.5'", "2", "1e-1", "'$NUMBER'"),
    "healthcheck": lambda rng: rng.choice(
        [
            f"{{test: a b, interval: {_duration(rng)}}}",
            "{test: [CMD-SHELL, check, -q], retries: 010}",
            "{test: [CMD, c], retries: '$NUMBER'}",
            f"{{disable: {_boolean(rng)}}}",
        ]
    ),
    "ulimits": _one_of("{nofile: 5}", "{nofile: {soft: 1, hard: 9999999999}}", "{memlock: -1}"),
    "logging": _one_of("{driver: a, options: {x: 1}}", "{driver: b}", "{options: {y: 1.0}}"),
    "networks": _one_of("[front]", "{back: null}", "[]", "{front: {aliases: [x]}}"),
    "depends_on": _one_of("[db]", "{db: {condition: service_healthy}}", "[]"),
    "deploy": _one_of(
        "{replicas: 0}",
        "{replicas: '3'}",
        "{placement: {constraints: [node.role==worker]}}",
        "{placement: {constraints: [node.labels.a==b, node.role==worker]}}",
    ),
}
_NOT_NULLABLE = {"logging", "networks", "depends_on"}  # the reference fails on these


def spellings(rng: Random) -> Case:
    return Case(", ".join(f"{key}: {VALUES[key](rng)}" for key in rng.sample(list(VALUES), 3)))


def _merged(rng: Random, *, extends: bool) -> Case:
    keys = rng.sample(list(VALUES), 4)
    base = [f"{key}: {VALUES[key](rng)}" for key in keys[:3]]
    override = [f"{keys[3]}: {VALUES[keys[3]](rng)}"]
    for key in keys[:3]:
        value = VALUES[key](rng)
        null = value if key in _NOT_NULLABLE else "null"
        chosen = rng.choice([value] * 5 + [null, "!reset null", f"!override {value}"])
        override.append(f"{key}: {chosen}")
    return Case(", ".join(base), ", ".join(override), extends=extends)


def overrides(rng: Random) -> Case:
    return _merged(rng, extends=False)


def extensions(rng: Random) -> Case:
    return _merged(rng, extends=True)
