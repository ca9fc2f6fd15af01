"""What a move costs the account, the other accounts and the store that drives it."""

import concurrent.futures
import contextlib
import re
import statistics
import time

from .clients import Probe
from .cluster import THREE, Cluster, address
from .run import Row, Run, until, users

ROUND_TRIP = 0.1
MESSAGE_BYTES = 1024
MIB = 1 << 20


def move(cluster: Cluster, user: str, shard: int) -> None:
    cluster.first.cli("account", "move", address(user), "--to-shard", str(shard), "--wait", "--yes")
    if (found := cluster.first.json("account", "show", address(user))["group"]) != shard:
        raise RuntimeError(f"{user} is in shard {found} after its move to {shard}")


def pause(cluster: Cluster, user: str, messages: int, target: int) -> Row:
    """How much longer than usual a client that appends all the time waits, with its new login."""
    with Probe(cluster.first, user, is_imap=True) as probe:
        until("the client appends", lambda: probe.count_since(0) >= 8)
        began = time.monotonic()
        move(cluster, user, target)
        ended = time.monotonic()
        until("the client appends again", lambda: probe.count_since(ended) >= 5)
    seconds = probe.longest_gap(began) - probe.median(0, began)
    detail = f"{seconds:.2f} s; the move took {ended - began:.1f} s"
    return Row(
        f"pause of a moving account with {messages:,} messages, in round trips", seconds / ROUND_TRIP, 10, detail
    )


def burden(cluster: Cluster, user: str, source: int, target: int, user_in: dict[int, str]) -> list[Row]:
    """Moves without delay between the sites, which would hide the cost of the move."""
    driver = next(cluster.nodes[shard["leader"]] for shard in cluster.shards() if shard["shard"] == source)
    with contextlib.ExitStack() as stack:
        probes = [stack.enter_context(Probe(cluster.first, user_in[shard])) for shard in (source, target)]
        until("the clients deliver", lambda: all(probe.count_since(0) >= 100 for probe in probes))
        before = {store.name: store.memory_bytes() for store in cluster.stores()}
        growth = dict.fromkeys(before, 0)
        # When each count of copied bytes was first seen: the idle time around the copy would dilute the median.
        copying: dict[str, float] = {}

        def is_done() -> bool:
            for store in cluster.stores():
                growth[store.name] = max(growth[store.name], store.memory_bytes() - before[store.name])
            if count := re.search(r"^securanet_account_move_bytes_total [1-9].*", driver.get("/metrics"), re.MULTILINE):
                copying.setdefault(count[0], time.monotonic())
            return moving.done()

        began = time.monotonic()
        moving = stack.enter_context(concurrent.futures.ThreadPoolExecutor(1)).submit(move, cluster, user, target)
        until("the move is done", is_done, seconds=3600, pause=0.1)
        moving.result()
    if not copying:
        raise RuntimeError(f"{driver.name} has not driven the move")
    first, last = min(copying.values()), max(copying.values())
    times = [(probe.median(first, last), probe.median(0, began)) for probe in probes]
    during, usual = max(times, key=lambda pair: pair[0] / pair[1])
    # All stores fill their write buffers with the same rows; only the driver holds the pages.
    own = growth.pop(driver.name)
    others = statistics.mean(growth.values())
    return [
        Row(
            "median delivery time of other accounts, during a move : before",
            during / usual,
            1.5,
            f"{1000 * during:.1f} : {1000 * usual:.1f} ms",
        ),
        Row(
            "memory of a move in MiB: growth of its driver less that of the other stores",
            (own - others) / MIB,
            32,
            f"{own / MIB:.0f} - {others / MIB:.0f}",
        ),
    ]


def moves(run: Run) -> list[Row]:
    """account moves: pause, delivery time of others, memory"""
    sizes = {"small": 1000, "large": run.size(100_000, 20_000)}
    # A small cache, so that the rows which the driver reads do not count as memory of the move.
    with Cluster(run, THREE, f"cache_bytes = {16 * MIB}") as cluster:
        cluster.join(THREE[1:])
        cluster.await_copies()
        user_in = {shard: user for user, shard in cluster.first.add_accounts(users("user", 128)).items()}
        source = {prefix: cluster.first.add_user(f"{prefix}0") for prefix in sizes}
        for prefix, messages in sizes.items():
            run.deliver(cluster.first.smtp, f"{prefix}:1", messages, MESSAGE_BYTES, connections=100, repeat=True)
        cluster.await_homes()
        homes = {shard["shard"]: shard["home"] for shard in cluster.shards()}

        def elsewhere(shard: int, left: int | None = None) -> int:
            return next(other for other in sorted(user_in) if homes[other] != homes[shard] and other != left)

        second = elsewhere(source["large"])
        rows = burden(cluster, "large0", source["large"], second, user_in)
        cluster.links.round_trip = ROUND_TRIP
        return [
            pause(cluster, "small0", sizes["small"], elsewhere(source["small"])),
            pause(cluster, "large0", sizes["large"], elsewhere(second, left=source["large"])),
            *rows,
        ]
