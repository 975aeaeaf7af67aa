#!/bin/sh
# Swarmer's agent writes this file. Docker runs it instead of runc, so that a Swarm task does not start while its
# predecessor still writes to its volume. Without the program swarmer, it only runs runc.
# Do not delete this file while daemon.json names it, or before Docker has been restarted without it.

# The working directory is the container's bundle.
must_not_start() {
    files=@ROOT@/containers/$1
    grep -qs '"Managed":true' "$files/config.v2.json" && grep -qs '"Mounts":\[' "$files/hostconfig.json" || return
    # Exit code 75 asks for another run, because the predecessor has a long grace period.
    run=0 code=75
    while [ $code = 75 ] && [ $((run += 1)) -le 30 ]; do
        # The output goes to a file, because a process that hangs in the kernel would keep a pipe open.
        SWARMER_DOCKER_ROOT=@ROOT@ SWARMER_WRAPPER_PID=$$ SWARMER_GUARD_RUN=$run timeout -s KILL @TIMEOUT@ \
            @SWARMER@ task-starting @DOCKER@ @AGENT@ "$1" </dev/null >swarmer-guard.out
        code=$?
    done
    case $code in 75 | 124 | 137) return 0 ;; esac
    [ -s swarmer-guard.out ] && [ "$(cat swarmer-guard.out)" = cancel ]
}

case " $* " in
*" create "*)
    for id; do :; done
    if must_not_start "$id" 2>/dev/null; then
        # containerd reads the error from runc's log.
        echo '{"level":"error","msg":"@CANCELLED@"}' >>log.json
        exit 1
    fi
    ;;
esac
# On an engine before Docker 25, a copy of this script is the first runc in containerd's PATH.
IFS=:
for directory in $PATH; do
    if [ -x "$directory/runc" ] && ! [ "$directory/runc" -ef @PATH_WRAPPER@ ]; then exec "$directory/runc" "$@"; fi
done
echo "runc is not in the PATH $PATH" >&2
exit 127
