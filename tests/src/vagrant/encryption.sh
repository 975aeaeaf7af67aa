#!/bin/sh
# encryption.sh STEP ARGUMENTS: the guest's part of the test of ESP and encrypted overlay networks. It runs as root.
set -eu
step=$1
shift
case $step in
probe)
    # The arguments are this node's address and the JSON list of all addresses.
    echo "{\"address\": \"$1\", \"hosts\": $2, \"nonce\": 1, \"seconds\": 15}" | swarmer host esp
    ;;
block)
    nft 'table inet esp-test { chain input { type filter hook input priority 0; meta l4proto esp drop; }; }'
    ;;
count)
    # A decrypted packet passes the hook again, with an IPsec mark. VXLAN ID 15 is that of the agents' probes.
    nft 'table inet esp-test { counter encrypted { }; counter plain { };
        chain input { type filter hook input priority -400;
        meta l4proto esp counter name encrypted;
        udp dport 4789 @th,96,24 != 15 meta ipsec missing counter name plain; }; }'
    ;;
bytes)
    nft list counter inet esp-test "$1" | sed -n 's/.*bytes //p'
    ;;
reset)
    nft delete table inet esp-test
    ;;
deploy)
    # The arguments are an image of busybox, the server's node and the client's node.
    swarmer swarm encryption on
    cat >/tmp/esp.yml <<END
services:
  server:
    image: $1
    command: httpd -f -p 80 -h /bin
    stop_signal: SIGKILL
    deploy: { placement: { constraints: [node.hostname == $2] } }
  client:
    image: $1
    command: sleep 3600
    stop_signal: SIGKILL
    deploy: { placement: { constraints: [node.hostname == $3] } }
END
    swarmer deploy /tmp/esp.yml
    docker network inspect --format '{{.Options}}' esp_default | grep encrypted
    ;;
download)
    # Prints the size of a file that needs many packets of the full size.
    timeout 60 docker exec "$(docker ps -q -f name=esp_client)" wget -q -O - http://server/busybox | wc -c
    ;;
remove)
    swarmer stack rm --yes esp
    swarmer swarm encryption off
    ;;
*)
    echo "encryption.sh has no step $step" >&2
    exit 2
    ;;
esac
