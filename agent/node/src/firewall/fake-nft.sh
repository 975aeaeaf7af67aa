#!/bin/sh
# Replaces `nft` in a unit test. It keeps the last script beside the link through which it was started.
if [ "$1" = -f ]; then cat >"$0.table"; else cat "$0.table"; fi
