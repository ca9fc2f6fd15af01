#!/usr/bin/env python3
"""Measures searches in the address books by LDAP; `make bench-contacts` builds the binary and runs it.

Two servers on core 0 get company address lists of different sizes, and an account with 1,000 personal cards. The client on
core 1 sends both the same searches in turn: the filters of Outlook (prefix) and Thunderbird (substring), for at most 100
entries. The typed text is the beginning of a name, of 1 to 6 letters; one in five matches nothing. Times are the client's
round trips. The last column is from the server's histogram `securanet_ldap_search_seconds`.
"""

import argparse
import os
import random
import re
import signal
import socket
import sys
import tempfile
import time
import urllib.request

import servers

CLIENT_CORE = 1
USER = f"user0@{servers.DOMAIN}"
PERSONAL_CARDS = 1000
ENTRIES_MAX = 100
SEARCH_DONE, SIZE_LIMIT_EXCEEDED = 0x65, 4
SYLLABLES = "an be ca dé el fi go ha in jo ka li mü na ol pe ra si to ul va wi ya zo ber son man ski".split()
# The attributes that a program searches, and the tag of the substring: initial or any.
FILTERS = {"prefix": (("mail", "cn", "sn", "givenName", "displayName"), 0x80), "substring": (("cn", "givenName", "sn", "mail"), 0x81)}


def ber(tag, *parts):
    body = b"".join(part.encode() if isinstance(part, str) else part for part in parts)
    return bytes([tag, 0x82]) + len(body).to_bytes(2, "big") + body


class Ldap:
    def __init__(self, port, password):
        connection = socket.create_connection(("127.0.0.1", port), 60)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.stream = connection.makefile("rwb")
        self.ask(ber(0x60, ber(2, b"\3"), ber(4, USER), ber(0x80, password)), 0x61)

    def read(self):
        length = self.stream.read(2)[1]
        return self.stream.read(int.from_bytes(self.stream.read(length & 0x7F), "big") if length > 0x7F else length)

    def ask(self, request, last_tag):
        """The number of responses before the last one."""
        self.stream.write(ber(0x30, ber(2, b"\1"), request))
        self.stream.flush()
        count = 0
        while (response := self.read())[3] != last_tag:
            count += 1
        if response[response.index(b"\x0a\x01", 5) + 2] not in (0, SIZE_LIMIT_EXCEEDED):
            raise RuntimeError(f"refused: {response}")
        return count

    def search(self, kind, typed):
        attributes, tag = FILTERS[kind]
        condition = ber(0xA1, *(ber(0xA4, ber(4, name), ber(0x30, ber(tag, typed))) for name in attributes))
        limits = ber(10, b"\2"), ber(10, b"\0"), ber(2, bytes([ENTRIES_MAX])), ber(2, b"\0"), ber(1, b"\0")
        return self.ask(ber(0x63, ber(4, "ou=contacts"), *limits, condition, ber(0x30)), SEARCH_DONE)


class Server(servers.Securanet):
    def __init__(self, folder, binary):
        super().__init__(folder, binary)
        self.ldap, self.smtp, self.imap, self.admin = servers.free_ports(4)
        self.settings += (f'[[listener]]\nname = "ldap"\nprotocol = "ldap"\naddress = "127.0.0.1:{self.ldap}"\n'
                          'tls = "none"\ntrusted_networks = ["127.0.0.1/32"]\n')

    def add_cards(self, count, *words):
        chance, file = random.Random(count), os.path.join(self.folder, "cards.csv")
        with open(file, "w", encoding="utf-8") as out:
            out.write("First Name,Last Name,E-mail Address,Business Phone,Company,Department\n")
            for number in range(count):
                out.write(f"{name(chance)},{name(chance)},p{number}@remote.example,+49 30 {number},Example,{name(chance)}\n")
        self.cli(self.write_config(), ["contact", "import", file, *words])

    def searches(self):
        """The number of searches within 20 ms, and of all."""
        with urllib.request.urlopen(f"http://127.0.0.1:{self.admin}/metrics") as response:
            text = response.read().decode()
        line = r'securanet_ldap_search_seconds_bucket{.*le="%s"} (\d+)'
        return [sum(map(int, re.findall(line % re.escape(bound), text))) for bound in ("0.02", "+Inf")]


def name(chance):
    return "".join(chance.choices(SYLLABLES, k=chance.randint(2, 4))).capitalize()


def timed(action, *arguments):
    began = time.perf_counter()
    result = action(*arguments)
    return time.perf_counter() - began, result


def prepare(server, size):
    """Fills and restarts the server; returns a session."""
    server.start(["user0"])
    importing, _ = timed(server.add_cards, size)
    server.add_cards(PERSONAL_CARDS, "--account", USER)
    server.stop()
    server.start([])
    session = Ldap(server.ldap, server.password)
    before = server.memory_bytes()
    loading, found = timed(session.search, "prefix", f"p{size - 1}@")
    if found != 1:
        raise RuntimeError(f"the last card is found {found} times")
    print(f"{size:,} entries: import {importing:.1f} s, first search after a start {loading:.2f} s, "
          f"{(server.memory_bytes() - before) / 2**20:.0f} MiB more memory")
    return session


def measure(kind, pairs, sessions, count):
    chance, before = random.Random(1), [server.searches() for server, _ in pairs]
    texts = [name(chance)[:chance.randint(1, 6)] + "q" * (number % 5 == 0) for number in range(count)]
    rounds = [[timed(session.search, kind, typed) for session in sessions] for typed in texts]
    for (server, size), old, results in zip(pairs, before, zip(*rounds)):
        times, (fast, everything) = sorted(seconds for seconds, _ in results), server.searches()
        print(f"| {kind} | {size:,} | {sum(found for _, found in results) / count:.0f} | {1000 * times[count // 2]:.1f} "
              f"| {1000 * times[count * 99 // 100]:.1f} | {(fast - old[0]) / (everything - old[1]):.1%} |")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--securanet", required=True, help="the binary to measure")
    parser.add_argument("--entries", type=int, default=100_000, help="size of the larger list (default 100000)")
    parser.add_argument("--searches", type=int, default=2000, help="of each kind (default 2000)")
    options = parser.parse_args()
    # Exit normally on SIGTERM, so that the servers are stopped too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    os.sched_setaffinity(0, {CLIENT_CORE})
    with tempfile.TemporaryDirectory(prefix="securanet-bench-") as base:
        pairs = [(Server(f"{base}/{size}", options.securanet), size) for size in (options.entries // 10, options.entries)]
        try:
            sessions = [prepare(*pair) for pair in pairs]
            print("\n| search | entries | found, mean | median, ms | 99th percentile, ms | within 20 ms on the server |")
            print("|---|---|---|---|---|---|")
            for kind in FILTERS:
                measure(kind, pairs, sessions, options.searches)
        finally:
            for server, _ in pairs:
                server.stop()


if __name__ == "__main__":
    main()
