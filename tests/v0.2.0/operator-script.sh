#!/bin/sh
# An operator's script, written for version 0.2.0. It must keep working with every later version, so never adapt
# it to new command names.
#
# It runs as root on the server of the stored cluster, after the stack "shop" was rolled back to deploy 1. It
# relies only on exit codes, JSON and real effects.
set -eux

# expect FILTER ARGUMENT...: fails unless `swarmer --json ARGUMENT...` succeeds and its output passes the jq filter.
expect() {
    filter=$1
    shift
    output=$(swarmer --json "$@")
    printf '%s\n' "$output" | jq -es "length == 1 and (.[0] | $filter)" >/dev/null
}

# exits_with CODE ARGUMENT...
exits_with() {
    expected=$1
    shift
    code=0
    swarmer "$@" </dev/null || code=$?
    [ "$code" = "$expected" ]
}

# eventually COMMAND...: repeats the command for up to about a minute.
eventually() {
    for _ in $(seq 200); do
        if "$@"; then return 0; fi
        sleep 0.3
    done
    return 1
}

serves_release() {
    curl -sSf -m 5 --noproxy '*' --cacert cluster-ca.pem https://shop.example.com/ | grep "^release $1 "
}

port_is_closed() {
    code=0
    curl -s -m 5 --noproxy '*' http://shop.example.com/ || code=$?
    [ "$code" = 7 ]
}

# The proxy.
swarmer --json ca show | jq -r .pem >cluster-ca.pem
expect '.Setting == null' entry off
eventually port_is_closed
exits_with 2 entry on
swarmer entry on --ca cluster
expect '.Setting == {ca: "cluster", trusted: ["192.0.2.0/24"]}' entry on --ca cluster --trusted 192.0.2.0/24
eventually serves_release 1
expect '.Sites | any(.Service == "shop_web" and .Places == ["shop.example.com"] and .Closed == false)' entry
expect '.Certificates | any(.Name == "shop.example.com" and .By == "cluster")' entry

# Backups.
rows=/var/lib/docker/volumes/shop_db/_data/rows
echo 'written by the script' >"$rows"
before=$(swarmer --json volume ls shop_db | jq .newest.time)
swarmer volume copy shop_db
expect ".newest.time > $before and .copies[-1] == .newest" volume ls shop_db
expect '.name == "shop_db" and .home == "s1" and .every == 3600000 and .newest.asked and .failures == {}' \
    volume copy shop_db --every 1h --before 'cat /data/rows >/data/dump'
exits_with 1 volume copy no_such_volume
rm "$rows" "${rows%/*}/dump"
expect '.name == "shop_db" and .doing == null' volume restore shop_db --yes
[ "$(cat "${rows%/*}/dump")" = 'written by the script' ]

# Rollbacks.
expect '.back_to == 2 and (.services | any(.name == "shop_web" and .act == "update"))' stack back shop 2 --dry-run
exits_with 1 stack back shop 99 --yes
eventually serves_release 1
expect '.number == 4 and .back_to == 2' stack back shop 2 --yes
eventually serves_release 2
expect 'map([.number, .back_to]) == [[4, 2], [3, 1], [2, null], [1, null]]' stack history shop
