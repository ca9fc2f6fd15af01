#!/usr/bin/env python3
"""Measures what backups and restores cost; `make bench-backup` builds the binaries and runs it.

A single node with 100 equal accounts backs up to a directory. The server uses core 0, the generators core 1. Each row
is a ratio within this run; the manual's page on benchmarks has the method. The exit status is 1 if a limit is missed.
"""

import argparse
import dataclasses
import itertools
import json
import math
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median

import delivery
import paced
import servers
import text
from imap import Imap

USERS = [f"user{number}" for number in range(100)]
TEXT_BYTES = 4096
ATTACHMENT_BYTES = 100 << 10
# One of so many messages has an attachment.
ATTACHMENT_EVERY = 20
# Per round: messages that are expunged one by one, and the sizes of the sets that are expunged at once.
SINGLES = 100
SETS = [500] * 3
# Messages that one server gets before it is the other's turn.
TURN_MESSAGES = 500
PATIENCE_SECONDS = 300
MIB = 1 << 20


@dataclasses.dataclass
class Row:
    name: str
    value: float
    relation: str
    limit: float
    basis: str

    @property
    def holds(self) -> bool:
        return self.value >= self.limit if self.relation == ">=" else self.value <= self.limit


class Node(servers.Securanet):
    """A single node, with or without a backup."""

    def __init__(self, folder: Path, binary: str) -> None:
        super().__init__(str(folder), binary)
        self.destination = folder / "destination"
        self.key = folder / "backup.key"

    def set_backup(self, more: str = "") -> None:
        section = f"[backup]\nurl = {json.dumps(str(self.destination))}\nkey_file = {json.dumps(str(self.key))}\n"
        self.settings = self.settings.partition("[backup]")[0] + section + more

    def create_backup(self) -> None:
        """The first snapshot begins with the next start."""
        self.destination.mkdir()
        self.set_backup()
        self.command("backup", "init", "--yes")

    def command(self, *words: str, wrapper: tuple[str, ...] = (), given: str = "") -> str:
        program = [*wrapper, self.binary, *words, "--config", self.write_config()]
        done = subprocess.run(program, input=given, capture_output=True, text=True, check=False)
        if done.returncode:
            raise RuntimeError(f"securanet {' '.join(words)}: {done.stderr}")
        return done.stdout

    def backup_bytes(self) -> int:
        """Without the files that are being written."""
        return sum(file.stat().st_size for file in self.destination.rglob("[!.]*") if file.is_file())

    def snapshots(self) -> int:
        """The number of snapshots of the group that has the fewest."""
        (cluster,) = json.loads(self.command("backup", "list", "--json"))["clusters"]
        (chain,) = cluster["chains"]
        return min(Counter(snapshot["group"] for snapshot in chain["snapshots"]).values())

    def peak_bytes(self) -> int:
        """The highest resident memory since the start."""
        status = Path(f"/proc/{self.children[0].pid}/status").read_text()
        return 1024 * int(status.partition("VmHWM:")[2].split()[0])

    def check_count(self, users: list[str], expected: int) -> None:
        if (found := self.count(users)) != expected:
            raise RuntimeError(f"{self.folder}: {found} messages in the mailboxes, not {expected}")


@dataclasses.dataclass
class Phase:
    """Delivery at a fixed rate."""

    parts: list[paced.Sent]
    cpu_seconds: float
    peak_bytes: int

    @property
    def rate(self) -> float:
        return self.messages / self.seconds

    @property
    def messages(self) -> int:
        return sum(part.messages for part in self.parts)

    @property
    def seconds(self) -> float:
        return sum(part.seconds for part in self.parts)

    @property
    def cpu_milliseconds_per_message(self) -> float:
        return 1000 * self.cpu_seconds / self.messages


class Bench:
    def __init__(self, options: argparse.Namespace, base: Path) -> None:
        self.options = options
        self.base = base
        self.nodes: list[Node] = []
        # The stored mail, the new mail, and the mail of one round.
        size = (options.messages * 3 + SINGLES + sum(SETS)) * TEXT_BYTES
        self.corpus = text.prepare(str(base / "text"), size, may_repeat=True)
        self.delivered = 0
        self.delivery_seconds = 0.0
        self.rate_max = 0.0
        self.first_bytes = 0

    def node(self, binary: str | None = None, copy_of: Node | None = None) -> Node:
        node = Node(self.base / f"node-{len(self.nodes)}", binary or self.options.securanet)
        self.nodes.append(node)
        if copy_of:
            shutil.copytree(Path(copy_of.folder, "data"), Path(node.folder, "data"))
            # Otherwise the server's first fsync waits for the copy.
            os.sync()
        return node

    def load(self, node: Node, count: int, accounts: int, first: int) -> float:
        """Sends text as fast as the node accepts it, and returns the seconds."""
        recipients = f"user{{}}@{servers.DOMAIN}:{accounts}"
        words = [paced.CONNECTIONS, count, TEXT_BYTES, self.corpus, recipients, first]
        seen = delivery.generate(self.options.load, f"{node.smtp_host}:{node.smtp}", *words)
        if seen["refused"]:
            raise RuntimeError(f"{seen['refused']} messages refused: {seen['refusal']}")
        return float(seen["seconds"])

    def mail(self, first: int, attachment_bytes: int = 0) -> Iterator[paced.Mail]:
        """Messages to all accounts in turn, with the text from that of the message `first` on."""
        with open(self.corpus, "rb") as file:
            file.seek(first * TEXT_BYTES)
            for user in itertools.cycle(USERS):
                if len(piece := file.read(TEXT_BYTES)) < TEXT_BYTES:
                    file.seek(0)
                    piece = file.read(TEXT_BYTES)
                yield paced.message(f"{user}@{servers.DOMAIN}", piece, attachment_bytes)

    def deliver(self, node: Node, count: int) -> float:
        """Adds to the stored mail, and returns the rate of the messages without attachments."""
        attached = count // ATTACHMENT_EVERY
        seconds = self.load(node, count - attached, len(USERS), self.delivered)
        # Built before, so that the generator's time does not count as that of the delivery.
        mail = list(itertools.islice(self.mail(self.delivered + count - attached, ATTACHMENT_BYTES), attached))
        self.delivery_seconds += seconds + paced.send(node, iter(mail), math.inf).seconds
        self.delivered += count
        return (count - attached) / seconds

    def fill(self) -> Node:
        node = self.node()
        node.start(USERS)
        self.rate_max = self.deliver(node, self.options.messages)
        node.check_count(USERS, self.delivered)
        node.stop()
        return node

    def sizes(self, node: Node) -> Iterator[Row]:
        """The first backup of a stopped node, and what follows new mail."""
        stored = node.stored()
        node.create_backup()
        node.start(USERS)
        node.command("backup", "run")
        first_done = time.monotonic()
        first = self.first_bytes = node.backup_bytes()
        yield size_row("first backup : the store's disk use", first, stored, 1.2)
        self.deliver(node, self.options.messages // 100)
        node.command("backup", "run")
        with_log = node.backup_bytes()
        yield size_row("upload after 1 % new mail : first backup", with_log - first, first, 0.02)
        before = node.snapshots()
        node.stop()
        # The next snapshot is then due at the start, and a further one some seconds later.
        node.set_backup(f'snapshot_every = "{int(time.monotonic() - first_done)}s"\n')
        node.start(USERS)
        wait("the next snapshot is complete", lambda: node.snapshots() > before)
        node.stop()
        node.set_backup()
        yield size_row("next snapshot : first backup", node.backup_bytes() - with_log, first, 0.10)

    def restore_cluster(self, source: Node) -> Iterator[Row]:
        times = []
        for _ in range(self.options.rounds):
            node = self.node()
            node.destination, node.key = source.destination, source.key
            node.set_backup()
            began = time.monotonic()
            on_core = ("taskset", "-c", servers.SERVER_CORE)
            node.command("backup", "restore-cluster", "--at", "latest", "--yes", wrapper=on_core)
            times.append(time.monotonic() - began)
            node.start(USERS)
            node.check_count(USERS, self.delivered)
            discard(node)
        basis = f"{median(times):.1f} s : {self.delivery_seconds:.1f} s"
        yield Row("cluster restore : delivering that mail", median(times) / self.delivery_seconds, "<=", 0.5, basis)

    def restore_account(self, node: Node) -> Iterator[Row]:
        """Into an empty account, so that every message is downloaded."""
        total = node.backup_bytes()
        node.start(USERS)
        source, target = (f"{user}@{servers.DOMAIN}" for user in (USERS[0], "restored"))
        node.command("account", "add", target, given=node.password + "\n")
        calls = "trace=read,pread64,readv,preadv,preadv2"
        strace = ("strace", "-ff", "-y", "-s", "0", "-e", calls, "-o", str(self.base / "trace"))
        node.command("backup", "restore", source, "--at", "latest", "--to", target, "--yes", wrapper=strace)
        node.check_count(["restored"], node.count(USERS[:1]))
        discard(node)
        read = re.compile(rf"^\w+\(\d+<{re.escape(str(node.destination))}/.* = (\d+)$", re.MULTILINE)
        downloaded = sum(int(size) for file in self.base.glob("trace.*") for size in read.findall(file.read_text()))
        if not downloaded:
            raise RuntimeError("strace has seen no read from the destination")
        yield size_row("download for one account : the backup", downloaded, total, 0.05)

    def send(self, node: Node, first: int, count: int) -> paced.Sent:
        """Sends at half the maximum rate."""
        return paced.send(node, itertools.islice(self.mail(first), count), self.rate_max / 2)

    def round(self, filled: Node) -> tuple[Phase, Phase, Phase, Phase]:
        """During a snapshot and with log archiving, and the same mail without a backup."""
        node, plain = self.node(copy_of=filled), self.node(copy_of=filled)
        node.create_backup()
        node.start(USERS)
        with ThreadPoolExecutor(1) as pool:
            # Not until the manifest: the time after the last full pack would dilute the result.
            end = pool.submit(wait, "the snapshot is written", lambda: node.backup_bytes() >= 0.8 * self.first_bytes)
            sent = paced.send(node, self.mail(self.delivered), self.rate_max / 2, end.done)
            end.result()
        if not sent.messages:
            raise RuntimeError("the snapshot was complete before the first message: use more messages")
        node.command("backup", "run")
        snapshot = Phase([sent], 0, node.peak_bytes())
        plain.start(USERS)
        no_snapshot = Phase([self.send(plain, self.delivered, sent.messages)], 0, plain.peak_bytes())
        archiving, no_archiving = self.take_turns(node, plain, self.delivered + sent.messages)
        discard(node)
        discard(plain)
        return snapshot, archiving, no_snapshot, no_archiving

    def take_turns(self, writer: Node, plain: Node, first: int) -> tuple[Phase, Phase]:
        """Short turns, so that a slow period of the machine affects both. The CPU time includes `backup run`."""
        nodes = (writer, plain)
        before = [node.cpu_seconds() for node in nodes]
        turns = range(first, first + self.options.messages // 2, TURN_MESSAGES)
        sent = zip(*([self.send(node, turn, TURN_MESSAGES) for node in nodes] for turn in turns), strict=True)
        writer.command("backup", "run")
        ours, none = (
            Phase(list(parts), node.cpu_seconds() - cpu, node.peak_bytes())
            for node, parts, cpu in zip(nodes, sent, before, strict=True)
        )
        return ours, none

    def delivery(self, filled: Node) -> Iterator[Row]:
        rounds = [self.round(filled) for _ in range(self.options.rounds)]
        snapshot, archiving, no_snapshot, no_archiving = zip(*rounds, strict=True)
        ours, none = (median(one.cpu_milliseconds_per_message for one in some) for some in (archiving, no_archiving))
        basis = f"CPU per message {ours:.3f} ms, without {none:.3f} ms; {rates(archiving, no_archiving)}"
        ratio = median(other.cpu_seconds / one.cpu_seconds for one, other in zip(archiving, no_archiving, strict=True))
        yield Row("delivery with log archiving : none", ratio, ">=", 0.95, basis)
        ours, none = (median(one.rate for one in some) for some in (snapshot, no_snapshot))
        basis = f"for {median(one.seconds for one in snapshot):.1f} s; {rates(snapshot, no_snapshot)}"
        yield Row("delivery during a snapshot : none", ours / none, ">=", 0.90, basis)
        more = [
            median(one.peak_bytes - other.peak_bytes for one, other in zip(some, others, strict=True)) / MIB
            for some, others in ((snapshot, no_snapshot), (archiving, no_archiving))
        ]
        basis = f"after the snapshot {more[0]:.0f}, after log archiving {more[1]:.0f}"
        yield Row("additional memory of the writer, MiB", max(more), "<=", 128, basis)

    def expunge(self) -> Iterator[Row]:
        """Both servers run and take turns, so that a slow period of the machine affects both."""
        nodes = [self.node(), self.node(self.options.baseline)]
        times: dict[tuple[int, Node], list[float]] = {}
        for node in nodes:
            node.start(USERS[:1])
        for _ in range(self.options.rounds):
            for node in nodes:
                self.load(node, SINGLES + sum(SETS), 1, 0)
            sessions = [Imap(node, USERS[0], "INBOX") for node in nodes]
            for count in [1] * SINGLES + SETS:
                for node, session in zip(nodes, sessions, strict=True):
                    session.ask(f"STORE 1:{count} +FLAGS.SILENT (\\Deleted)")
                    times.setdefault((count, node), []).append(1000 * session.timed("EXPUNGE")[0])
            for node, session in zip(nodes, sessions, strict=True):
                session.close()
                node.check_count(USERS[:1], 0)
        for node in nodes:
            discard(node)
        for count in (1, SETS[0]):
            ours, previous = (median(times[count, node]) for node in nodes)
            basis = f"{ours:.2f} ms : {previous:.2f} ms"
            yield Row(f"EXPUNGE of {count} : previous release", ours / previous, "<=", 1.1, basis)

    def rows(self) -> Iterator[Row]:
        yield from self.expunge()
        filled = self.fill()
        print(f"{self.delivered:,} messages; maximum rate {self.rate_max:,.0f} per second", flush=True)
        node = self.node(copy_of=filled)
        yield from self.sizes(node)
        yield from self.restore_cluster(node)
        yield from self.restore_account(node)
        yield from self.delivery(filled)


def size_row(name: str, size: int, whole: int, limit: float) -> Row:
    return Row(name, size / whole, "<=", limit, f"{size / MIB:.2f} MiB : {whole / MIB:.1f} MiB")


def rates(ours: tuple[Phase, ...], none: tuple[Phase, ...]) -> str:
    def describe(phases: tuple[Phase, ...]) -> str:
        p99 = median(part.p99_milliseconds for phase in phases for part in phase.parts)
        return f"{median(phase.rate for phase in phases):,.0f}/s with p99 {p99:.0f} ms"

    return f"{describe(ours)}, without {describe(none)}"


def wait(what: str, holds: Callable[[], bool]) -> None:
    end = time.monotonic() + PATIENCE_SECONDS
    while not holds():
        if time.monotonic() > end:
            raise RuntimeError(f"timed out until {what}")
        time.sleep(0.1)


def discard(node: Node) -> None:
    node.stop()
    shutil.rmtree(node.folder)


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--securanet", required=True, help="the binary to measure")
    add("--baseline", required=True, help="the binary of the previous release, built in the same way")
    add("--load", required=True, help="the generator")
    add("--messages", type=int, default=20000, help="messages in the store, a multiple of 2000 (default 20000)")
    add("--rounds", type=int, default=3, help="number of measurements of each time; the median is printed (default 3)")
    add("--directory", help="parent of the servers' folders (default: the system's temporary directory)")
    options = parser.parse_args()
    # Then all accounts have the same number of attachments, and the new mail has its share of them.
    if options.messages <= 0 or options.messages % (len(USERS) * ATTACHMENT_EVERY) or options.rounds < 1:
        parser.error("--messages must be a multiple of 2000, and --rounds at least 1")
    return options


def main() -> int:
    options = arguments()
    # Exit normally on SIGTERM, so that the servers are stopped too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    os.sched_setaffinity(0, {int(delivery.GENERATOR_CORE)})
    missed = 0
    with tempfile.TemporaryDirectory(prefix="securanet-bench-", dir=options.directory) as base:
        bench = Bench(options, Path(base).resolve())
        try:
            for row in bench.rows():
                missed += not row.holds
                verdict = f"{row.relation} {row.limit:<5g} {'holds' if row.holds else 'MISSED':<6}"
                print(f"{row.name:<42} {row.value:7.3f}  {verdict}  {row.basis}", flush=True)
        finally:
            for node in bench.nodes:
                node.stop()
    return int(missed > 0)


if __name__ == "__main__":
    sys.exit(main())
