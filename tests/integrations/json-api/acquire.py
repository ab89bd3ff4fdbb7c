"""`acquire.py URL` takes the lock `other` with urllib and the credentials of the FENCEPOST_ variables, and prints the lease."""

import os
import ssl
import sys
from pathlib import Path
from urllib.request import Request, urlopen

tls = ssl.create_default_context(cafile=os.getenv("FENCEPOST_CA"))
if certificate := os.getenv("FENCEPOST_CERT"):
    tls.load_cert_chain(certificate, os.environ["FENCEPOST_KEY"])
headers = {"Content-Type": "application/json"}
if file := os.getenv("FENCEPOST_ACCESS_TOKEN_FILE"):
    headers["Authorization"] = f"Bearer {Path(file).read_text().strip()}"
with urlopen(Request(sys.argv[1], b'{"resource": "other"}', headers), timeout=30, context=tls) as response:
    print(response.read().decode())
