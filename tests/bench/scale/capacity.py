"""What more stores, accounts and shards give and cost."""

import base64
import collections
import itertools
import os
import random
import re
import statistics
import subprocess
import sys
import time

from . import clients
from .cluster import SECOND, SITES, THREE, Cluster, Node, address
from .run import Row, Run, until, users

ACCOUNTS = 256
# Above 16 KiB, so that each message has rows and a blob.
MESSAGE_BYTES = 20 << 10
ATTACHMENT_BYTES = 10 << 20


def fullest(shards: list[dict]) -> int:
    sizes: collections.Counter[str] = collections.Counter()
    for shard in shards:
        for replica in shard["replicas"]:
            sizes[replica["node"]] += shard["size_bytes"]
    return max(sizes.values())


def busiest(cluster: Cluster, first: int) -> float:
    """The most entries that a store applies for one message to each account; one connection, so that none share one."""
    before = [store.total("securanet_group_applied_index") for store in cluster.stores()]
    cluster.run.deliver(cluster.first.smtp, f"user:{ACCOUNTS}", ACCOUNTS, MESSAGE_BYTES, first, connections=1)
    cluster.await_quiet()
    after = [store.total("securanet_group_applied_index") for store in cluster.stores()]
    return max(end - start for start, end in zip(before, after, strict=True))


def growth(run: Run) -> list[Row]:
    """three stores grow to six: mail, entries, bytes copied"""
    messages = ACCOUNTS * run.size(16, 8)
    run.text((messages + 2 * ACCOUNTS) * MESSAGE_BYTES)
    with Cluster(run, THREE + SECOND) as cluster:
        cluster.first.add_accounts(users("user", ACCOUNTS))
        run.deliver(cluster.first.smtp, f"user:{ACCOUNTS}", messages, MESSAGE_BYTES)
        cluster.join(THREE[1:])
        cluster.await_copies()
        cluster.await_quiet()
        # What a copy of everything takes, with the messages that `busiest` adds.
        whole = cluster.received(THREE[1:]) / 2 * (messages + ACCOUNTS) / messages
        cluster.name_sites()
        entries_of_three = busiest(cluster, messages)
        mail_of_three = fullest(cluster.await_balance())
        cluster.join(SECOND)
        mail_of_six = fullest(cluster.await_balance())
        copied, ideal = cluster.received(SECOND), len(SITES) * whole / 2
        entries_of_six = busiest(cluster, messages + ACCOUNTS)
    return [
        ratio("mail on the fullest store, six stores : three", mail_of_six, mail_of_three, 0.6),
        ratio("entries applied by the busiest store, six stores : three", entries_of_six, entries_of_three, 0.65),
        ratio("bytes copied to the second stores : the ideal half", copied, ideal, 1.2),
    ]


def ratio(what: str, value: float, base: float, limit: float) -> Row:
    return Row(what, value / base, limit, f"{value:,.0f} : {base:,.0f}")


def attachment(run: Run) -> list[Row]:
    """copies of an attachment between sites with two stores each"""
    with Cluster(run, THREE + SECOND) as cluster:
        cluster.join(THREE[1:])
        cluster.await_copies()
        cluster.name_sites()
        cluster.join(SECOND)
        stores = {shard["shard"]: {one["node"] for one in shard["replicas"]} for shard in cluster.await_balance()}
        user_in = {shard: user for user, shard in cluster.first.add_accounts(users("user", 64)).items()}
        fours = itertools.combinations(sorted(user_in), 4)
        chosen = next((four for four in fours if len(set().union(*map(stores.get, four))) == 6), None)
        if not chosen:
            raise RuntimeError(f"no four shards cover all six stores: {stores}")
        content = base64.encodebytes(random.Random(1).randbytes(ATTACHMENT_BYTES)).decode().replace("\n", "\r\n")
        fields = "MIME-Version: 1.0\r\nContent-Type: application/pdf\r\nContent-Transfer-Encoding: base64\r\n"

        def send() -> None:
            with clients.smtp(cluster.first.smtp) as connection:
                recipients = [address(user_in[shard]) for shard in chosen]
                if refused := connection.sendmail(
                    clients.SENDER, recipients, clients.message(rest=fields + "\r\n" + content)
                ):
                    raise RuntimeError(f"recipients refused: {refused}")
            until("all four have it", lambda: all(map(has_mail, chosen)), pause=1)

        def has_mail(shard: int) -> bool:
            return any(one["messages"] for one in cluster.first.json("mailbox", "list", address(user_in[shard])))

        carried = cluster.busiest_link(send)
    return [
        ratio("copies of an attachment on the busiest link, four shards on six stores", carried, ATTACHMENT_BYTES, 1.05)
    ]


def await_idle(node: Node) -> None:
    def is_idle() -> bool:
        before = node.cpu_seconds()
        time.sleep(0.5)
        return node.cpu_seconds() - before < 0.03

    until(f"{node.name} is idle", is_idle, seconds=600, pause=0)


def accounts(run: Run) -> list[Row]:
    """CPU time of `account add` with many accounts and with 1,000"""
    many, adds = run.size(100_000, 5000), 40
    with Cluster(run, THREE[:1]) as small, Cluster(run, THREE[:1]) as large:
        nodes = (small.first, large.first)
        for node, count in zip(nodes, (1000, many), strict=True):
            node.add_accounts(users("user", count))
        turns = []
        for turn in range(run.size(7, 3)):
            seconds = []
            for node in nodes:
                await_idle(node)
                before = node.cpu_seconds()
                node.add_accounts(users(f"new{turn}-", adds), connections=1)
                # What an add causes later, such as its card in the company address list, counts too.
                await_idle(node)
                seconds.append(node.cpu_seconds() - before)
            turns.append(seconds)
    few_ms, many_ms = (1000 * statistics.median(column) / adds for column in zip(*turns, strict=True))
    value = statistics.median(of_many / of_few for of_few, of_many in turns)
    return [Row(f"CPU of `account add`, {many:,} accounts : 1,000", value, 1.5, f"{many_ms:.2f} : {few_ms:.2f} ms")]


def shards(run: Run) -> list[Row]:
    """CPU time of a delivery with 8 and 64 shards and with one (shards.py)"""
    script = os.path.join(os.path.dirname(__file__), "..", "shards.py")
    words = [
        "--securanet",
        run.securanet,
        "--load",
        run.load,
        "--directory",
        run.folder,
        "--turns",
        str(run.size(9, 3)),
    ]
    done = subprocess.run([sys.executable, "-B", script, *words], stdout=subprocess.PIPE, text=True, check=False)
    run.note(done.stdout)
    found = re.findall(r"^(CPU of a delivery.*?) +([\d.]+) +<= ([\d.]+)", done.stdout, re.MULTILINE)
    if len(found) != 2:
        raise RuntimeError(f"shards.py ended with status {done.returncode} and without its ratios")
    return [Row(what, float(value), float(limit)) for what, value, limit in found]
