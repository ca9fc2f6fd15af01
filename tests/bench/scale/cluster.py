"""A cluster of real processes on loopback, formed with the commands that an operator uses."""

import collections
import concurrent.futures
import contextlib
import http.client
import json
import os
import random
import shutil
import socket
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterable
from typing import Any, Self

import servers

from .links import Links
from .run import Run, until

SITES = ("north", "south", "west")
THREE = [f"{site}-1" for site in SITES]
SECOND = [f"{site}-2" for site in SITES]
PASSWORD = servers.Securanet.password
QUIET_BYTES_PER_SECOND = 50_000
MISSING_BLOBS = "securanet_group_hollow"


def address(user: str) -> str:
    return f"{user}@{servers.DOMAIN}"


def listening_ports(count: int) -> list[int]:
    """Free ports below those that the kernel assigns: a node may start long after its ports were chosen."""
    ports = []
    for port in random.sample(range(10_000, 20_000), 10_000):
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", port))
            ports.append(port)
        if len(ports) == count:
            return ports
    raise RuntimeError("too few free ports")


class Node:
    """Its name is SITE-NUMBER for a store, SITE-gateway for a gateway without a store."""

    def __init__(self, binary: str, base: str, name: str, ports: list[int]) -> None:
        self.binary, self.name = binary, name
        self.site, _, kind = name.partition("-")
        self.is_store = kind != "gateway"
        self.folder = os.path.join(base, name)
        self.config = os.path.join(self.folder, "node.toml")
        self.smtp, self.submission, self.imap, self.admin, self.port = ports
        self.process: subprocess.Popen | None = None
        os.makedirs(self.folder)

    def write_config(self, reach: dict[str, int], store_settings: str) -> None:
        text = f'hostname = "mail.{servers.DOMAIN}"\n'
        text += f'data_directory = "data"\n[store]\n{store_settings}\n' if self.is_store else 'roles = ["gateway"]\n'
        text += f'[admin]\naddress = "127.0.0.1:{self.admin}"\ntoken_file = "admin-token"\n'
        text += "[delivery]\nenabled = false\n[inspection]\nenabled = false\n"
        text += f'[cluster]\nnode = "{self.name}"\nsite = "{self.site}"\n'
        text += "reach = { " + ", ".join(f'{name} = "127.0.0.1:{port}"' for name, port in reach.items()) + " }\n"
        if self.is_store:
            text += f'address = "127.0.0.1:{self.port}"\n'
        else:
            text += f'directory = "cluster"\nstores = {json.dumps([f"127.0.0.1:{port}" for port in reach.values()])}\n'
        for protocol, port in (("smtp", self.smtp), ("submission", self.submission), ("imap", self.imap)):
            text += servers.listener(protocol, protocol, port)
        with open(self.config, "w") as out:
            out.write(text)

    def spawn(self) -> None:
        with open(os.path.join(self.folder, "log"), "ab") as log:
            words = [self.binary, "run", "--config", self.config]
            self.process = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def start(self) -> None:
        self.spawn()
        until(f"{self.name} is ready", self.is_ready)

    def is_ready(self) -> bool:
        if self.process.poll() is not None:
            raise RuntimeError(f"{self.name} has ended with status {self.process.returncode}")
        try:
            return bool(self.get("/readyz"))
        except OSError:
            return False

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
            self.process = None

    def cli(self, *words: str, given: str = "") -> str:
        command = [self.binary, *words, "--config", self.config]
        done = subprocess.run(command, input=given, capture_output=True, text=True, timeout=3600, check=False)
        if done.returncode:
            raise RuntimeError(f"securanet {' '.join(words[:2])}: {done.stderr.strip()}")
        return done.stdout

    def json(self, *words: str) -> Any:
        return json.loads(self.cli(*words, "--json"))

    def get(self, path: str) -> str:
        with urllib.request.urlopen(f"http://127.0.0.1:{self.admin}{path}", timeout=30) as response:
            return response.read().decode()

    def series(self, metric: str) -> dict[str, float]:
        """The values of a metric, by their labels."""
        lines = (line.rsplit(" ", 1) for line in self.get("/metrics").splitlines() if line.startswith(metric))
        found = {name[len(metric) :]: float(value) for name, value in lines if name.partition("{")[0] == metric}
        if not found:
            raise RuntimeError(f"{self.name} lacks the metric {metric}")
        return found

    def total(self, metric: str) -> float:
        return sum(self.series(metric).values())

    def cpu_seconds(self) -> float:
        # The id that clock_getcpuclockid(3) returns; /proc counts in steps of 10 ms.
        return time.clock_gettime(~self.process.pid << 3 | 2)

    def memory_bytes(self) -> int:
        with open(f"/proc/{self.process.pid}/status") as file:
            return next(1024 * int(line.split()[1]) for line in file if line.startswith("RssAnon:"))

    def add_accounts(self, users: list[str], connections: int = 32) -> dict[str, int]:
        """Adds accounts without passwords by the route of `account add`; returns their shards."""
        with open(os.path.join(self.folder, "admin-token")) as file:
            headers = {"Authorization": f"Bearer {file.read().strip()}", "Content-Type": "application/json"}
        shards = {}

        def add(part: list[str]) -> None:
            connection = http.client.HTTPConnection("127.0.0.1", self.admin, timeout=90)
            for user in part:
                connection.request("POST", "/v1/accounts", json.dumps({"address": address(user)}).encode(), headers)
                response = connection.getresponse()
                body = response.read()
                if response.status >= 300:
                    raise RuntimeError(f"account {user}: {response.status} {body!r}")
                shards[user] = json.loads(body)["group"]
            connection.close()

        with concurrent.futures.ThreadPoolExecutor(connections) as pool:
            list(pool.map(add, (users[first::connections] for first in range(connections))))
        return shards

    def add_user(self, user: str) -> int:
        """Adds an account that can log in; returns its shard."""
        self.cli("account", "add", address(user), given=PASSWORD + "\n")
        return self.json("account", "show", address(user))["group"]


class Cluster:
    """On entry only the first node runs. On exit all are killed; after an error, the ends of their logs are printed."""

    def __init__(self, run: Run, names: list[str], store_settings: str = "", narrow_site: str | None = None) -> None:
        self.run = run
        self.base = tempfile.mkdtemp(dir=run.folder)
        self.links = Links(narrow_site)
        ports = listening_ports(5 * len(names))
        self.nodes = {
            name: Node(run.securanet, self.base, name, ports[5 * number : 5 * number + 5])
            for number, name in enumerate(names)
        }
        self.first = self.nodes[names[0]]
        for node in self.nodes.values():
            stores = (store for store in self.nodes.values() if store.is_store and store is not node)
            reach = {to.name: self.links.add((node.name, node.site), (to.name, to.site), to.port) for to in stores}
            node.write_config(reach, store_settings)

    def __enter__(self) -> Self:
        try:
            self.first.cli("create-cluster")
            self.first.start()
            self.first.cli("domain", "add", servers.DOMAIN)
        except BaseException as error:
            self.__exit__(type(error))
            raise
        return self

    def __exit__(self, error: type[BaseException] | None, *_: object) -> None:
        for node in self.nodes.values():
            node.kill()
            if error and os.path.exists(log := os.path.join(node.folder, "log")):
                with open(log, errors="replace") as file:
                    self.run.note(f"end of the log of {node.name}:\n" + "".join(collections.deque(file, 8)))
        self.links.close()
        shutil.rmtree(self.base)

    def stores(self) -> list[Node]:
        return [node for node in self.nodes.values() if node.is_store and node.process]

    def admit(self, name: str) -> Node:
        node = self.nodes[name]
        node.cli("join", "--token", self.first.cli("node", "token").strip())
        return node

    def join(self, names: Iterable[str]) -> None:
        for name in names:
            self.admit(name).start()

    def await_copies(self) -> None:
        """Waits until each of three stores votes in each group, and has its blobs."""

        def has_all(store: Node) -> bool:
            return set(store.series("securanet_group_voters").values()) == {3} and not store.total(MISSING_BLOBS)

        until("all stores have all groups", lambda: all(map(has_all, self.stores())))

    def await_homes(self) -> None:
        """Waits until no leadership has to move any more: each of three stores leads three of the nine groups."""
        self.await_copies()
        stores = self.stores()
        until("all leaders are at home", lambda: all(one.total("securanet_group_leader") == 3 for one in stores))

    def shards(self) -> list[dict]:
        return self.first.json("shard", "list")["shards"]

    def name_sites(self) -> None:
        self.first.cli("placement", "set", "default", "--sites", ",".join(SITES), "--yes")

    def await_balance(self) -> list[dict]:
        """Waits until each store has replicas, and none has moved for some rounds of the allocator."""
        seen, since = None, time.monotonic()

        def is_settled() -> bool:
            nonlocal seen, since
            replicas = [(shard["shard"], shard["state"], shard["replicas"]) for shard in self.shards()]
            if replicas != seen:
                seen, since = replicas, time.monotonic()
            holders = {replica["node"] for _, _, listed in replicas for replica in listed}
            return (
                all(state != "creating" and [r["state"] for r in listed] == ["member"] * 3 for _, state, listed in seen)
                and holders == {store.name for store in self.stores()}
                and time.monotonic() - since > 6
            )

        until("the replicas are balanced", is_settled, seconds=900, pause=1)
        return self.shards()

    def await_quiet(self) -> None:
        def is_quiet() -> bool:
            before = self.links.counts()
            time.sleep(1.5)
            return max((self.links.counts() - before).values(), default=0) < 1.5 * QUIET_BYTES_PER_SECOND

        until("the links are quiet", is_quiet)

    def received(self, names: list[str]) -> int:
        """The bytes that these nodes have received so far, also from their own site."""
        return sum(count for (_, receiver), count in self.links.counts().items() if receiver[0] in names)

    def busiest_link(self, work: Callable[[], object]) -> int:
        """The most bytes that the work causes between two sites, both directions together."""
        self.await_quiet()
        before = self.links.counts()
        work()
        self.await_quiet()
        links: collections.Counter[frozenset[str]] = collections.Counter()
        for (sender, receiver), count in (self.links.counts() - before).items():
            if sender[1] != receiver[1]:
                links[frozenset((sender[1], receiver[1]))] += count
        return max(links.values())
