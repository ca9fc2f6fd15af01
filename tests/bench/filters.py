#!/usr/bin/env python3
"""Measures mail without filters while all filters hang; `make bench-filters` runs it.

clamd, rspamd and opendkim check two domains on one listener. In turns they run idle, and are stopped with SIGSTOP while 100
clients wait for them. Each time, messages of 4 KiB are delivered on 10 connections to another listener, and to another domain
on the same listener. The ratio is the median of the rounds.
"""

import argparse
import os
import select
import signal
import socket
import statistics
import subprocess
import tempfile
import time

import delivery
import servers
import text

SCANNED, MILTED = "scanned.example", "milted.example"
# Program, kind, port and domain. A client that waits for a milter never reaches the other filters.
FILTERS = [("clamd", "clamd", 3310, SCANNED), ("rspamd", "rspamd", 11333, SCANNED), ("opendkim", "milter", 8891, MILTED)]
WAITING_CLIENTS, MESSAGE_BYTES = 100, 4096


class Filters:
    """The real programs."""

    def __init__(self, folder):
        self.children = []
        for program in ("redis", *(one[0] for one in FILTERS)):
            os.makedirs(f"{folder}/{program}")
            words = ["taskset", "-c", delivery.GENERATOR_CORE, f"{servers.RIVALS}/filter", f"{folder}/{program}", program, "127.0.0.1"]
            self.children.append(subprocess.Popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))

    def signal(self, number):
        for process in servers.descendants([child.pid for child in self.children]):
            os.kill(process, number)


def start(server):
    for program, kind, port, domain in FILTERS:
        server.settings += (f'[[filter]]\nname = "{program}"\nkind = "{kind}"\naddress = "127.0.0.1:{port}"\ntimeout = 60\n'
                            f'listeners = ["smtp"]\ndomains = ["{domain}"]\n')
        server.settings += 'test_text = "TEST-MALWARE-4f1c"\n' if kind == "clamd" else ""
    server.start(delivery.USERS)
    for domain in (SCANNED, MILTED):
        server.cli(server.write_config(), ["domain", "add", domain])
        server.cli(server.write_config(), ["alias", "add", f"user@{domain}", f"user0@{servers.DOMAIN}"])
    end = time.monotonic() + servers.START_PATIENCE_SECONDS
    while not all(was_accepted(submit(server, domain)) for domain in (SCANNED, MILTED)) or is_down(server):
        if time.monotonic() > end:
            raise RuntimeError("the filters do not work")
        time.sleep(1)


def is_down(server):
    return b"filter" in subprocess.run([server.binary, "status", "--config", server.write_config()], capture_output=True).stdout


def submit(server, domain):
    """Sends a message as far as the server reads it without a filter; returns the client."""
    client = socket.create_connection(("127.0.0.1", server.smtp), 90)
    client.recv(4096)
    client.sendall(b"EHLO load.remote.example\r\n")
    client.recv(4096)
    message = f"From: <sender@remote.example>\r\nMessage-ID: <{time.time_ns()}@remote.example>\r\n\r\nText\r\n"
    client.sendall(b"MAIL FROM:<sender@remote.example>\r\n")
    client.recv(4096)
    client.sendall(f"RCPT TO:<user@{domain}>\r\n".encode())
    if domain == SCANNED:
        client.recv(4096)
    client.sendall(f"BDAT {len(message)} LAST\r\n{message}QUIT\r\n".encode())
    return client


def was_accepted(client):
    with client, client.makefile("rb") as replies:
        return all(reply.startswith(b"2") for reply in replies)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--securanet", required=True, help="the binary to measure")
    parser.add_argument("--load", required=True, help="the generator")
    parser.add_argument("--rounds", type=int, default=15, help="number of measurements")
    parser.add_argument("--messages", type=int, default=1000, help="messages in each")
    options = parser.parse_args()
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    with tempfile.TemporaryDirectory(prefix="securanet-bench-") as base:
        filters, server = Filters(base), servers.Securanet(f"{base}/server", options.securanet)
        ports = {"other listener": server.add_listener("other", "smtp"), "other domain": server.smtp}
        total = options.rounds * 2 * len(ports) * options.messages
        corpus, firsts = text.prepare(f"{base}/text", total * MESSAGE_BYTES + (1 << 20)), iter(range(0, total, options.messages))

        def rate(port):
            seen = delivery.generate(options.load, f"127.0.0.1:{port}", 10, options.messages, MESSAGE_BYTES, corpus,
                                     delivery.RECIPIENTS, next(firsts))
            if seen["refused"]:
                raise RuntimeError(f"mail without filters was refused: {seen['refusal']}")
            return seen["acknowledged"] / seen["seconds"]

        try:
            start(server)
            report(ports, [one_round(server, filters, lambda: list(map(rate, ports.values()))) for _ in range(options.rounds)])
        finally:
            server.stop()
            filters.signal(signal.SIGKILL)


def one_round(server, filters, rates):
    """For each port, the rates while the filters run and while they hang."""
    running = rates()
    filters.signal(signal.SIGSTOP)
    clients = [submit(server, (SCANNED, MILTED)[number % 2]) for number in range(WAITING_CLIENTS)]
    hanging = rates()
    if select.select(clients, [], [], 0)[0]:
        raise RuntimeError("a client has not waited for the filters")
    filters.signal(signal.SIGCONT)
    if not all([was_accepted(client) for client in clients]):
        raise RuntimeError("a message was refused after the filters had continued")
    return list(zip(running, hanging))


def report(names, rounds):
    print("delivered/s     filters run  filters hang  ratio")
    for name, pairs in zip(names, zip(*rounds)):
        running, hanging = (statistics.median(column) for column in zip(*pairs))
        print(f"{name:15} {running:11.0f} {hanging:13.0f} {statistics.median(other / one for one, other in pairs):6.2f}")


if __name__ == "__main__":
    main()
