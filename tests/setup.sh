#!/bin/sh
# setup.sh [packages|programs|go|lint|demo|demo-docker|image|vmdk|ami|emulator|docker-plugins|terraform|soak|consul|bench|dist|sbom]:
# installs what the tests need and this machine lacks, and says what it installed. Meant for Debian 12 with Rust;
# elsewhere, or without root, it names what is missing, and the tests that need it fail.
#
# `packages` are Debian's, `programs` come from elsewhere, and without an argument both are installed.
#
# Scripts for other shells are quoted, and some functions are called by name.
# shellcheck disable=SC2016,SC2317,SC2329
set -u
here=$(CDPATH="" cd "$(dirname "$0")/.." && pwd)
PATH=$PATH:/usr/local/sbin:/usr/sbin:/sbin
what=${1:-all}
own=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
packages=
missing=

# have PROGRAM PACKAGE: wants the package if the program is not there.
have() {
    command -v "$1" >/dev/null 2>&1 || want "$2"
}

want() {
    packages="$packages $1"
}

apt_get() {
    DEBIAN_FRONTEND=noninteractive apt-get "$@" >/dev/null 2>&1
}

# Without a word, since its callers say what came of it.
apt_install() {
    apt_get install -y -qq --no-install-recommends -o DPkg::Lock::Timeout=120 "$@"
}

# Installs what is wanted: all at once, or one by one if that fails, so that a package that can't be had takes no
# other with it.
install_packages() {
    [ -n "$packages" ] || return 0
    if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null 2>&1; then
        missing="$missing$packages"
        return
    fi
    # A service that a package starts would hold ports and memory; tests start their own.
    policy=/usr/sbin/policy-rc.d
    if [ ! -e $policy ]; then
        printf '#!/bin/sh\nexit 101\n' >$policy && chmod +x $policy
        trap 'rm -f $policy' EXIT
    fi
    apt_get update -qq || echo "setup: apt-get update failed; trying with what is known"
    # Words: each is a package.
    # shellcheck disable=SC2086
    if apt_install $packages; then
        echo "setup: installed$packages"
        return
    fi
    for package in $packages; do
        if apt_install "$package"; then
            echo "setup: installed $package"
        else
            missing="$missing $package"
        fi
    done
}

# made NAME COMMAND...: says whether the command made what a test needs.
made() {
    name=$1
    shift
    if "$@" >/dev/null 2>&1; then
        echo "setup: made $name"
    else
        missing="$missing $name"
    fi
}

# A Python environment: from_pip FOLDER MODULES PACKAGE...
from_pip() {
    venv=$here/target/$1
    modules=$2
    shift 2
    "$venv/bin/python" -c "import $modules" >/dev/null 2>&1 ||
        made "${venv#"$here/"}" sh -c 'python3 -m venv "$0" && "$0/bin/pip" install -q --no-compile --disable-pip-version-check "$@"' "$venv" "$@"
}

# from_npm FOLDER PACKAGE VERSION
from_npm() {
    pinned "target/$1" "$2@$3" npm install --prefix "$here/target/$1" --no-audit --no-fund "$2@$3"
}

# pinned DIRECTORY VERSIONS COMMAND...: runs the command to fill an empty directory, unless the directory already
# has these versions. A failed installation is removed.
pinned() {
    directory=$here/$1
    versions=$2
    shift 2
    [ "$(cat "$directory/.versions" 2>/dev/null)" != "$versions" ] || return 0
    rm -rf "$directory"
    if output=$("$@" 2>&1); then
        echo "$versions" >"$directory/.versions"
        echo "setup: made ${directory#"$here/"}"
    else
        rm -rf "$directory"
        printf 'setup: could not install %s:\n%s\n' "${directory#"$here/"}" "$(echo "$output" | tail -n 5)"
        missing="$missing ${directory#"$here/"}"
    fi
}

# from_conda DIRECTORY PACKAGE=VERSION...: installs programs from conda-forge in target/DIRECTORY/bin.
from_conda() {
    prefix=target/$1
    shift
    if command -v micromamba >/dev/null 2>&1; then
        pinned "$prefix" "$*" micromamba create --yes --quiet --prefix "$here/$prefix" \
            --override-channels --channel conda-forge "$@"
    elif [ ! -e "$here/$prefix/.versions" ]; then
        echo "setup: micromamba is not installed, so these programs from conda-forge are not installed either: $*"
    fi
}

# Compose is the reference for `swarmer up`, and buildx builds its images.
docker_plugins() {
    from_conda compose docker-compose=5.5.1 docker-buildx=0.34.1
}

# moto simulates AWS.
moto() {
    from_pip moto 'boto3, moto.server' 'moto[server]>=5.2.5,<6' boto3
}

# vcsim simulates a vCenter.
govmomi=github.com/vmware/govmomi@v0.56.2
vcsim() {
    from_source vcsim/vcsim tests/src/vcsim.go $govmomi
}

# The programs of `make check` and `make lint`, and the packages that build the web UI.
linters() {
    from_conda lint-conda cargo-deny=0.19.0 actionlint=1.7.12 shellcheck=0.11.0
    set -- ruff==0.17.9 mypy==2.5.0
    pinned target/lint-python "$*" sh -c 'python3 -m venv "$0" && "$0/bin/pip" install -q --no-compile "$@"' \
        "$here/target/lint-python" "$@"
    pinned agent/ui/node_modules "$(cat "$here/agent/ui/package.json" "$here/agent/ui/package-lock.json" | sha256sum)" \
        npm ci --prefix "$here/agent/ui" --include=dev --ignore-scripts --no-audit --no-fund
}

# The tools of `make dist`. Only the LLVM tools of the compiler's own version can read its profiles.
cross_compilers() {
    set -- cargo-zigbuild==0.25.1 ziglang==0.17.1
    pinned target/zig "$*" sh -c 'python3 -m venv "$0" && "$0/bin/pip" install -q --no-compile "$@"' "$here/target/zig" "$@"
    (cd "$here" && rustup --quiet component add llvm-tools &&
        rustup --quiet target add x86_64-unknown-linux-gnu aarch64-unknown-linux-gnu aarch64-apple-darwin) ||
        missing="$missing rustup(llvm-tools,targets)"
}

# The packages that the web UI bundles, for their licence files.
ui_packages() {
    mkdir -p "$here/target/ui-packages" &&
        cp "$here/agent/ui/package.json" "$here/agent/ui/package-lock.json" "$here/target/ui-packages" &&
        npm ci --prefix "$here/target/ui-packages" --omit=dev --ignore-scripts --no-audit --no-fund
}

# go_install PROGRAM PACKAGE@VERSION
go_install() {
    pinned "target/$1" "$2" env GOBIN="$here/target/$1" go install "$2"
}

# from_go FOLDER/PROGRAM PACKAGE@VERSION build|test ...: in a module of its own, since `go install` refuses modules
# that replace others.
from_go() {
    folder=$here/target/${1%/*}
    program=${1##*/}
    package=$2
    tests=
    [ "$3" != test ] || tests=-t
    shift 2
    pinned "${folder#"$here/"}" "$package $*" in_module "$@"
}

# For a program below cmd/, only its module is fetched, because `go get` would fetch the imports of all build tags.
in_module() {
    path=${package%@*}
    mkdir -p "$folder" &&
        (cd "$folder" && go mod init client && go get ${tests:+"$tests"} "${path%/cmd/*}@${package#*@}" &&
            go "$@" -mod=mod -o "$program" "$path")
}

# from_source DIRECTORY/PROGRAM SOURCE MODULE@VERSION: builds a Go file of this project that uses the module.
from_source() {
    pinned "target/${1%/*}" "$3 $(sha256sum <"$here/$2")" build_source "$@"
}

build_source() {
    mkdir -p "$directory" && cd "$directory" && cp "$here/$2" . && go mod init program && go get "$3" &&
        go build -mod=mod -o "${1##*/}" && go vet
}

# The web app of the stories about the way in from outside: one static file.
entry_app() {
    source=$here/tests/tests/docker/proxy/app.go
    program=$here/target/entry-app/app
    [ "$program" -nt "$source" ] ||
        made target/entry-app env CGO_ENABLED=0 go build -mod=mod -o "$program" "$source"
}

# User-mode Linux needs this library on a CPU with AMX.
uml_library() {
    mkdir -p "$here/target/uml" &&
        gcc -std=gnu23 -O2 -Wall -Wextra -Werror -shared -fPIC -Wl,-z,now -o "$here/target/uml/xstate.so" "$here/tests/src/uml/xstate.c"
}

# etcd_and_clients VERSION SOURCE: builds etcd, and the ordinary clients of the key-value benchmarks.
etcd_and_clients() {
    mkdir -p "$here/target/bench-etcd" && cd "$here/target/bench-etcd" && cp "$2" . && go mod init clients &&
        go get "go.etcd.io/etcd/server/v3@$1" "go.etcd.io/etcd/client/v3@$1" &&
        go build -mod=mod -o etcd go.etcd.io/etcd/server/v3 && go vet && go build -o go-clients
}

# The Docker Engine of the image's Debian, where this one is older, with the C library that it needs. Nothing of it is
# installed: the stories lay it over /usr on their machines.
image_engine() {
    suite=$(sed -n '/^variable "suite"/,/^}/s/.*default *= "\(.*\)"/\1/p' "$here/packer/swarmer.pkr.hcl")
    engine=$here/target/engine-26
    if [ "$own" != "$suite" ] && [ "$(id -u)" = 0 ] && [ ! -e "$engine" ]; then
        made target/engine-26 fetch_engine
        rm -rf "$engine.new"
    fi
}

# Debian has no Docker 29, so its daemon is built from the source, and runs with the containerd of Debian forky.
newest_engine() {
    suite=forky
    engine=$here/target/engine-29
    moby_version=v2.0.0-beta.28
    if [ "$(id -u)" = 0 ]; then
        from_conda docker-cli docker-cli=29.5.2
        pinned target/engine-29 $moby_version fetch_engine build_docker_29
        rm -rf "$engine.new"
    fi
}

build_docker_29() {
    moby=github.com/moby/moby/v2
    rm -f "$1/usr/sbin/dockerd" "$1/usr/sbin/docker-proxy"
    cp "$here/target/docker-cli/bin/docker" "$1/usr/bin/" &&
        CGO_ENABLED=0 GOGC=400 GOBIN=$1/usr/sbin go install -gcflags=all=-dwarf=false \
            -ldflags "-s -w -X $moby/dockerversion.Version=29.9.0" \
            "$moby/cmd/dockerd@$moby_version" "$moby/cmd/docker-proxy@$moby_version"
}

# unpack_packages DIRECTORY SUITE PACKAGE...: unpacks packages of another Debian suite into DIRECTORY/root.
unpack_packages() {
    new=$1
    from=$2
    shift 2
    rm -rf "$new"
    mkdir -p "$new/lists/partial" "$new/archives/partial" || return
    # The mirrors are this machine's, and so is how it reaches them; packages are compared with none of its own.
    apt-get indextargets --format '$(RELEASE) $(REPO_URI)' 'Created-By: Packages' |
        sed -n "s/^$own\(-security\|\) \(.*\)/deb \2 $from\1 main/p" | grep -Ev "(backports|sid)-security" >"$new/sources.list"
    cat >"$new/apt.conf" <<EOF
Dir::Etc::SourceList "$new/sources.list";
Dir::Etc::SourceParts "/dev/null";
Dir::Etc::PreferencesParts "/dev/null";
Dir::State::Lists "$new/lists";
Dir::State::Status "/dev/null";
Dir::Cache "$new";
APT::Sandbox::User "root";
Acquire::Languages "none";
EOF
    (cd "$new" && export APT_CONFIG="$new/apt.conf" && apt-get update -qq && apt-get download -qq "$@") || return
    for package in "$new"/*.deb; do dpkg -x "$package" "$new/root" || return; done
}

# fetch_engine [COMMAND]: unpacks the engine of $suite into $engine. The command gets the directory, and may change it.
fetch_engine() {
    unpack_packages "$engine.new" "$suite" docker.io docker-cli containerd runc libc6 || return
    rm -rf "$new/root/etc" "$new/root/usr/share" "$new"/root/usr/lib/*/gconv "$new/root/usr/bin/ctr" \
        "$new/root/usr/bin/containerd-shim" "$new/root/usr/bin/containerd-shim-runc-v1"
    [ $# = 0 ] || "$1" "$new/root" || return
    # It must also run here.
    unshare --mount sh -ec 'mount -t overlay usr -o "ro,lowerdir=$0/usr:/usr" /usr; dockerd --version; runc --version' \
        "$new/root" && mv "$new/root" "$engine"
}

# Debian 12's QEMU 7.2 translates shared libraries again for each process of an emulated machine. The tests use the
# newer QEMU of the backports, without replacing the installed one.
fetch_qemu() {
    # Without its own modules, QEMU loads those of the installed version and crashes.
    unpack_packages "$here/target/qemu" "$own-backports" qemu-system-x86 qemu-system-common qemu-system-data \
        qemu-system-modules-opengl qemu-system-modules-spice || return
    rm -r "$new/lists" "$new"/*.deb
    cat >"$new/qemu-system-x86_64" <<'EOF'
#!/bin/sh
usr=${0%/*}/root/usr
QEMU_MODULE_DIR=$(echo "$usr"/lib/*/qemu) exec "$usr/bin/qemu-system-x86_64" -L "$usr/share/qemu" "$@"
EOF
    chmod +x "$new/qemu-system-x86_64" && "$new/qemu-system-x86_64" --version
}

# Only Debian unstable has VMware's converter, which runs with that suite's C library.
fetch_vmdk_convert() {
    unpack_packages "$here/target/vmdk" sid open-vmdk libc6 zlib1g || return
    rm -r "$new/lists" "$new"/*.deb
    cat >"$new/vmdk-convert" <<'EOF'
#!/bin/sh
usr=${0%/*}/root/usr
libraries=$(echo "$usr"/lib/*-linux-gnu)
exec "$libraries"/ld-linux-*.so.? --library-path "$libraries" "$usr/bin/vmdk-convert" "$@"
EOF
    chmod +x "$new/vmdk-convert"
}

# The packages that only the blank test machines get (tests/src/systemd). They are never installed on this machine,
# where systemd-resolved would replace /etc/resolv.conf. The directory is also the test machines' apt repository.
host_packages() {
    repository=$here/target/host-packages/usr/share/test-packages
    mkdir -p "$repository" && cd "$repository" || return
    # systemd-resolved uses a private library of systemd, so the same version is preferred.
    resolved=systemd-resolved=$(dpkg-query -W -f '${Version}' systemd)
    set -- -qq -o APT::Sandbox::User=root
    apt-get download "$@" "$resolved" sudo ufw docker.io || {
        apt-get update -qq
        apt-get download "$@" "$resolved" || apt-get download "$@" systemd-resolved || return
        apt-get download "$@" sudo ufw docker.io || return
    }
    for package in systemd-resolved sudo; do
        mkdir -p "$package/usr/lib" "$package/usr/sbin" && ln -s usr/lib usr/sbin "$package/" || return
        dpkg-deb --fsys-tarfile "$package"_*.deb | tar -x --keep-directory-symlink -C "$package" || return
    done
    for file in docker.io_*.deb; do
        dpkg-deb --field "$file"
        printf 'Filename: ./%s\nSize: %s\n' "$file" "$(wc -c <"$file")"
        printf 'SHA256: %s\n\n' "$(sha256sum "$file" | cut -d ' ' -f 1)"
    done >Packages
}

# The test packs target/traefik/traefik into an image.
traefik() {
    from_conda traefik traefik=3.7.1
    [ ! -x "$here/target/traefik/bin/traefik" ] || ln -f "$here/target/traefik/bin/traefik" "$here/target/traefik/traefik"
}

# The packages for nodes with Docker Engines, in the tests and in the demo.
engine_packages() {
    have iptables iptables
    have nft nftables
    have dockerd docker.io
    # Debian 13 has the command in a package of its own.
    have docker "$([ "$own" = trixie ] && echo docker-cli || echo docker.io)"
    have busybox busybox-static
    have restic restic
    have slirp4netns slirp4netns
}

case $what in
# The Go programs need no package, so they are compiled while the rest is downloaded.
all | programs) sh "$here/tests/setup.sh" go & ;;
# Without C and debug information, and with fewer garbage collections, Go compiles faster.
# It must not ask Git about the checkout, which may belong to another user.
go) export CGO_ENABLED=0 GOGC=400 GOFLAGS="${GOFLAGS:-} -gcflags=all=-dwarf=false -ldflags=-w -buildvcs=false" ;;
esac
if [ "$what" != programs ] && [ "$what" != go ]; then
    have cc build-essential
    have setpriv util-linux
    have curl curl
    have jq jq
    have openssl openssl
    have ip iproute2
    have ping iputils-ping
    have pgrep procps
    have dig bind9-dnsutils
fi
case $what in
all | packages)
    have socat socat
    have xz xz-utils
    have faketime faketime
    have strace strace
    # Swarmer takes over what it has stored.
    have docker-registry docker-registry
    engine_packages
    # Machines with their own kernel (tests/src/uml) replicate a database.
    have linux.uml user-mode-linux
    have modprobe kmod
    have mkfs.ext4 e2fsprogs
    have drbdsetup drbd-utils
    have dmsetup dmsetup
    have wg wireguard-tools
    have psql postgresql-client
    [ -d /usr/lib/postgresql ] || want postgresql
    have dnsmasq dnsmasq-base
    have keepalived keepalived
    have knotd knot
    have unbound unbound
    have update-ca-certificates ca-certificates
    have ssh-keygen openssh-client
    # Backups over SFTP are tested against a real server.
    have sshd openssh-server
    # Test machines boot this machine's systemd.
    have systemctl systemd
    have dbus-daemon dbus
    have strip binutils
    have python3 python3
    python3 -c 'import ensurepip' >/dev/null 2>&1 || want python3-venv
    # Alerts by mail are tested against a real SMTP server.
    [ -d /usr/lib/python3/dist-packages/aiosmtpd ] || want python3-aiosmtpd
    have git git
    have haproxy haproxy
    have mkfs.xfs xfsprogs
    have mkfs.ext4 e2fsprogs
    # The web page's tests use a real browser.
    have chromium chromium
    fc-list 2>/dev/null | grep -q Inter || want fonts-inter
    fc-list 2>/dev/null | grep -q JetBrains || want fonts-jetbrains-mono
    have node nodejs
    have npm npm
    ;;
demo-docker)
    engine_packages
    ;;
lint)
    have git git
    have update-ca-certificates ca-certificates
    have python3 python3
    python3 -c 'import ensurepip' >/dev/null 2>&1 || want python3-venv
    have node nodejs
    have npm npm
    ;;
image)
    have packer packer
    have vagrant vagrant
    # The plugin is Debian's, as Vagrant is.
    [ -d /usr/share/doc/vagrant-libvirt ] || want vagrant-libvirt
    case ${ARCH:-$(dpkg --print-architecture)} in
    arm64)
        have qemu-system-aarch64 qemu-system-arm
        [ -d /usr/share/qemu-efi-aarch64 ] || want qemu-efi-aarch64
        [ -d /usr/lib/ipxe/qemu ] || want ipxe-qemu
        ;;
    *)
        have qemu-system-x86_64 qemu-system-x86
        [ -d /usr/lib/grub/i386-pc ] || want grub-pc-bin
        ;;
    esac
    have qemu-img qemu-utils
    have xorrisofs xorriso
    have debootstrap debootstrap
    have mksquashfs squashfs-tools
    have grub-mkrescue grub-common
    have mformat mtools
    have mkfs.ext4 e2fsprogs
    have parted parted
    have partx util-linux
    have losetup mount
    have libvirtd libvirt-daemon-system
    # libvirt needs dnsmasq for its networks, but its package only recommends it.
    have dnsmasq dnsmasq-base
    have git git
    ;;
ami)
    have qemu-img qemu-utils
    [ -d /usr/lib/python3/dist-packages/boto3 ] || want python3-boto3
    ;;
emulator)
    [ -d /usr/share/OVMF ] || want ovmf
    ;;
terraform)
    have go golang-go
    have python3 python3
    python3 -c 'import ensurepip' >/dev/null 2>&1 || want python3-venv
    # HashiCorp's own package; Debian has none.
    command -v terraform >/dev/null 2>&1 || missing="$missing terraform(1.9-or-later,from-HashiCorp)"
    ;;
soak)
    have redis-cli redis-tools
    have patroni patroni
    have named bind9
    [ -d /usr/lib/python3/dist-packages/consul ] || want python3-consul
    # The applications that `swarmer up` deploys.
    have nginx nginx
    have mariadb-install-db mariadb-server-core
    have mariadb mariadb-client-core
    for module in django gunicorn psycopg2 pkg_resources; do
        [ -d /usr/lib/python3/dist-packages/$module ] || want "python3-$(echo $module | tr _ -)"
    done
    # These compile the nftables modules of User-mode Linux.
    for program in bc bison flex gcc-12; do have $program $program; done
    # The ARM64 program runs in an emulator, with Debian's C library for that CPU.
    have qemu-aarch64-static qemu-user-static
    [ -e /usr/aarch64-linux-gnu/lib/libc.so.6 ] || want libc6-arm64-cross
    ;;
dist)
    have git git
    have xz xz-utils
    have python3 python3
    python3 -c 'import ensurepip' >/dev/null 2>&1 || want python3-venv
    have npm npm
    # The benchmarks produce the profile for the compiler.
    have dnsperf dnsperf
    have h2load nghttp2-client
    ;;
bench)
    have dnsmasq dnsmasq-base
    have keepalived keepalived
    have knotd knot
    have dnsperf dnsperf
    have fio fio
    have nft nftables
    have python3 python3
    have strace strace
    have git git
    have haproxy haproxy
    have h2load nghttp2-client
    ;;
esac
install_packages

case $what in
all | programs)
    from_conda nextest cargo-nextest=0.9.132
    image_engine
    [ "$(id -u)" != 0 ] || pinned target/host-packages "$(dpkg-query -W systemd 2>&1)" host_packages
    pinned target/uml "$(sha256sum <"$here/tests/src/uml/xstate.c")" uml_library
    from_pip py-consul consul py-consul
    from_pip grpc grpc grpcio
    moto
    docker_plugins
    from_npm playwright playwright-core 1.66.1
    from_npm socket.io socket.io 4.8.4
    from_npm npm-consul consul 2.0.1
    wait
    ;;
go)
    entry_app
    vcsim
    # Debian 12's own Go is too old for these, so one is used where it is there.
    # The OCI Distribution Specification's own tests.
    go_install conformance github.com/opencontainers/distribution-spec/conformance@v0.0.0-20260831232431-97274622c111
    # An S3 server that keeps objects as files and checks signatures.
    go_install versitygw github.com/versity/versitygw/cmd/versitygw@v1.12.0
    # The linearizability checker.
    from_source porcupine/check tests/tests/cluster/histories/check.go github.com/anishathalye/porcupine@v1.3.1
    # An ACME CA.
    from_go pebble/pebble github.com/letsencrypt/pebble/v2/cmd/pebble@v2.10.3 build
    ;;
lint)
    linters
    ;;
docker-plugins)
    docker_plugins
    ;;
vmdk)
    command -v vmdk-convert >/dev/null 2>&1 || pinned target/vmdk sid fetch_vmdk_convert
    ;;
emulator)
    [ "$own" != bookworm ] || pinned target/qemu bookworm-backports fetch_qemu
    ;;
terraform)
    moto
    vcsim
    from_source govc/govc tests/terraform/govc.go $govmomi
    from_conda aws-provider-oldest terraform-provider-aws=4.9.0
    from_conda aws-provider-newest terraform-provider-aws=6.46.0
    ;;
soak)
    newest_engine
    traefik
    pinned target/uml-nftables "$(linux.uml --version 2>&1; sha256sum <"$here/tests/src/uml/nftables.sh")" \
        "$here/tests/src/uml/nftables.sh" "$here/target/uml-nftables"
    ;;
consul)
    # Consul's own command line, as a client.
    from_go consul/consul github.com/hashicorp/consul@v1.12.9 build
    # Consul's clients that take long to build, or are large; its Go client is as old as its command line above.
    from_go consul-api/api.test github.com/hashicorp/consul/api@v1.13.1 test -c
    from_go consul-template/consul-template github.com/hashicorp/consul-template@v0.41.1 build
    from_go vault/storage.test github.com/hashicorp/vault/physical/consul@v1.21.4 test -c
    # Debian's is built without Consul.
    from_go prometheus/prometheus github.com/prometheus/prometheus/cmd/prometheus@v0.317.0 \
        build -tags remove_all_sd,enable_consul_sd
    ;;
dist)
    cross_compilers
    pinned target/ui-packages "$(sha256sum <"$here/agent/ui/package-lock.json")" ui_packages
    ;;
sbom)
    from_conda syft syft=1.44.0
    ;;
bench)
    from_go consul/consul github.com/hashicorp/consul@v1.12.9 build
    set -- v3.7.5 "$here/benchmarks/src/clients.go"
    pinned target/bench-etcd "$1 $(sha256sum <"$2")" etcd_and_clients "$@"
    docker_plugins
    from_conda bench-proxies nginx=1.31.1 traefik=3.7.1
    ;;
esac
if [ -n "$missing" ]; then
    echo "setup: could not install:$missing (the tests that need them will fail)"
fi
exit 0
