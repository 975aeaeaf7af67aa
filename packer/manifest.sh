#!/bin/sh
# manifest.sh VARIANT: prints the versions and packages of this machine as JSON.
set -eu
build=/usr/share/doc/swarmer/build.json
value() { sed -n "s/.*\"$1\": \"\([^\"]*\)\".*/\1/p" $build; }
cat <<EOF
{
  "name": "swarmer",
  "variant": "$1",
  "version": "$(value version)",
  "commit": "$(value commit)",
  "built": $(date +%s),
  "swarmer_sha256": "$(sha256sum /usr/bin/swarmer | cut -d' ' -f1)",
  "debian": "$(cat /etc/debian_version)",
  "kernel": "$(printf '%s\n' /lib/modules/* | sort -V | tail -1 | sed 's|.*/||')",
  "engine": "$(dpkg-query -W -f '${Version}' docker.io)",
  "packages": [
$(dpkg-query -W -f '    {"name": "${binary:Package}", "version": "${Version}", "architecture": "${Architecture}", "source": "${source:Package}"}\n' | LC_ALL=C sort | sed '$!s/$/,/')
  ]
}
EOF
