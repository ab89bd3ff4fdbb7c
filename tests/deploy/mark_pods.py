"""Sets the status of the pods in the namespace `locks`, in place of a kubelet and the nodes.

A pod runs unless its image is called `typo`, or the file `down/POD` exists. It is ready if it runs, the service selects it,
and the same holds for a majority of the voters. Each claim whose pod has run counts as a voter. When a cluster loses its
majority, its name is added to the file `outages`.
"""

import json
import ssl
import time
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

URL = "https://192.0.2.1:6443/api/v1/namespaces/locks/"
TLS = ssl.create_default_context(cafile="api/apiserver.crt")
HEADERS = {
    "Authorization": "Bearer " + Path("tokens.csv").read_text().split(",")[0],
    "Content-Type": "application/merge-patch+json",
}

Resource = dict[str, Any]


def items(kind: str) -> dict[str, Resource]:
    with urlopen(Request(URL + kind, headers=HEADERS), context=TLS) as response:
        return {it["metadata"]["name"]: it for it in json.load(response)["items"]}


def mark(pod: Resource, runs: bool, ready: bool) -> None:
    condition = {"type": "Ready", "status": str(ready)}
    phase = "Running" if runs else "Pending"
    old = pod["status"]
    if old["phase"] == phase and any(condition.items() <= it.items() for it in old.get("conditions", [])):
        return
    condition["lastTransitionTime"] = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    name = pod["metadata"]["name"]
    patch = {
        "metadata": {"uid": pod["metadata"]["uid"]},
        "status": {"phase": phase, "conditions": [condition], "podIP": f"203.0.113.{name[-1]}"},
    }
    try:
        urlopen(Request(f"{URL}pods/{name}/status", json.dumps(patch).encode(), HEADERS, method="PATCH"), context=TLS).close()
    except HTTPError as error:
        # The pod was deleted or replaced meanwhile.
        if error.code not in (404, 409, 422):
            raise


def can_run(pod: Resource) -> bool:
    return "typo" not in pod["spec"]["containers"][0]["image"] and not Path("down", pod["metadata"]["name"]).exists()


def update(service: Resource, pods: dict[str, Resource], voters: set[str]) -> bool:
    """Marks the pods of one cluster, and returns whether it has a majority."""
    name = service["metadata"]["name"]
    own = {key: pod for key, pod in pods.items() if pod["spec"].get("subdomain") == name}
    # A new pod counts only from the next round on, so that no restart goes unnoticed.
    working = {
        key
        for key, pod in own.items()
        if can_run(pod)
        and pod["status"]["phase"] == "Running"
        and service["spec"]["selector"].items() <= pod["metadata"]["labels"].items()
    }
    majority = 2 * len(working) > max(3, sum(claim[:-2] == f"data-{name}" for claim in voters))
    for key, pod in own.items():
        mark(pod, can_run(pod), majority and key in working)
    return majority


def main() -> None:
    serving: set[str] = set()
    voters: set[str] = set()
    while True:
        pods = items("pods")
        # The claims whose pod has run.
        started = {f"data-{name}" for name, pod in pods.items() if pod["status"]["phase"] == "Running"}
        voters = (voters | started) & items("persistentvolumeclaims").keys()
        now = {name for name, service in items("services").items() if update(service, pods, voters)}
        with open("outages", "a") as outages:
            outages.writelines(f"{name}\n" for name in serving - now)
        serving = now
        time.sleep(0.1)


main()
