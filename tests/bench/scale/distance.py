"""Long and narrow links, between stores and from a gateway without a store."""

import contextlib
import functools
import statistics
import time
from collections.abc import Callable

from . import clients
from .cluster import MISSING_BLOBS, PASSWORD, THREE, Cluster, Node, address
from .run import Row, Run, until, users

GATEWAY_ROUND_TRIP = 0.2


def terms(cluster: Cluster) -> float:
    series = [store.series("securanet_group_term") for store in cluster.stores()]
    return sum(max(one[group] for one in series) for group in series[0])


def elections(run: Run) -> list[Row]:
    """elections in an idle cluster at 300 ms"""
    seconds = run.size(300, 20)
    with Cluster(run, THREE) as cluster:
        cluster.join(THREE[1:])
        cluster.await_homes()
        before = terms(cluster)
        cluster.links.round_trip = 0.3
        time.sleep(seconds)
        return [Row(f"elections in {seconds} idle seconds at 300 ms", terms(cluster) - before, 0)]


def outage(cluster: Cluster, lost: Node, accounts: list[str]) -> float:
    with contextlib.ExitStack() as stack:
        others = [store for store in cluster.stores() if store is not lost]
        probes = [stack.enter_context(clients.Probe(store, user)) for store in others for user in accounts]
        until("all clients deliver", lambda: all(probe.count_since(0) >= 3 for probe in probes))
        killed = time.monotonic()
        lost.kill()
        until("all clients deliver again", lambda: all(probe.count_since(killed) >= 3 for probe in probes))
    return max(probe.longest_gap(killed) for probe in probes)


def failover(run: Run) -> list[Row]:
    """time without a 250 after the loss of a store at 120 ms"""
    with Cluster(run, THREE) as cluster:
        cluster.join(THREE[1:])
        cluster.await_copies()
        user_in = {shard: user for user, shard in cluster.first.add_accounts(users("user", 64)).items()}
        cluster.links.round_trip = 0.12
        gaps = []
        for _ in range(run.size(20, 3)):
            lost = max(cluster.stores(), key=lambda store: store.total("securanet_group_leader"))
            gaps.append(outage(cluster, lost, list(user_in.values())))
            lost.start()
            until("it has caught up", functools.partial(has_caught_up, cluster, lost))
    what = f"seconds without a 250 after the loss of a store at 120 ms, worst of {len(gaps)}"
    return [Row(what, max(gaps), 3, f"median {statistics.median(gaps):.2f}")]


def has_caught_up(cluster: Cluster, node: Node) -> bool:
    wanted = [store.series("securanet_group_applied_index") for store in cluster.stores() if store is not node]
    try:
        applied = node.series("securanet_group_applied_index")
    except (OSError, RuntimeError):
        # It has not opened its groups yet.
        return False
    is_current = all(applied.get(group, -1) >= index for one in wanted for group, index in one.items())
    return is_current and not node.total(MISSING_BLOBS)


def copy_to(cluster: Cluster, name: str) -> tuple[int, float]:
    """The bytes that a new store receives until it has everything, and the seconds."""
    began = time.monotonic()
    node = cluster.admit(name)
    node.spawn()
    until(f"{name} has caught up", lambda: has_caught_up(cluster, node), seconds=900, pause=0.5)
    received, seconds = cluster.received([name]), time.monotonic() - began
    if not node.total("securanet_group_snapshots_installed_total"):
        raise RuntimeError(f"{name} has caught up without a snapshot")
    return received, seconds


def snapshot(run: Run) -> list[Row]:
    """bytes of a snapshot at 128 kbit/s"""
    with Cluster(run, ["north-1", "north-2", "south-1"], "shards = 1", narrow_site="south") as cluster:
        cluster.first.add_accounts(users("user", 4))
        run.deliver(cluster.first.smtp, "user:4", run.size(2000, 400), 4096)
        # The metric is updated at intervals, and may still have its value from before the deliveries.
        log_bytes = functools.partial(cluster.first.total, "securanet_group_log_bytes")
        until("the log has the mail", lambda: log_bytes() > 100_000)
        until("the log is purged", lambda: log_bytes() < 10_000, pause=1)
        fast, _ = copy_to(cluster, "north-2")
        narrow, seconds = copy_to(cluster, "south-1")
    detail = f"{narrow:,} : {fast:,} in {seconds:.0f} s"
    return [Row("bytes of a snapshot at 128 kbit/s : without a limit", narrow / fast, 1.2, detail)]


def timed(work: Callable[..., object], *arguments: object) -> float:
    began = time.monotonic()
    work(*arguments)
    return time.monotonic() - began


def operations(gateway: Node, user: str, recipient: str) -> dict[str, list[float]]:
    """The seconds of each operation, the first time and repeated at once. Logins do not count."""
    sender = address(user)
    with clients.smtp(gateway.smtp) as mx, clients.smtp(gateway.submission) as submission:
        submission.login(sender, PASSWORD)
        with clients.imap(gateway, user) as session:
            session.select()
            work = {
                "submission": lambda: submission.sendmail(sender, ["to@remote.example"], clients.message(sender)),
                "APPEND": lambda: clients.append(session),
                "delivery": lambda: mx.sendmail(clients.SENDER, [address(recipient)], clients.message()),
            }
            return {name: [timed(one), timed(one)] for name, one in work.items()}


def gateway(run: Run) -> list[Row]:
    """bytes and round trips of a gateway without a store"""
    rows, rounds = [], run.size(5, 1)
    with Cluster(run, ["north-1", "south-gateway"]) as cluster:
        cluster.first.add_accounts(users("user", 8) + users("new", rounds))
        for user in users("sender", rounds):
            cluster.first.add_user(user)
        cluster.join(["south-gateway"])
        node = cluster.nodes["south-gateway"]
        for kib, count, first, limit in ((100, 50, 0, 0.6), (4, 500, 1250, None)):
            carried = cluster.busiest_link(functools.partial(run.deliver, node.smtp, "user:8", count, kib << 10, first))
            what = f"bytes on the link of a gateway per byte of text, messages of {kib} KiB"
            rows.append(Row(what, carried / (count * kib << 10), limit))
        cluster.links.round_trip = GATEWAY_ROUND_TRIP
        seen = [operations(node, f"sender{number}", f"new{number}") for number in range(rounds)]
    # Half of what the release of level 6 needs.
    for name, limit in (("submission", 6.5), ("APPEND", 4), ("delivery", 2.5)):
        # The time beyond whole round trips is work.
        first, again = (statistics.median(one[name][turn] // GATEWAY_ROUND_TRIP for one in seen) for turn in (0, 1))
        rows.append(Row(f"round trips of a gateway: {name}, the first of an account", first, limit))
        rows.append(Row(f"round trips of a gateway: {name}, the next one", again, limit))
    return rows
