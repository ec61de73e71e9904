"""Decides whether a host needs a reboot, for `machine reboot --if-required`.

The host only prints facts, so it may run any version of SwarmPy.
"""

import re
import shlex
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

SCRIPT = r"""
if [ -e /run/reboot-required ] || [ -e /run/reboot-needed ]; then echo requested; fi
# dnf exits with 1 both to request a reboot and after an error, so only its text is an answer.
# With repositories, it would need their file lists, which its cache usually lacks.
if command -v dnf >/dev/null; then
    answer=$(LC_ALL=C dnf -C --disablerepo='*' needs-restarting -r 2>&1) || case $answer in
    *"Reboot is required"*) echo requested ;;
    *) printf 'failed dnf needs-restarting: %s\n' "$(printf %s "$answer" | tr '\n' ' ')" ;;
    esac
fi
release=$(uname -r)
echo "running $release"
printf 'image %s\n' /boot/vmlinu[xz]-*
# The header of an x86 image names its build. An update may keep the name of the release.
image=/boot/vmlinuz-$release
if grep -qsaF "$release (" "$image"; then
    grep -qaF "$(uname -v)" "$image"
    case $? in
    0) ;;
    1) echo rebuilt ;;
    *) echo "failed cannot read $image" ;;
    esac
fi
# GRUB adds this parameter. Without it, GRUB's files say nothing about the next boot.
if grep -q BOOT_IMAGE= /proc/cmdline; then
    grubby --default-kernel | sed 's/^/grubby /'
    sed -n 's/^[a-z]/grubenv &/p' /boot/grub*/grubenv
    sed 's/^/grub /' /boot/grub*/grub.cfg
fi 2>/dev/null
true
"""
"""Each line of its output has the name of a fact, and then its value."""


def reason(output: str) -> str:
    """Return why a host with this output of `SCRIPT` needs a reboot, or ""."""
    facts = _read_facts(output)
    if facts["requested"]:
        return "its distribution asks for one"
    running = "".join(facts["running"])
    upcoming = (
        _release_of("".join(facts["grubby"]))
        or _release_of(_grub_default(facts["grub"], facts["grubenv"]))
        or _newest_release(running, facts["image"])
    )
    if upcoming != running:
        return f"it runs kernel {running}, and would boot {upcoming}"
    if facts["rebuilt"]:
        return f"another build of kernel {running} is installed"
    return ""


def failed_checks(output: str) -> list[str]:
    """Return the error of each check that gave no answer. Such a check requests no reboot."""
    return _read_facts(output)["failed"]


def _read_facts(output: str) -> defaultdict[str, list[str]]:
    facts = defaultdict[str, list[str]](list)
    for line in output.splitlines():
        name, _, value = line.partition(" ")
        facts[name].append(value)
    return facts


def _release_of(image: str) -> str:
    """Return the release in the path of a kernel image, or "" if it has none."""
    found = re.search(r"/vmlinu[xz]-(\d+\.\S+)$", image)
    return found[1] if found else ""


def _newest_release(running: str, images: Sequence[str]) -> str:
    """Ignore other flavors: Raspberry Pi OS installs one for each model."""
    releases = [one for one in map(_release_of, images) if _flavor(one) == _flavor(running)]
    return max([running, *releases], key=lambda one: [int(n) for n in re.findall(r"\d+", one)])


def _flavor(release: str) -> str:
    """Return "cloud-amd64" for "6.1.0-18-cloud-amd64"."""
    found = re.search(r"-([a-z].*)", release)
    return found[1] if found else ""


@dataclass(slots=True)
class _Entry:
    """An entry or a submenu of GRUB."""

    names: Sequence[str] = ()
    """Its position, its title and its id."""
    image: str = ""
    children: list[_Entry] = field(default_factory=list)


def _grub_default(config: Sequence[str], environment: Sequence[str]) -> str:
    """Return the image that a configuration from grub-mkconfig boots next, or "" if unknown."""
    variables: Mapping[str, str] = dict(line.partition("=")[::2] for line in environment)
    entry, default = _read_menu(config)
    if default == "${saved_entry}":
        default = variables.get("saved_entry", "")
    for name in (variables.get("next_entry") or default or "0").split(">"):
        entry = next((child for child in entry.children if name in child.names), _Entry())
    return entry.image


def _read_menu(config: Sequence[str]) -> tuple[_Entry, str]:
    """Return the top menu, and the last value of the variable `default`."""
    path = [_Entry()]
    default = ""
    for line in config:
        try:
            words = shlex.split(line, comments=True)
        except ValueError:  # a string that continues on the next line
            continue
        match words:
            case ["menuentry" | "submenu", title, *options, "{"]:
                entry = _Entry((str(len(path[-1].children)), title, *options[-1:]))
                path[-1].children.append(entry)
                path.append(entry)
            case ["}"] if len(path) > 1:
                path.pop()
            case ["linux" | "linuxefi" | "linux16", image, *_]:
                path[-1].image = image
            case ["set", assignment] if assignment.startswith("default="):
                default = assignment.removeprefix("default=")
    return path[0], default
