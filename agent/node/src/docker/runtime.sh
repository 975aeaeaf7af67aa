#!/bin/sh
# Swarmer's agent writes this file. Docker runs it instead of runc, so that a Swarm task does not start while its
# predecessor still writes to its volume. If swarmer is missing or fails, the container starts.
# Do not delete this file before Docker has been restarted without it: running containers need it to stop.
case " $* " in
*" create "*)
    for id; do :; done
    if grep -qs com.docker.swarm.task.id @ROOT@/containers/"$id"/config.v2.json &&
        [ "$(@SWARMER@ task-starting @DOCKER@ @AGENT@ "$id" </dev/null 2>/dev/null)" = cancel ]; then
        # containerd reads the error from runc's log in the working directory.
        echo '{"level":"error","msg":"@CANCELLED@"}' >>log.json
        exit 1
    fi
    ;;
esac
exec runc "$@"
