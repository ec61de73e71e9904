#!/bin/sh
# Installs SwarmPy into its own Python environment. It never prompts, never starts or stops a node,
# and changes nothing when the same build is already installed.
#
# Each package is installed by its own copy of this script, to which an older copy passes its
# arguments. So the path of the script in the package and its options must stay.
set -eu

# Each release of uv fixes the Python builds that it downloads, and their checksums, so
# UV_VERSION must know PINNED_PYTHON.
UV_VERSION=0.14.1
PINNED_PYTHON=3.15.3
INSTALLER=swarmpy/daemon/install/install.sh
APT_LOCK_WAIT_S=600

usage() {
    cat <<'EOF'
Usage: install.sh [OPTION...] [SOURCE]

Install SwarmPy from SOURCE: a checkout, a wheel, an sdist or a git URL
(URL[@REF]). The default is the checkout that contains this script. The
dependencies get the versions that SOURCE pins in swarmpy/constraints.txt.

  --prefix DIR    Install into DIR/versions/VERSION. Default: /opt/swarmpy for
                  root, ~/.local/share/swarmpy otherwise.
  --bin-dir DIR   Link the swarmpy command into DIR. Default: /usr/local/bin for
                  root, ~/.local/bin otherwise, and PREFIX/bin with another prefix.
  --python PATH   The Python to use, 3.15 or newer. Default: that of the current
                  installation, one on the host, or else a pinned version that uv
                  downloads into the prefix.
  --python-archive FILE
                  Unpack this Python into the prefix and use it: a .tar.gz file
                  with python/bin/python3, for a host without internet access.
  --with-docker   Install Docker Engine if there is none: the distribution's, or
                  on RHEL and its rebuilds that of Docker's repository.
  --no-apt        Do not install system packages, with either apt-get or dnf.
  --no-compile    Do not compile the ingress router, which takes a few minutes.
  --no-advice     Do not print the next steps.
  --no-activate   Keep the current version, and print the new version's directory.

Exit codes: 0 success, 1 error, 2 usage error.
EOF
}

step() { printf '%s\n' "$*" >&2; }
warn() { step "warning: $*"; }
have() { command -v "$1" >/dev/null 2>&1; }

# fail MESSAGE HINT [EXIT_CODE]
fail() {
    step "error: $1"
    step "hint: $2"
    exit "${3:-1}"
}

# quietly COMMAND...: show the end of the command's output only if it fails.
quietly() {
    "$@" >"$work/output" 2>&1 && return
    tail -n 20 "$work/output" >&2
    return 1
}

parse_arguments() {
    source='' prefix='' bin_dir='' python='' python_archive=''
    with_docker='' packages=yes compile=yes activate=yes advice=yes
    while [ $# -gt 0 ]; do
        case $1 in
        --prefix=* | --bin-dir=* | --python=* | --python-archive=*) set_option "${1%%=*}" "${1#*=}" ;;
        --prefix | --bin-dir | --python | --python-archive) set_option "$1" "${2:-}" && shift ;;
        --with-docker) with_docker=yes ;;
        --no-apt) packages='' ;;
        --no-compile) compile='' ;;
        --no-advice) advice='' ;;
        --no-activate) activate='' ;;
        -h | --help) usage && exit ;;
        -*) fail "unknown option $1" "see install.sh --help" 2 ;;
        *)
            [ -z "$source" ] || fail "more than one source: $source and $1" "give only one" 2
            source=$1
            ;;
        esac
        shift
    done
    [ -z "$python" ] || [ -z "$python_archive" ] ||
        fail "--python and --python-archive cannot be combined" "give only one" 2
}

set_option() {
    case $2 in "" | --*) fail "$1 needs a value" "see install.sh --help" 2 ;; esac
    case $1 in
    --prefix) prefix=$(realpath -m -- "$2") ;;
    --bin-dir) bin_dir=$(realpath -m -- "$2") ;;
    --python)
        python=$(command -v "$2") || fail "--python $2: not found" "give the path of a Python" 2
        python=$(realpath -s -- "$python")
        is_supported "$python" || fail "$python is not Python 3.15 or newer" "use another --python" 2
        ;;
    --python-archive)
        [ -f "$2" ] && [ -r "$2" ] ||
            fail "--python-archive $2: cannot read that file" "check the path of the archive" 2
        python_archive=$(realpath -- "$2")
        ;;
    esac
}

choose_directories() {
    if [ "$(id -u)" = 0 ]; then
        default_prefix=/opt/swarmpy default_bin_dir=/usr/local/bin
    else
        default_prefix=${XDG_DATA_HOME:-$HOME/.local/share}/swarmpy default_bin_dir=$HOME/.local/bin
    fi
    default_prefix=$(realpath -m -- "$default_prefix")
    prefix=${prefix:-$default_prefix}
    [ "$prefix" = "$default_prefix" ] || default_bin_dir=$prefix/bin
    bin_dir=${bin_dir:-$default_bin_dir}
    case $prefix in
    *[[:space:]:]*) fail "the prefix '$prefix' contains a space or a colon" "use another --prefix" 2 ;;
    esac
}

# Sets `kind`, and makes `source` an absolute path or a URL in pip's syntax.
classify_source() {
    if [ -z "$source" ]; then
        source=$(realpath -m -- "$(dirname "$(realpath -m -- "$0")")/../../..")
        [ -f "$source/$INSTALLER" ] && [ -f "$source/pyproject.toml" ] ||
            fail "no source was given, and this script is not in a checkout" \
                "give a checkout, a wheel or a git URL" 2
    fi
    if [ -d "$source" ]; then
        kind=checkout source=$(realpath -- "$source")
        [ -f "$source/pyproject.toml" ] && [ -d "$source/swarmpy" ] ||
            fail "$source is not a checkout of SwarmPy" "give the directory with pyproject.toml" 2
        return
    fi
    case $source in
    *://*.whl | *://*.tar.gz) kind=url ;;
    git+*://*) kind=git ;;
    *://*) kind=git source=git+$source ;;
    *.whl | *.tar.gz)
        [ -f "$source" ] || fail "$source: no such file" "check the path of the package" 2
        case $source in *.whl) kind=wheel ;; *) kind=sdist ;; esac
        source=$(realpath -- "$source")
        ;;
    *@*:*) kind=git source=git+ssh://${source%%:*}/${source#*:} ;;
    *) fail "$source is not a checkout, a wheel, an sdist or a git URL" "see install.sh --help" 2 ;;
    esac
}

is_supported() { "$1" -I -c 'import sys; sys.exit(sys.version_info < (3, 15))' 2>/dev/null; }
is_final() { "$1" -I -c 'import sys; sys.exit(sys.version_info.releaselevel != "final")'; }
has_venv() { "$1" -I -c 'import ensurepip, venv' 2>/dev/null; }
has_headers() {
    [ -e "$("$python" -I -c 'import sysconfig; print(sysconfig.get_path("include"))')/Python.h" ]
}

# Sets `manager` to apt-get, dnf or nothing, and `distribution` to the ID in os-release.
detect_system() {
    manager='' distribution=''
    if have dnf && { [ -e /etc/redhat-release ] || ! have apt-get; }; then
        manager=dnf
    elif have apt-get; then
        manager=apt-get
    fi
    [ ! -r /etc/os-release ] || distribution=$(sed -n 's/^ID=//p' /etc/os-release | tr -d "\"'")
}

can_install() { [ -n "$packages" ] && [ -n "$manager" ] && [ "$(id -u)" = 0 ]; }

# apt_get ARGUMENT...: waits for apt's locks, which cloud-init holds on a new server. apt's own
# DPkg::Lock::Timeout does not cover the locks of the package lists and of the download cache.
apt_get() {
    waited_s=0
    # needrestart, which Ubuntu runs after each installation, must not restart the node.
    until LC_ALL=C DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 \
        apt-get "$@" >"$work/output" 2>&1; do
        if ! lock=$(grep -m 1 '^E: Could not get lock' "$work/output"); then
            tail -n 20 "$work/output" >&2
            return 1
        fi
        [ "$waited_s" -lt "$APT_LOCK_WAIT_S" ] ||
            fail "apt is still locked after $APT_LOCK_WAIT_S s: ${lock#E: }" \
                "run the command again when that process has finished"
        [ "$waited_s" != 0 ] || step "Waiting for another process to release apt's lock"
        sleep 1
        waited_s=$((waited_s + 1))
    done
}

update_apt() {
    [ -z "${apt_updated:-}" ] || return 0
    apt_updated=yes
    apt_get update || warn "apt-get update failed"
}

# is_available PACKAGE: whether it can be installed. With apt, sets `candidate` to its upstream version.
is_available() {
    candidate=''
    can_install || return 1
    if [ "$manager" = dnf ]; then
        dnf -q -y list "$1" >/dev/null 2>&1
        return
    fi
    update_apt
    # apt treats an unknown name as a regular expression, and then lists other packages.
    candidate=$(LC_ALL=C apt-cache policy "$1" 2>/dev/null |
        sed -n "/^$1:\$/,/Candidate:/s/^ *Candidate: \\([0-9]*:\\)\\{0,1\\}\\([0-9][^-]*\\).*/\\2/p")
    [ -n "$candidate" ]
}

# install_packages [--no-install-recommends] PACKAGE...: returns 1 if that is impossible or fails.
install_packages() {
    can_install || return 1
    minimal=''
    [ "$1" != --no-install-recommends ] || { minimal=$1 && shift; }
    [ "$manager" = dnf ] || update_apt
    step "Installing $*"
    if [ "$manager" = dnf ]; then # it waits for its locks by itself
        quietly dnf install -y ${minimal:+--setopt=install_weak_deps=False} "$@"
    else
        apt_get install -y ${minimal:+"$minimal"} "$@"
    fi
}

# install_hint PACKAGE
install_hint() {
    if [ -n "$manager" ]; then
        printf 'as root, run: %s install %s' "$manager" "$1"
    else
        printf "install %s with the system's package manager" "$1"
    fi
}

# require_package PACKAGE PROBLEM
require_package() { install_packages "$1" || fail "$2" "$(install_hint "$1")"; }

# Sets `python` to the Python of the current installation, or to another one on the host.
# An unpacked archive is still there if the node has gone back to a version with an older Python.
find_python() {
    python=$(realpath -m "$prefix/current/bin/python")
    case $python in
    "$prefix"/uv-python/cpython-*) ;; # uv has downloaded it, so it follows the pin
    *) ! is_supported "$python" || return 0 ;;
    esac
    for name in /usr/bin/python3.15 python3.15 /usr/bin/python3 python3 \
        "$prefix"/uv-python/archive-*/bin/python3; do
        if python=$(command -v "$name") && is_supported "$python" && is_final "$python"; then
            return 0
        fi
    done
    return 1
}

# Sets `staging`, a directory for a Python that is not checked yet. TMPDIR may not allow programs.
create_staging() {
    lock_prefix
    staging=$prefix/.new-python
    rm -rf "$staging"
    mkdir "$staging"
}

# keep_python DIRECTORY NAME: moves a Python from `staging` into the prefix, and sets `python`.
keep_python() {
    mkdir -p "$prefix/uv-python"
    rm -rf "$prefix/uv-python/$2" # it is damaged, or it would have been used
    sync -f "$1"
    mv "$1" "$prefix/uv-python/$2"
    rm -rf "$staging"
    staging=''
    python=$prefix/uv-python/$2/bin/python3
}

# check_python DIRECTORY: fails with the reason on stdout unless SwarmPy can run on that Python.
check_python() {
    if [ ! -x "$1/bin/python3" ]; then
        echo "it does not contain python/bin/python3"
    elif ! release=$("$1/bin/python3" -V 2>/dev/null); then
        echo "its Python does not run on this host, which is $(uname -m)"
    elif ! is_supported "$1/bin/python3"; then
        echo "it contains $release, and SwarmPy needs 3.15 or newer"
    elif ! quietly "$1/bin/python3" -I -c 'import ctypes, ensurepip, ssl, venv'; then
        echo "its standard library is incomplete"
    else
        return 0
    fi
    return 1
}

unpack_python() {
    name=archive-$(sha256sum <"$python_archive" | cut -c 1-16)
    python=$prefix/uv-python/$name/bin/python3
    ! is_supported "$python" || return 0
    step "Unpacking the Python archive"
    create_staging
    remedy="use the install_only archive of Python $PINNED_PYTHON for $(uname -m) from python-build-standalone"
    quietly tar -x -z --no-same-owner --no-same-permissions -f "$python_archive" -C "$staging" ||
        fail "cannot unpack the Python archive: it is damaged, or $prefix is full" "$remedy" 2
    problem=$(check_python "$staging/python") ||
        fail "the Python archive cannot be used: $problem" "$remedy" 2
    keep_python "$staging/python" "$name"
}

# Installs uv into `staging`, with the host's older Python.
install_uv() {
    old_python=$(command -v /usr/bin/python3 || command -v python3) ||
        fail "Python is not installed" "$(install_hint python3)"
    has_venv "$old_python" ||
        require_package python3-venv "$old_python cannot create virtual environments"
    quietly "$old_python" -I -m venv "$staging/uv" &&
        quietly "$staging/uv/bin/python" -I -m pip --disable-pip-version-check --no-input \
            install --only-binary :all: "uv==$UV_VERSION"
}

download_python() {
    for python in "$prefix/uv-python/cpython-$PINNED_PYTHON"-*/bin/python3; do
        ! is_supported "$python" || return 0
    done
    step "This host has no Python 3.15 of its own; downloading Python $PINNED_PYTHON with uv"
    create_staging
    otherwise="install Python 3.15, or pass --python-archive FILE to install.sh or swarmpy machine"
    install_uv || fail "cannot install uv, which downloads Python $PINNED_PYTHON" \
        "give pip access to a package index, $otherwise"
    # uv reads settings from the working directory and its parents, which others may own.
    quietly env -C / UV_PYTHON_INSTALL_DIR="$staging" UV_PYTHON_INSTALL_BIN=0 UV_NO_CACHE=1 \
        UV_SYSTEM_CERTS=1 "$staging/uv/bin/uv" python install "$PINNED_PYTHON" ||
        fail "uv cannot download Python $PINNED_PYTHON" \
            "see the output above; if uv cannot connect, allow HTTPS to releases.astral.sh and github.com, $otherwise"
    set -- "$staging/cpython-$PINNED_PYTHON"-*
    problem=$(check_python "$1") || fail "uv's download cannot be used: $problem" "$otherwise"
    keep_python "$1" "${1##*/}"
}

# Sets `python`, and `package`, the name of its package.
obtain_python() {
    if [ -n "$python_archive" ]; then
        unpack_python
    elif [ -z "$python" ] && ! find_python; then
        # The distribution's Python is either new enough, or it installs uv.
        have python3 || install_packages python3 || true
        find_python || download_python
    fi
    # `python3` may later become another version, which would not find the packages.
    python=$("$python" -I -c 'import os, sys; print(os.path.realpath(sys.executable))')
    is_final "$python" || warn "$python is a pre-release of Python"
    package=$("$python" -I -c 'import sys; print("python%d.%d" % sys.version_info[:2])')
    venv_package=$package
    [ "$manager" != apt-get ] || venv_package=$package-venv
    has_venv "$python" || require_package "$venv_package" "$python cannot create virtual environments"
}

install_restic() {
    if is_available restic; then
        case $candidate in
        0.?.* | 0.1[0-3].*) ;; # Ubuntu 22.04 has 0.12
        *) install_packages --no-install-recommends restic && return ;;
        esac
    fi
    origin="download it from https://restic.net"
    [ "$manager" != dnf ] || origin="on RHEL, enable EPEL and run: dnf install restic"
    warn "restic 0.14 or newer is not installed; only backups to a repository need it ($origin)"
}

# RHEL and its rebuilds have no Docker Engine; their package `docker` is Podman.
add_docker_repository() {
    case $distribution in centos) flavor=centos ;; *) flavor=rhel ;; esac
    install_packages dnf-plugins-core && step "Adding Docker's package repository" &&
        quietly dnf config-manager --add-repo "https://download.docker.com/linux/$flavor/docker-ce.repo"
}

install_docker() {
    case $manager/$distribution in
    apt-get/*)
        require_package docker.io "Docker Engine is not installed"
        return
        ;;
    dnf/fedora) require_package moby-engine "Docker Engine is not installed" ;;
    dnf/amzn) require_package docker "Docker Engine is not installed" ;;
    dnf/*)
        { is_available docker-ce || add_docker_repository; } && install_packages docker-ce ||
            fail "Docker Engine is not installed" \
                "follow https://docs.docker.com/engine/install/rhel/; podman-docker and runc conflict with it"
        ;;
    *) fail "Docker Engine is not installed" "follow https://docs.docker.com/engine/install/" ;;
    esac
    # Unlike Debian's packages, RPMs do not start their service.
    quietly systemctl enable --now docker ||
        warn "Docker Engine did not start; see journalctl -u docker"
}

# Builds from Git need these, and some distributions do not install them with the engine.
install_builder() {
    docker buildx version >/dev/null 2>&1 && return 0
    for name in docker-cli docker-buildx; do
        ! is_available "$name" || install_packages "$name" ||
            warn "$name is not installed; only builds from a Git repository need it"
    done
}

# Only a warning without --with-docker: a client can build and push images with that engine.
check_snap_docker() {
    [ -e /snap/bin/docker ] && ! have dockerd || return 0
    problem="Docker from Snap is not supported on a node: it cannot mount secrets or project directories"
    [ -z "$with_docker" ] || fail "$problem" "save its volumes, run snap remove docker, and try again"
    warn "$problem"
}

# RHEL 10 has br_netfilter and the engine's xt_addrtype in a package that cloud images lack.
# The name without a version also covers a newer kernel that the host boots next.
install_kernel_modules() {
    case $(uname -r) in *.el1[0-9][._]*) ;; *) return 0 ;; esac
    modinfo br_netfilter xt_addrtype >/dev/null 2>&1 ||
        install_packages kernel-modules-extra "kernel-modules-extra-$(uname -r)" ||
        warn "Docker Engine and network policies need kernel-modules-extra; install it and reboot"
}

# A repair installs the wheel that a version has kept.
is_repair() { case $source in "$prefix"/versions/*/*.whl) ;; *) return 1 ;; esac }

install_system_packages() {
    if is_repair && [ -z "$with_docker" ]; then return; fi # it may run unattended
    if [ "$(id -u)" = 0 ]; then
        [ "$manager" != dnf ] || install_kernel_modules
        have nft || install_packages --no-install-recommends nftables ||
            warn "nftables is not installed, so a slower userspace proxy may forward published ports"
        have restic || install_restic
        have git || { is_available git && install_packages --no-install-recommends git; } ||
            warn "git is not installed; only stacks that follow a repository need it"
        have btrfs || { is_available btrfs-progs && install_packages --no-install-recommends btrfs-progs; } ||
            warn "btrfs-progs is not installed; only standby copies of volumes need it"
    fi
    [ -z "$with_docker" ] || have dockerd || { install_docker; install_builder; }
}

run_pip() { quietly "$work/pip/bin/python" -m pip --disable-pip-version-check --no-input "$@"; }

# Sets `wheel`. pip runs from a temporary environment, so installations contain no pip.
# The source's pyproject.toml pins its build backend.
build_wheel() {
    quietly "$python" -m venv "$work/pip" ||
        fail "cannot create a virtual environment in $work" "check the free space, or set TMPDIR"
    wheel=$source
    [ "$kind" != wheel ] || return 0
    [ "$kind" != git ] || have git || require_package git "a git URL needs git"
    step "Building the package"
    # If the source needs a newer Python, its own installer obtains that.
    GIT_TERMINAL_PROMPT=0 run_pip wheel --no-deps --ignore-requires-python \
        --wheel-dir "$work/wheel" "$source" ||
        fail "cannot build a package from the source" \
            "see the output above; pip needs access to a package index"
    set -- "$work"/wheel/*.whl
    wheel=$1
}

# hand_over ARGUMENT...: if the package has another installer, runs that instead, and exits.
hand_over() {
    extract='import sys, zipfile; zipfile.ZipFile(sys.argv[1]).extract(*sys.argv[2:])'
    "$python" -I -c "$extract" "$wheel" "$INSTALLER" "$work" 2>/dev/null ||
        fail "$source is not a package of SwarmPy" "check the source" 2
    if [ -f "$0" ] && [ "$(cat "$0")" = "$(cat "$work/$INSTALLER")" ]; then return; fi
    step "Continuing with the package's own installer"
    exec 9<&- # releases the lock of the prefix
    PATH=$user_path sh "$work/$INSTALLER" "$@"
    exit
}

# Sets `version`, and `digest`, which tells the builds of one version apart: it covers the files,
# the requirements and the path of the Python. Extracts the wheel's constraints to $work/swarmpy.
inspect_wheel() {
    description=$("$python" -I - "$wheel" "$work" "$python" 2>/dev/null <<'EOF'
import email, hashlib, sys, zipfile

path, work, python = sys.argv[1:]
with zipfile.ZipFile(path) as wheel:
    names = sorted(wheel.namelist())
    [metadata] = [name for name in names if name.endswith(".dist-info/METADATA")]
    headers = email.message_from_bytes(wheel.read(metadata))
    digest = hashlib.sha256(repr([python, *sorted(headers.get_all("Requires-Dist", []))]).encode())
    for name in names:
        if ".dist-info/" not in name:
            digest.update(name.encode() + hashlib.sha256(wheel.read(name)).digest())
    wheel.extractall(work, ["swarmpy/constraints.txt", "swarmpy/build-constraints.txt"])
print(headers["Version"], digest.hexdigest())
EOF
    ) || fail "$source is damaged or incomplete" "check the source" 2
    version=${description% *} digest=${description#* }
    case $version in
    [!0-9]* | *[!0-9A-Za-z.+]*) fail "$source has the invalid version '$version'" "check the source" 2 ;;
    esac
}

lock_prefix() {
    mkdir -p "$prefix/versions" 2>/dev/null && [ -w "$prefix/versions" ] ||
        fail "cannot write $prefix" "run as root, or use another --prefix"
    exec 9<"$prefix/versions"
    flock -n 9 || fail "another installation into $prefix is in progress" "wait until it has finished"
}

# Sets `target`. An installation is complete once it has the file `digest`. Only a repair replaces it.
choose_target() {
    # The node's unit names the directory, so a repair keeps it although the Python changes.
    target=${source%/*}
    if is_repair && ! starts "$target" 2>/dev/null; then return; fi
    for target in "$prefix/versions/$version" "$prefix/versions/$version"+*; do
        [ "$(cat "$target/digest" 2>/dev/null)" != "$digest" ] || return 0
    done
    target=$prefix/versions/$version
    while [ -e "$target/digest" ]; do
        target=$target+$(printf %.8s "$digest")
    done
}

# configured NAME: print a setting from the output of `pip config list`, with pip's precedence.
configured() {
    for section in :env: install global; do
        sed -n "s/^$section\\.$1=.\\(..*\\).\$/\\1/p" "$work/output"
    done | sed 's/\\n/ /g; q'
}

# Adds the wheel's constraints to the user's own. Older versions of pip apply PIP_CONSTRAINT to
# builds and have no other setting for them; 26.2 and newer apply only PIP_BUILD_CONSTRAINT.
apply_constraints() {
    # pip splits the variables at spaces, which a URL does not contain.
    pins=$("$python" -I -c 'import pathlib, sys; print(pathlib.Path(sys.argv[1]).resolve().as_uri())' "$work/swarmpy")
    run_pip config list || fail "cannot read pip's configuration" "see the output above"
    PIP_CONSTRAINT="$(configured constraint) $pins/constraints.txt $pins/build-constraints.txt"
    PIP_BUILD_CONSTRAINT="$(configured build-constraint) $pins/build-constraints.txt"
    export PIP_CONSTRAINT PIP_BUILD_CONSTRAINT
}

starts() { quietly "$1/bin/swarmpy" --version; }

# Builds in `build`. A repair builds beside the installation, which has the scripts of the next
# attempt and must therefore stay complete, even after a power failure.
create_environment() {
    step "Installing SwarmPy $version into $target"
    apply_constraints
    mkdir "$work/kept" && cp "$wheel" "$work/kept" && wheel=$work/kept/${wheel##*/}
    build=$target
    [ ! -e "$target/digest" ] || build=$prefix/.repairing-${target##*/}
    rm -rf "$build"
    incomplete=$build
    quietly "$python" -m venv --without-pip "$build" &&
        run_pip --python "$build/bin/python" install "$wheel" ||
        fail "cannot install SwarmPy $version and its dependencies" \
            "see the output above; pip needs 200 MB of free space, and a package index or wheelhouse with the versions in swarmpy/constraints.txt, which your own constraints must allow"
    starts "$build" && quietly "$build/bin/swarmpy" --help ||
        fail "SwarmPy $version does not start; it was not installed" "see the output above"
    [ -z "$compile" ] || compile_ingress
    quietly "$build/bin/python" -m swarmpy.daemon.install.completion "$build" ||
        warn "shell completion is not available"
    prepare_repair
    sync -f "$build"
    printf '%s\n' "$digest" >"$build/digest"
    [ "$build" = "$target" ] || replace_target
    incomplete=''
}

# Moves the environment from `build` to `target`, atomically if the file system supports that.
replace_target() {
    # A node's unit names a file in the directory of the previous Python.
    for old in "$target"/lib*/python3*; do
        link=$build${old#"$target"}
        if [ -e "$old" ] && [ ! -e "$link" ]; then
            mkdir -p "${link%/*}"
            ln -s "../lib/$package" "$link"
        fi
    done
    quietly "$python" -I - "$build" "$target" <<'EOF' || fail "cannot replace $target" "see the output above"
import ctypes, os, pathlib, shutil, sys

AT_FDCWD, RENAME_EXCHANGE = -100, 2
build, target = map(pathlib.Path, sys.argv[1:])
for script in [*build.glob("bin/*"), *build.glob("libexec/*")]:
    if script.is_file() and not script.is_symlink():
        script.write_bytes(script.read_bytes().replace(bytes(build), bytes(target)))
libc = ctypes.CDLL(None)
libc.syncfs(os.open(build, os.O_RDONLY))
arguments = AT_FDCWD, bytes(build), AT_FDCWD, bytes(target), RENAME_EXCHANGE
if not hasattr(libc, "renameat2") or libc.renameat2(*arguments) != 0:
    shutil.move(target, build / "previous")
    build.rename(target)
EOF
    rm -rf "$build" "$target/previous"
}

# Writes repair.sh, and a command that names it once the environment's Python has been removed.
prepare_repair() {
    quoted="'$(printf %s "$target" | sed "s/'/'\\\\''/g")'"
    cp "$wheel" "$build"
    mkdir "$build/libexec" && mv "$build/bin/swarmpy" "$build/libexec"
    cat >"$build/bin/swarmpy" <<EOF
#!/bin/sh
# Runs swarmpy.cli.main.
target=$quoted
export SWARMPY_CALLED_AS="\$0" # a rule in sudoers names this path
[ ! -x "\$target/bin/python" ] || exec "\$target/libexec/swarmpy" "\$@"
echo "error: the Python that SwarmPy was installed with has been removed" >&2
echo "hint: as the owner of the installation, run: sh \$target/repair.sh" >&2
exit 1
EOF
    chmod +x "$build/bin/swarmpy"
    cat >"$build/repair.sh" <<EOF
# Installs this version again, with a Python that the host has. Takes the options of install.sh.
target=$quoted
sh "\$target/lib/$package/site-packages/$INSTALLER" --no-activate \\
    --prefix "\${target%/versions/*}" $([ -n "$compile" ] || echo --no-compile) "\$@" "\$target"/*.whl || exit
# systemd gives up on a unit that it starts while the installation is incomplete.
systemctl start --no-block --all --state=failed 'swarmpy*.service' 2>/dev/null || true
EOF
}

compile_ingress() {
    have cc || return 0
    case $manager in
    dnf) set -- "$package-devel" glibc-devel ;;
    *) set -- "$package-dev" libc6-dev ;;
    esac
    if ! has_headers && ! install_packages --no-install-recommends "$@"; then
        warn "the ingress router is not compiled, because $1 is not installed"
        return
    fi
    module=swarmpy.daemon.install.compile_ingress
    "$build/bin/python" -m $module --requirements >"$work/requirements"
    if ! run_pip install --target "$work/compiler" --requirement "$work/requirements" 2>/dev/null; then
        warn "the ingress router runs as Python code, because pip cannot install its compiler: $(xargs <"$work/requirements")"
        return
    fi
    step "Compiling the ingress router; this takes a few minutes"
    # A portable Python may name a compiler that the host does not have.
    quietly env CC="${CC:-cc}" PYTHONPATH="$work/compiler" nice "$build/bin/python" -m $module ||
        warn "the ingress router could not be compiled; it runs as Python code instead"
}

print_docker_advice() {
    have dockerd || [ -S /var/run/docker.sock ] || [ -n "${DOCKER_HOST:-}" ] || cat >&2 <<'EOF'

Docker Engine is not installed, and SwarmPy needs it to run containers. Run this
script again with --with-docker, or follow https://docs.docker.com/engine/install/.
EOF
}

clean_up() {
    rm -rf "$work" ${staging:+"$staging"} ${incomplete:+"$incomplete"}
    # A first installation that found no usable Python leaves no empty directories.
    [ -z "$staging" ] || rmdir "$prefix/versions" "$prefix" 2>/dev/null || true
}

main() {
    parse_arguments "$@"
    choose_directories
    classify_source
    user_path=$PATH
    PATH=$PATH:/usr/sbin:/sbin
    # Packages on these paths, or in the working directory, would hide the installed ones.
    unset PYTHONPATH PYTHONHOME PIP_USER PIP_TARGET PIP_PREFIX HATCH_BUILD_HOOKS_ENABLE
    export PYTHONSAFEPATH=1
    umask 022
    incomplete='' staging='' work=$(mktemp -d)
    trap clean_up EXIT
    trap 'exit 130' HUP INT TERM

    detect_system
    check_snap_docker
    obtain_python
    build_wheel
    hand_over "$@"
    inspect_wheel
    install_system_packages
    lock_prefix
    choose_target
    # An environment stops working when a distribution upgrade replaces its Python.
    if [ -e "$target/digest" ] && starts "$target" 2>/dev/null; then
        step "SwarmPy $version is already installed in $target"
    else
        create_environment
    fi
    if [ -z "$activate" ]; then
        printf '%s\n' "$target"
        return
    fi
    if [ -z "$advice" ]; then
        quietly "$target/bin/python" -m swarmpy.daemon.install.activate "$bin_dir"
        return
    fi
    PATH=$user_path "$target/bin/python" -m swarmpy.daemon.install.activate "$bin_dir"
    print_docker_advice
}

# The script itself may be on standard input.
main "$@" </dev/null
