#!/usr/bin/env python3
"""Measures what shards cost: the CPU time of a delivery on one node with 8 and with 64 shards, against one shard.

The three servers run side by side and receive the same messages in short turns, so that a machine whose speed drifts slows
all of them alike. A ratio is the median of the ratios of the turns. The servers use core 0, the generator core 1. The exit
status is 1 if a ratio is above its limit.
"""

import argparse
import dataclasses
import os
import signal
import statistics
import sys
import tempfile
import urllib.request

import delivery
import servers
import text

# With two accounts for each of 64 shards, about seven of eight shards receive mail.
USERS = [f"user{number}" for number in range(128)]
RECIPIENTS = f"user{{}}@{servers.DOMAIN}:{len(USERS)}"
MESSAGE_BYTES = 4096
# Shards, and the limit of their CPU time against one shard.
LIMITS = {8: 1.15, 64: 1.4}


@dataclasses.dataclass
class Turn:
    cpu_seconds: float
    seconds: float
    p50_milliseconds: float


class Node(servers.Securanet):
    def __init__(self, base: str, binary: str, shards: int) -> None:
        super().__init__(os.path.join(base, f"shards-{shards}"), binary)
        self.settings += f"[store]\nshards = {shards}\n"
        self.shards = shards
        self.turns: list[Turn] = []

    def take_turn(self, options: argparse.Namespace, corpus: str) -> None:
        first = len(self.turns) * options.messages
        before = self.cpu_seconds()
        seen = delivery.generate(
            options.load,
            f"{self.smtp_host}:{self.smtp}",
            options.connections,
            options.messages,
            MESSAGE_BYTES,
            corpus,
            RECIPIENTS,
            first,
        )
        if seen["acknowledged"] != options.messages:
            raise RuntimeError(
                f"{self.shards} shards: {seen['acknowledged']} of {options.messages} messages acknowledged "
                f"({seen['refusal']})"
            )
        self.turns.append(Turn(self.cpu_seconds() - before, seen["seconds"], seen["p50_milliseconds"]))

    def total(self, metric: str) -> float:
        """The sum of all series of a metric."""
        with urllib.request.urlopen(f"http://127.0.0.1:{self.admin}/metrics") as response:
            lines = response.read().decode().splitlines()
        values = [float(line.split()[-1]) for line in lines if line.startswith((metric + " ", metric + "{"))]
        if not values:
            raise RuntimeError(f"the metric {metric} is missing")
        return sum(values)


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--securanet", required=True, help="the binary to measure")
    add("--load", required=True, help="the generator")
    add("--connections", type=int, default=100, help="connections of the generator (default 100)")
    add("--messages", type=int, default=2000, help="messages of a turn, at least 500 (default 2000)")
    add("--turns", type=int, default=9, help="turns of each server (default 9)")
    add("--directory", help="parent of the servers' folders (default: the system's temporary directory)")
    options = parser.parse_args()
    # The kernel reports CPU time in steps of 10 ms.
    if options.messages < 500 or options.turns < 1 or options.connections < 1:
        parser.error("--messages must be at least 500, --turns and --connections at least 1")
    return options


def measure(nodes: list[Node], options: argparse.Namespace, corpus: str) -> None:
    """Runs all turns, checks the mailboxes, and prints a line for each server."""
    for node in nodes:
        node.start(USERS)
    counters = ("securanet_commit_requests_count", "securanet_log_sync_jobs_count")
    before = [[node.total(counter) for counter in counters] for node in nodes]
    for turn in range(options.turns):
        first = turn % len(nodes)
        for node in nodes[first:] + nodes[:first]:
            node.take_turn(options, corpus)
    messages = options.turns * options.messages
    print("shards  CPU s/1000  delivered/s  p50 ms  messages/entry  messages/sync")
    for node, earlier in zip(nodes, before, strict=True):
        entries, syncs = (node.total(counter) - start for counter, start in zip(counters, earlier, strict=True))
        if (found := node.count(USERS)) != messages:
            raise RuntimeError(f"{node.shards} shards: {messages} acknowledged, {found} in the mailboxes")
        cpu = 1000 * sum(turn.cpu_seconds for turn in node.turns) / messages
        rate = messages / sum(turn.seconds for turn in node.turns)
        p50 = statistics.median(turn.p50_milliseconds for turn in node.turns)
        print(
            f"{node.shards:6}  {cpu:10.3f}  {rate:11.0f}  {p50:6.2f}  {messages / entries:14.1f}  {messages / syncs:13.1f}"
        )


def main() -> int:
    options = arguments()
    # Exit normally on SIGTERM, so that the servers are stopped too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    with tempfile.TemporaryDirectory(prefix="securanet-bench-", dir=options.directory) as base:
        corpus = text.prepare(os.path.join(base, "text"), options.turns * options.messages * MESSAGE_BYTES + (1 << 20))
        nodes = [Node(base, options.securanet, shards) for shards in (1, *LIMITS)]
        try:
            measure(nodes, options, corpus)
        finally:
            for node in nodes:
                node.stop()
    missed = False
    for node in nodes[1:]:
        ratio = statistics.median(
            many.cpu_seconds / one.cpu_seconds for many, one in zip(node.turns, nodes[0].turns, strict=True)
        )
        limit = LIMITS[node.shards]
        missed |= ratio > limit
        verdict = "MISSED" if ratio > limit else "holds"
        print(f"CPU of a delivery, {node.shards:2} shards : one shard  {ratio:.2f}  <= {limit:<4g}  {verdict}")
    return int(missed)


if __name__ == "__main__":
    sys.exit(main())
