"""A holder that uses the recipe of docs/guards/objects.md. For each line `TOKEN RESOURCE`, it appends the token to the data.

It prints `read` and waits for a line before it writes. It prints `done` or `stale` at the end.
"""

import os
import sys
from collections import namedtuple

import boto3
from s3_fenced import Pointer, StaleTokenError

BUCKET = "values"
Lease = namedtuple("Lease", "token resource issuer", defaults=["eu:1/bank"])


def connect():
    endpoint, user, password = os.environ["FENCEPOST_TEST_S3"].split()
    return boto3.client("s3", "us-east-1", endpoint_url=endpoint, aws_access_key_id=user, aws_secret_access_key=password)


def append(s3, lease):
    def change(old):
        print("read", flush=True)
        sys.stdin.readline()
        return old + f"{lease.token}\n".encode()

    try:
        Pointer(s3, BUCKET, lease).update(change)
    except StaleTokenError:
        return "stale"
    return "done"


if __name__ == "__main__":
    client = connect()
    for line in sys.stdin:
        print(append(client, Lease(*line.strip().split(" ", 1))), flush=True)
