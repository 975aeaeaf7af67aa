#!/bin/sh
# providers.sh [vsphere|aws|lint]...: puts the providers into target/terraform/mirror, where Terraform
# finds them, and installs checkov in target/terraform/lint, unless they exist.
# The vSphere provider is built from source. tests/setup.sh installs the simulators and govc.
set -eu
here=$(CDPATH= cd "$(dirname "$0")/../.." && pwd)
cache=${SWARMER_TERRAFORM:-$here/target/terraform}
mirror=$cache/mirror/registry.terraform.io
platform=$(go env GOOS)_$(go env GOARCH)
log=$cache/build.log
mkdir -p "$cache"

# build NAME OUTPUT PACKAGE MODULE@VERSION: in a separate module, with Go's proxy and checksums.
build() {
    [ -x "$2" ] && return
    begun=$(date +%s)
    echo "providers: building $1 (log: $log)"
    mkdir -p "$cache/build/$1" "$(dirname "$2")"
    (
        cd "$cache/build/$1"
        rm -f go.mod go.sum
        go mod init "build.local/$1"
        go get "$4"
        nice -n 19 go build -mod=mod -trimpath -ldflags='-s -w' -o "$2.new" "$3"
    ) >"$log" 2>&1 || {
        tail -n 20 "$log"
        echo "providers: $1 could not be built"
        exit 1
    }
    mv "$2.new" "$2"
    echo "providers: $1 took $(($(date +%s) - begun)) s"
}

# The oldest that the module takes. Clusters of version 0.1.0 know it as hashicorp/vsphere.
vsphere() {
    file=vsphere/1.26.0/$platform/terraform-provider-vsphere_v1.26.0_x5
    build vsphere "$mirror/vmware/$file" \
        github.com/hashicorp/terraform-provider-vsphere github.com/hashicorp/terraform-provider-vsphere@v1.26.0
    mkdir -p "$mirror/hashicorp/${file%/*}"
    ln -f "$mirror/vmware/$file" "$mirror/hashicorp/$file"
}

# `tests/setup.sh terraform` installs two versions of this provider from conda-forge. Each gets its own mirror.
aws() {
    for age in oldest newest; do
        version=$(cut -d = -f 2 "$here/target/aws-provider-$age/.versions")
        directory=$cache/aws-$age/registry.terraform.io/hashicorp/aws/$version/$platform
        rm -rf "$cache/aws-$age"
        mkdir -p "$directory"
        find "$here/target/aws-provider-$age" -type f -name 'terraform-provider-aws_v*' -exec ln -s {} "$directory" \;
    done
}

# Policy lint; runs without network and account.
lint() {
    if ! "$cache/lint/bin/checkov" --version >/dev/null 2>&1; then
        begun=$(date +%s)
        python3 -m venv --clear "$cache/lint"
        "$cache/lint/bin/pip" install -q --disable-pip-version-check 'checkov>=3.2,<4'
        echo "providers: checkov took $(($(date +%s) - begun)) s"
    fi
}

for which in "${@:-vsphere}"; do
    case $which in
    vsphere) vsphere ;;
    aws) aws ;;
    lint) lint ;;
    *) echo "providers.sh knows vsphere, aws and lint" && exit 64 ;;
    esac
done
