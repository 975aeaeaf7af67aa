#!/bin/bash
# bare-debian.sh COMMAND...: runs it in a clone of HEAD on a Debian that has only make, git, Rust, Go, Terraform
# and micromamba, so that a package that tests/setup.sh forgets is missed. As root; takes a minute and 10 GB.
# Ends with the command's exit code, or with 125 and the reason where there can be no such system.
set -u
cd "$(dirname "$0")/.." || exit 125

cannot() {
    echo "bare-debian: $1"
    exit 125
}

[ "$(id -u)" = 0 ] || cannot "only root can make one"
command -v apt-get >/dev/null || cannot "this is no Debian, from whose sources one could be made"
unshare --mount --pid --fork true || cannot "namespaces can't be made here"
command -v debootstrap >/dev/null ||
    { apt-get update -qq && apt-get install -y -qq --no-install-recommends debootstrap; } >/dev/null 2>&1 ||
    cannot "debootstrap can't be installed"

# Not in /tmp, which may be memory. Every process inside holds the folder's lock, so a folder that can be
# locked is what a killed run left. Mounts are in a namespace of their own: here there are only files.
for left in /var/tmp/swarmer-bare.*; do
    [ ! -d "$left" ] || flock --nonblock "$left" rm -rf --one-file-system "$left"
done
root=$(mktemp -d /var/tmp/swarmer-bare.XXXXXX) || cannot "no folder can be made in /var/tmp"
chmod 755 "$root" # It becomes /, also for programs that are not root.
exec 9<"$root"
flock 9
inside=
trap 'exec 9<&-; flock "$root" rm -rf --one-file-system "$root"' EXIT
trap 'exec 2>/dev/null; kill -KILL $inside; exit 143' HUP INT TERM

# The first of the host's sources that is neither updates nor security.
read -r suite mirror < <(apt-get indextargets --format '$(RELEASE) $(REPO_URI)' 'Created-By: Packages' |
    awk '$1 !~ "[-/]"')
[ -n "${mirror:-}" ] || cannot "apt knows no source of Debian's packages"
proxy=$(apt-config shell http_proxy Acquire::http::Proxy https_proxy Acquire::https::Proxy)
said=$(eval "${proxy:+export $proxy}" && debootstrap --variant=minbase --include=make,git "$suite" "$root" "$mirror" 2>&1) ||
    cannot "debootstrap of $suite failed: $(tail -n 5 <<<"$said")"

# Nothing here outlives a crash: packages need not wait for the disk.
echo force-unsafe-io >"$root/etc/dpkg/dpkg.cfg.d/unsafe-io"
# How the host reaches the package registries.
rm -r "$root/etc/apt"
for path in /etc/apt /etc/hosts /etc/resolv.conf /etc/ssl/certs /usr/local/share/ca-certificates /etc/pip.conf \
    ~/.config/pip ~/.pip ~/.config/go/env ~/.netrc \
    /etc/conda ~/.condarc ~/.conda/.condarc ~/.config/conda ~/.mambarc ~/.mamba/.mambarc ~/.config/mamba; do
    if [ -e "$path" ]; then
        mkdir -p "$root${path%/*}"
        cp -rL "$path" "$root${path%/*}/"
    fi
done
git clone -q . "$root/project" || cannot "git can't clone the project"
git diff --quiet HEAD || echo "bare-debian: what is not committed is left out"

# Shared with the host: toolchains, what their package clients keep, and files that are named to these.
shared=("$(rustc --print sysroot)" "${CARGO_HOME:-$HOME/.cargo}")
# Cargo's own folder is named too, since Cargo else looks there first, where clippy may be rustup's.
path=${shared[0]}/bin:${shared[1]}/bin
if command -v go >/dev/null; then
    mapfile -t -O 2 shared < <(go env GOROOT GOMODCACHE GOCACHE)
    path=$path:${shared[2]}/bin
fi
for program in terraform micromamba; do
    if command -v $program >/dev/null; then
        shared+=("$(readlink -f "$(command -v $program)")")
        path=$path:$(dirname "${shared[-1]}")
    fi
done
mapfile -t -O ${#shared[@]} shared < <(env |
    sed -nE 's/^(GO|PIP_|SSL_|CURL_|GIT_SSL_|REQUESTS_|MAMBA|CONDARC|CONDA_SSL_)[A-Z_]*=(\/.*)/\2/p')

# The shell stays, as the first process: it reaps orphans, and with it all of them end. What is compiled once needs
# no incremental compilation.
SWARMER_BARE_DEBIAN=1 CARGO_INCREMENTAL=0 PATH=$path:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin TMPDIR=/tmp \
    unshare --mount --pid --fork --kill-child bash -c '
    trap "exit 125" ERR
    root=$1 count=$2
    shift 2
    mount --bind "$root" "$root"
    cd "$root"
    for path in "${@:1:count}"; do
        if [ -d "$path" ] && [ ! -e ".$path" ]; then
            mkdir -p ".$path"
            mount --rbind "$path" ".$path"
        elif [ -f "$path" ] && [ ! -e ".$path" ]; then
            mkdir -p ".${path%/*}"
            touch ".$path"
            mount --bind "$path" ".$path"
        fi
    done
    shift "$count"
    mount --rbind /dev dev
    mount --rbind /sys sys
    mount -t proc proc proc
    mount -t tmpfs -o mode=755 run run
    mkdir run/lock host
    pivot_root . host
    umount --lazy /host
    rmdir /host
    cd /project
    trap - ERR
    "$@"
    exit $?' bash "$root" ${#shared[@]} "${shared[@]}" "$@" <&0 &
inside=$!
echo "bare-debian: a bare $suite took $SECONDS s; in it: $*"
wait $inside
