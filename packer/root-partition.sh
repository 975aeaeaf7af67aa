#!/bin/sh
# root-partition.sh DISK.raw: prints the offset and the size of the disk's root partition, in bytes.
set -eu
# The root is the largest partition. Debian's cloud images also have small ones for booting.
partitions=$(partx --noheadings --raw --bytes --output START,SIZE "$1")
largest=$(echo "$partitions" | sort -k2 -n | tail -1)
echo "$((${largest% *} * 512)) ${largest#* }"
