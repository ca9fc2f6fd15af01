"""Runs a command of `securanet` once on the volume of a store, which must be stopped meanwhile.

The store's pod is replaced by one that runs the command and is not restarted. Meanwhile the StatefulSet is deleted
without its pods, because it would create the store's pod again.
"""

import json
import signal
import subprocess
import sys
import time
from typing import Any

# A store without a majority gets no permit to stop. What it has acknowledged is on its disk.
GRACE_SECONDS = 1
# For creating a pod, and for attaching its volume.
PATIENCE_SECONDS = 600
# For a pod whose name may be mistyped.
APPEARANCE_SECONDS = 20

Object = dict[str, Any]


class Cluster:
    """The namespace `securanet` of a Kubernetes cluster."""

    def __init__(self, context: str | None) -> None:
        self.command = ["kubectl", "--namespace", "securanet", *(["--context", context] if context else [])]

    def run(self, *words: str, text: str = "") -> str:
        return subprocess.run([*self.command, *words], input=text, stdout=subprocess.PIPE, text=True, check=True).stdout

    def get(self, kind: str, name: str) -> Object:
        found: Object = json.loads(self.run("get", kind, name, "--output", "json"))
        return found

    def create(self, new: Object) -> None:
        self.run("create", "--filename", "-", text=json.dumps(new))

    def delete_pod(self, name: str) -> None:
        self.run("delete", "pod", name, "--ignore-not-found", f"--grace-period={GRACE_SECONDS}")


def copy(original: Object, *fields: str) -> Object:
    """An object to create, with its name and these further fields of the metadata."""
    metadata = {key: value for key, value in original["metadata"].items() if key in ("name", *fields)}
    return {key: original[key] for key in ("apiVersion", "kind", "spec")} | {"metadata": metadata}


def command_pod(store: Object, arguments: list[str]) -> Object:
    """With the store's name and labels, it has the store's settings and passes network policies."""
    pod = copy(store, "labels")
    pod["spec"].pop("ephemeralContainers", None)
    pod["spec"]["restartPolicy"] = "Never"
    for container in pod["spec"]["containers"]:
        if container["name"] == "securanet":
            container["args"] = arguments
            for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
                container.pop(probe, None)
    return pod


def container_state(cluster: Cluster, name: str) -> Object:
    containers = cluster.get("pod", name)["status"].get("containerStatuses", [])
    return next((container["state"] for container in containers if container["name"] == "securanet"), {})


def follow(cluster: Cluster, name: str) -> int:
    """Prints the output of a pod's command, and returns its exit status. Only the start has a time limit."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not {"running", "terminated"} & (state := container_state(cluster, name)).keys():
        if time.monotonic() > deadline:
            sys.exit(f"the command has not started within {PATIENCE_SECONDS} seconds; its container: {state}")
        time.sleep(0.5)
    printed = 0
    contact = time.monotonic()
    while True:
        try:
            state = container_state(cluster, name)
            log = cluster.run("logs", name, "--container", "securanet")
        except subprocess.CalledProcessError:
            # A restore may take hours, and a short loss of the connection must not end it.
            if time.monotonic() > contact + PATIENCE_SECONDS:
                raise
        else:
            print(log[printed:], end="", flush=True)
            if "terminated" in state:
                return int(state["terminated"]["exitCode"])
            printed, contact = len(log), time.monotonic()
        time.sleep(1)


def await_pod(cluster: Cluster, name: str, seconds: int) -> None:
    """The controller creates a pod some time after its StatefulSet."""
    deadline = time.monotonic() + seconds
    while not cluster.run("get", "pod", name, "--ignore-not-found", "--output", "name"):
        if time.monotonic() > deadline:
            sys.exit(f"{name} was not created within {seconds} seconds: see `kubectl get events`")
        time.sleep(0.5)


def replace_store(cluster: Cluster, name: str, arguments: list[str]) -> int:
    # The folder may have been applied a moment ago.
    if cluster.run("get", "statefulset", name.rpartition("-")[0] or name, "--ignore-not-found", "--output", "name"):
        await_pod(cluster, name, APPEARANCE_SECONDS)
    store = cluster.get("pod", name)
    owners = [owner["name"] for owner in store["metadata"].get("ownerReferences", []) if owner["kind"] == "StatefulSet"]
    if not owners:
        sys.exit(f"{name} belongs to no StatefulSet: name the pod of a store. If it is one, apply your folder first")
    stateful_set = cluster.get("statefulset", owners[0])
    print(f"Stopping {name}. If this script is killed, delete that pod and apply your folder.", flush=True)
    cluster.run("delete", "statefulset", owners[0], "--cascade=orphan")
    try:
        cluster.delete_pod(name)
        cluster.create(command_pod(store, arguments))
        status = follow(cluster, name)
    finally:
        cluster.delete_pod(name)
        cluster.create(copy(stateful_set, "labels", "annotations"))
        print(f"{name} starts again.", flush=True)
    # The next run needs it.
    await_pod(cluster, name, PATIENCE_SECONDS)
    return status


def run(context: str | None, pod: str, arguments: list[str]) -> int:
    """Returns the exit status of the command."""
    # The StatefulSet is created again also after these signals.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda *_: sys.exit("interrupted"))
    try:
        return replace_store(Cluster(context), pod.removeprefix("pod/"), arguments)
    except subprocess.CalledProcessError:
        # It has said why.
        sys.exit("kubectl failed")
    except OSError as error:
        sys.exit(str(error))
