#!/usr/bin/env python3
"""Compares IMAP with Dovecot (mdbox); `make bench-reading` builds the binary and runs it.

Both servers get the same messages of 4 KiB and are restarted, so that they read them from their files. They use core 0, the
client core 1, and take turns in each measurement. A first round, in which both fill their caches, is not counted. Figures
are medians; every response is checked for the expected number of messages. Memory is the proportional set size of all
processes.

The second table has SecuraNET alone, with mailboxes of 10 and 100 times the size. Its last rows are measured on a gateway
in its own process: on a store, the block cache also grows when a mailbox is read.
"""

import argparse
import os
import resource
import signal
import statistics
import sys
import tempfile
import time

import servers
import text
from imap import Imap

CLIENT_CORE = 1
USER = "user0"
MESSAGE_BYTES = 4096
# One message in this many has the words that are searched for.
RARE = 100
IDLE_CONNECTIONS = 200
SHARING_SESSIONS = 1000


def arguments():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--securanet", required=True, help="the binary to measure")
    parser.add_argument("--messages", type=int, default=10_000, help="size of the mailbox (default 10000)")
    parser.add_argument("--rounds", type=int, default=9, help="turns of each server in a measurement (default 9)")
    parser.add_argument("--only", choices=["dovecot", "large"], help="print only the first or the second table")
    return parser.parse_args()


def message(number, corpus):
    is_rare = number % RARE == 0
    body = corpus.read(MESSAGE_BYTES).decode("ascii", "ignore")
    subject = " ".join([word for word in body.split() if word.isalpha()][:6])[:60]
    head = (f"Date: Mon, {1 + number % 28} Feb 2021 10:00:00 +0100\n"
            f"From: Sender {number % 97} <{'quokka' if is_rare else 'sender'}{number % 97}@remote.example>\n"
            f"To: A User <{USER}@{servers.DOMAIN}>\nSubject: {subject}{' Quokka' * is_rare}\n"
            f"Message-ID: <{number}@remote.example>\n\n{'xquokkax ' * is_rare}")
    return (head + body).replace("\n", "\r\n").encode()[:MESSAGE_BYTES - 2].rstrip(b"\r") + b"\r\n"


def fill(server, messages):
    server.start([USER])
    client = Imap(server, USER)
    for first in range(0, len(messages), 100):
        client.append("INBOX", messages[first:first + 100])
    client.ask("CREATE Empty")
    client.close()
    restart(server)


def restart(server):
    server.stop()
    server.start([USER])


def expect(what, found, expected):
    if found != expected:
        raise RuntimeError(f"{what}: {found} messages instead of {expected}")


class Reader:
    """The operations on one mailbox; each returns its seconds."""

    def __init__(self, server, mailbox, count, sample):
        self.server, self.mailbox, self.count, self.sample = server, mailbox, count, sample
        self.client, self.other = Imap(server, USER, mailbox), Imap(server, USER)
        self.turn = 0

    def login(self):
        began = time.perf_counter()
        client = Imap(self.server, USER)
        seconds = time.perf_counter() - began
        client.close()
        return seconds

    def select(self):
        seconds, response = self.client.timed(f"SELECT {self.mailbox}")
        expect("SELECT", int(response.split(b" EXISTS")[0].split()[-1]), self.count)
        return seconds

    def select_changed(self):
        """No session reads the change before this SELECT."""
        self.append()
        return self.select()

    def select_after_other_write(self):
        """The mailbox is unchanged, but the server and the client have done the same work as before `select_changed`."""
        self.other.append("Other", [self.sample])
        return self.select()

    def fetch(self, item, numbers="1:*"):
        seconds, response = self.client.timed(f"FETCH {numbers} ({item})")
        name = item.replace(".PEEK", "")
        expect(item, response.count(f" FETCH ({name}".encode()), self.count if numbers == "1:*" else 1)
        return seconds

    def search(self, key, one_in=RARE):
        seconds, response = self.client.timed(f"SEARCH {key}")
        expect(key, len(response.split(b"* SEARCH")[1].split(b"\r")[0].split()), len(range(0, self.count, one_in)))
        return seconds

    def another_number(self):
        self.turn += 1
        return 1 + self.turn * 7919 % self.count

    def store(self):
        return self.client.timed(f"STORE {self.another_number()} +FLAGS (\\Flagged)")[0]

    def append(self):
        self.count += 1
        return self.other.append(self.mailbox, [self.sample])

    def idle_wake(self):
        self.client.ask("NOOP")
        self.client.idle()
        began = time.perf_counter()
        self.append()
        self.client.until(b" %d EXISTS" % self.count)
        seconds = time.perf_counter() - began
        self.client.done()
        return seconds


# Name, repetitions in a round, operation. Those that change the mailbox come last.
OPERATIONS = [
    ("connect and log in", 5, Reader.login),
    ("FETCH FLAGS of all", 3, lambda reader: reader.fetch("FLAGS")),
    ("FETCH ENVELOPE of all", 3, lambda reader: reader.fetch("ENVELOPE")),
    ("FETCH BODY[] of all", 1, lambda reader: reader.fetch("BODY.PEEK[]")),
    ("FETCH BODY[] of one", 20, lambda reader: reader.fetch("BODY.PEEK[]", reader.another_number())),
    ("SEARCH UNSEEN", 3, lambda reader: reader.search("UNSEEN", 1)),
    ("SEARCH SUBJECT", 3, lambda reader: reader.search("SUBJECT quokka")),
    ("SEARCH FROM", 3, lambda reader: reader.search("FROM quokka")),
    ("SEARCH BODY", 1, lambda reader: reader.search("BODY xquokkax")),
    ("SELECT, unchanged", 50, Reader.select),
    ("SELECT after a new message", 20, Reader.select_changed),
    ("STORE of one flag", 20, Reader.store),
    ("APPEND", 20, Reader.append),
    ("APPEND until IDLE reports it", 1, Reader.idle_wake),
]


def in_turns(operations, rounds, repetitions):
    """The median milliseconds of each operation."""
    samples = [[] for _ in operations]
    for _ in range(1 + rounds):
        for operation, seconds in zip(operations, samples):
            seconds.extend(operation() for _ in range(repetitions))
    return [1000 * statistics.median(seconds[repetitions:]) for seconds in samples]


def idle_sessions_bytes(server, mailbox, count, new_message=None):
    """Memory of a server after its start and with idle sessions; optionally after all were notified of a message."""
    restart(server)
    first = Imap(server, USER)
    before = server.memory_bytes()
    clients = [Imap(server, USER, mailbox) for _ in range(count)]
    for client in clients:
        client.idle()
    if new_message:
        first.append(mailbox, [new_message])
        for client in clients:
            client.until(b" EXISTS")
    after = server.memory_bytes()
    for client in [first, *clients]:
        client.socket.close()
    return before, after


def row(name, unit, first, second):
    print(f"{name:<52}{unit:>4}{first:>12.3f}{second:>12.3f}{first / second:>8.2f}", flush=True)


def beside_dovecot(both, messages, rounds):
    print(f"{f'{len(messages):,} messages':<56}{'SecuraNET':>12}{'Dovecot':>12}{'ratio':>8}")
    readers = [Reader(server, "INBOX", len(messages), messages[1]) for server in both]
    for name, repetitions, operation in OPERATIONS:
        row(name, "ms", *in_turns([lambda reader=reader: operation(reader) for reader in readers], rounds, repetitions))
    del readers
    used = [idle_sessions_bytes(server, "INBOX", IDLE_CONNECTIONS) for server in both]
    row("memory of an idle connection", "KiB", *((after - before) / IDLE_CONNECTIONS / 1024 for before, after in used))


def large_mailboxes(server, messages, rounds):
    count, client = len(messages), Imap(server, USER, "INBOX")
    for factor in (1, 10, 100):
        client.ask(f"CREATE x{factor}")
        for _ in range(factor):
            client.ask(f"COPY 1:{count} x{factor}")
    client.ask("CREATE Other")
    client.close()
    restart(server)
    print(f"\n{'SecuraNET':<56}{'first':>12}{'second':>12}{'ratio':>8}")
    client = Imap(server, USER)
    uncached = [1000 * client.timed(f"SELECT x{factor}")[0] for factor in (100, 1)]
    row(f"SELECT, not cached: {100 * count:,}, {count:,} messages", "ms", *uncached)
    large, small = (Reader(server, f"x{factor}", factor * count, messages[1]) for factor in (100, 1))
    row(f"SELECT, unchanged: {100 * count:,}, {count:,} messages", "ms", *in_turns([large.select, small.select], rounds, 50))
    for reader in (small, large):
        name = f"SELECT of {reader.count:,}: after a new message, unchanged"
        changed, *unchanged = in_turns([reader.select_changed, reader.select, reader.select_after_other_write], rounds, 20)
        row(name, "ms", changed, unchanged[0])
        row("the same, after a new message in another mailbox", "ms", changed, unchanged[1])


def shared_lists(server, where, messages):
    # Otherwise the allocator may or may not still have the 19 MiB with which the first login has hashed its password.
    os.environ["MIMALLOC_PURGE_DELAY"] = "0"
    for name, new_message in ((f"{where}, {SHARING_SESSIONS:,} sessions: {10 * len(messages):,} messages, none", None),
                              ("the same after a new message", messages[1])):
        totals = [[idle_sessions_bytes(server, mailbox, SHARING_SESSIONS, new_message)[1] for _ in range(3)]
                  for mailbox in ("x10", "Empty")]
        row(name, "MiB", *(statistics.median(each) / 2**20 for each in totals))


def main():
    options = arguments()
    # Exit normally on SIGTERM, so that the servers are stopped too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    os.sched_setaffinity(0, {CLIENT_CORE})
    resource.setrlimit(resource.RLIMIT_NOFILE, [resource.getrlimit(resource.RLIMIT_NOFILE)[1]] * 2)
    with tempfile.TemporaryDirectory(prefix="securanet-bench-") as base:
        os.chmod(base, 0o711)
        with open(text.prepare(f"{base}/text", options.messages * MESSAGE_BYTES, may_repeat=True), "rb") as corpus:
            messages = [message(number, corpus) for number in range(options.messages)]
        ours, theirs = servers.Securanet(f"{base}/ours", options.securanet), servers.Dovecot(f"{base}/theirs")
        try:
            fill(ours, messages)
            if options.only != "large":
                fill(theirs, messages)
                beside_dovecot([ours, theirs], messages, options.rounds)
                theirs.stop()
            if options.only != "dovecot":
                large_mailboxes(ours, messages, options.rounds)
                shared_lists(ours, "node", messages)
                gateway = servers.Gateway(f"{base}/gateway", ours)
                try:
                    shared_lists(gateway, "gateway", messages)
                finally:
                    gateway.stop()
        finally:
            ours.stop()
            theirs.stop()


if __name__ == "__main__":
    main()
