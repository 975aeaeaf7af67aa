#!/usr/bin/python3
"""Uploads Swarmer's disk as an AMI with the EBS direct API, and prints the AMI's ID. It starts no instance.

It needs boto3 and qemu-img, and takes the credentials and the region from the AWS CLI's files and variables.
"""

import argparse
import base64
import hashlib
import math
import os
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import boto3  # type: ignore[import-not-found]
from botocore.config import Config  # type: ignore[import-not-found]
from botocore.exceptions import BotoCoreError, ClientError  # type: ignore[import-not-found]

BLOCK = 512 << 10
THREADS = 16
ROOT_DEVICE = "/dev/xvda"


def checksum(data: bytes) -> str:
    return base64.b64encode(hashlib.sha256(data).digest()).decode()


def upload(ebs: Any, snapshot: str, raw: Path) -> None:
    """Uploads blocks of zeros too, because an encrypted volume returns random bytes for a block that is missing."""
    count = math.ceil(raw.stat().st_size / BLOCK)
    with raw.open("rb") as file, ThreadPoolExecutor(THREADS) as pool:

        def put(index: int) -> None:
            data = os.pread(file.fileno(), BLOCK, index * BLOCK).ljust(BLOCK, b"\0")
            ebs.put_snapshot_block(
                SnapshotId=snapshot,
                BlockIndex=index,
                BlockData=data,
                DataLength=BLOCK,
                Checksum=checksum(data),
                ChecksumAlgorithm="SHA256",
            )

        # An error or Ctrl-C cancels the remaining blocks.
        for done, _ in enumerate(pool.map(put, range(count)), 1):
            if done % 512 == 0:
                print(f"Uploaded {done * 100 // count}% of {snapshot}", file=sys.stderr)
    ebs.complete_snapshot(SnapshotId=snapshot, ChangedBlocksCount=count)


def register(ec2: Any, snapshot: str, name: str, is_arm: bool) -> str:
    ec2.get_waiter("snapshot_completed").wait(SnapshotIds=[snapshot], WaiterConfig={"Delay": 5, "MaxAttempts": 720})
    root = {"SnapshotId": snapshot, "VolumeType": "gp3", "DeleteOnTermination": True}
    data = {"VolumeSize": 20, "VolumeType": "gp3", "DeleteOnTermination": True}
    image = ec2.register_image(
        Name=name,
        Description="A Swarmer node, configured by its user data",
        Architecture="arm64" if is_arm else "x86_64",
        BootMode="uefi" if is_arm else "uefi-preferred",
        VirtualizationType="hvm",
        EnaSupport=True,
        ImdsSupport="v2.0",
        RootDeviceName=ROOT_DEVICE,
        BlockDeviceMappings=[{"DeviceName": ROOT_DEVICE, "Ebs": root}, {"DeviceName": "/dev/xvdb", "Ebs": data}],
    )
    return str(image["ImageId"])


def make_ami(disk: Path, region: str | None, raw: Path) -> str:
    config = Config(region_name=region, max_pool_connections=THREADS, retries={"mode": "standard", "max_attempts": 10})
    ebs = boto3.client("ebs", config=config)
    ec2 = boto3.client("ec2", config=config)
    subprocess.run(["qemu-img", "convert", "-f", "qcow2", "-O", "raw", disk, raw], check=True)
    with raw.open("rb") as file:
        # Only the disk for x86-64 has a boot sector for a BIOS.
        is_arm = b"GRUB" not in file.read(512)
    name = f"{disk.stem}-{int(time.time())}"
    size = math.ceil(raw.stat().st_size / (1 << 30))
    snapshot = ebs.start_snapshot(VolumeSize=size, Description=name)["SnapshotId"]
    try:
        upload(ebs, snapshot, raw)
        return register(ec2, snapshot, name, is_arm)
    except BaseException:
        print(f"To delete the unused snapshot, run: aws ec2 delete-snapshot --snapshot-id {snapshot}", file=sys.stderr)
        raise


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("disk", type=Path, help="swarmer-VERSION.qcow2, whose name begins the AMI's name")
    parser.add_argument("--region", help="the AWS region")
    options = parser.parse_args()
    try:
        with tempfile.TemporaryDirectory(dir="/var/tmp") as directory:
            print(make_ami(options.disk.resolve(), options.region, Path(directory, "disk.raw")))
    except (BotoCoreError, ClientError, OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"Cannot make an AMI of {options.disk}: {error}")


if __name__ == "__main__":
    main()
