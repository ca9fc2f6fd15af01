#!/usr/bin/env python3
"""Measures sending while a compromised account floods three gateways; `make bench-flood` runs it.

Clients submit with one account's password as fast as the gateways reply, and connect again when they are disconnected.
Postfix's smtp-sink counts what is sent. Another account submits all the time. The flood pauses every few seconds for as long as
it has run, and the other account's times are compared with those in the pauses: so a change of the machine's speed affects both.
The store and the gateways share core 0. The flood's clients get only the time of core 1 that the other client leaves.

  below the limit   parts of the flood in which a message was accepted
  at the limit      parts in which all were refused
"""

import argparse
import base64
import collections
import concurrent.futures
import itertools
import os
import smtplib
import statistics
import tempfile
import time

import sending
import servers

THIEF, OTHER = "user0", "user1"
PART_SECONDS = 2
# Accepted messages are still being sent for this time after a part.
AFTERMATH_SECONDS = 0.2
DELIVERY_SECONDS_MAX = 60
TEXT = "".join(f"{base64.b64encode(os.urandom(57)).decode()}\r\n" for _ in range(50))
# The connections of the flood by client number, in the flood's process.
CONNECTIONS = {}


def start(folder, binary, limit):
    """The store and the gateways, and the ports for submission."""
    store = servers.Securanet(f"{folder}/store", binary)
    store.settings += "[delivery]\nenabled = false\n"
    store.start([THIEF, OTHER])
    # The limits of each gateway would stop the flood earlier.
    for key, value in (("submission.messages", 0), ("submission.recipients", 0), ("protection.unusual_recipients", 0)):
        store.cli(store.write_config(), ["policy", "set", f"{key}_per_hour", str(value)])
    store.cli(store.write_config(), ["policy", "set", "protection.messages_per_hour", str(limit), "--account", address(THIEF)])
    gateways, ports = [servers.Gateway(f"{folder}/{name}", store, name) for name in "abc"], []
    for gateway in gateways:
        gateway.settings += f'[delivery.dns]\nservers = ["{sending.DNS}:53"]\n'
        ports.append(gateway.add_listener("submission", "submission"))
        gateway.start([])
    return [*gateways, store], ports


def address(user):
    return f"{user}@{servers.DOMAIN}"


def connect(port, user):
    smtp = smtplib.SMTP("127.0.0.1", port, "client.example", timeout=300)
    smtp.ehlo()
    smtp.user, smtp.password = address(user), servers.Securanet.password
    smtp.auth("PLAIN", smtp.auth_plain)
    return smtp


def submit(smtp, user, domain):
    smtp.sendmail(address(user), f"x@{domain}.bench", f"From: <{address(user)}>\r\nSubject: {time.time_ns()}\r\n\r\n{TEXT}")


def flood_client(number, port, attempts, end):
    """Whether each of the client's attempts was accepted."""
    results = []
    while time.monotonic() < end and next(attempts, None) is not None:
        try:
            if number not in CONNECTIONS or not CONNECTIONS[number].sock:
                CONNECTIONS[number] = connect(port, THIEF)
            submit(CONNECTIONS[number], THIEF, "d0")
            results.append(True)
        except smtplib.SMTPException:
            results.append(False)
    return results


def flood_part(ports, clients, attempts_max):
    """Whether each attempt of one part of the flood was accepted."""
    os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
    attempts, end = iter(range(attempts_max)), time.monotonic() + PART_SECONDS
    with concurrent.futures.ThreadPoolExecutor(clients) as pool:
        results = pool.map(lambda number: flood_client(number, ports[number % len(ports)], attempts, end), range(clients))
    time.sleep(AFTERMATH_SECONDS)
    return list(itertools.chain(*results))


def ordinary(clients, rate, is_over):
    """The milliseconds from MAIL to 250 of each message."""
    times = []
    while not is_over():
        began = time.monotonic()
        submit(next(clients), OTHER, "single")
        times.append((time.monotonic() - began) * 1000)
        time.sleep(max(0, began + 1 / rate - time.monotonic()))
    return times


def quiet(clients, rate, seconds):
    end = time.monotonic() + seconds
    return ordinary(clients, rate, lambda: time.monotonic() > end)


def measure(network, ports, options):
    clients = itertools.cycle([connect(port, OTHER) for port in ports])
    sent = len(quiet(clients, options.rate, PART_SECONDS))
    results, seconds, phases = [], collections.Counter(), collections.defaultdict(lambda: ([], []))
    with concurrent.futures.ProcessPoolExecutor(1) as pool:
        while len(results) < options.messages:
            began, part = time.monotonic(), pool.submit(flood_part, ports, options.clients, options.messages - len(results))
            during = ordinary(clients, options.rate, part.done)
            took, phase = time.monotonic() - began, "below the limit" if any(part.result()) else "at the limit"
            paused = quiet(clients, options.rate, took)
            for name in (phase, "whole flood"):
                phases[name][0].extend(during)
                phases[name][1].extend(paused)
                seconds[name] += took
            results += part.result()
            sent += len(during) + len(paused)
    end = time.monotonic() + DELIVERY_SECONDS_MAX
    while len(os.listdir(network.single_messages)) < sent and time.monotonic() < end:
        time.sleep(0.1)
    print(f"flood: {len(results):,} attempts, limit {options.limit}, {sum(results)} accepted, {network.received()} at the sink")
    print(f"other account: {sent} accepted, {len(os.listdir(network.single_messages))} at the sink")
    report(phases, seconds)


def report(phases, seconds):
    figures = {"p50": statistics.median, "mean": statistics.fmean, "p99": lambda times: statistics.quantiles(times, n=100)[98]}
    print("MAIL to 250, ms  seconds" + "".join(f"  {name:>4} flood  pause  ratio" for name in figures))
    for name, times in sorted(phases.items()):
        pairs = [map(figure, times) for figure in figures.values()]
        print(f"{name:16} {seconds[name]:7.0f}" + "".join(f"{one:12.1f} {other:6.1f} {one / other:6.2f}" for one, other in pairs))


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--securanet", required=True, help="the binary to measure")
    parser.add_argument("--load", help="not used")
    parser.add_argument("--messages", type=int, default=10_000, help="attempts of the compromised account")
    parser.add_argument("--limit", type=int, default=300, help="its protection.messages_per_hour")
    parser.add_argument("--clients", type=int, default=6, help="its connections")
    parser.add_argument("--rate", type=float, default=20, help="messages a second of the other account; inf: as many as it can")
    options = parser.parse_args()
    os.sched_setaffinity(0, {int(sending.OUTSIDE_CORE)})
    with tempfile.TemporaryDirectory(prefix="securanet-bench-") as base:
        network = sending.Network(base, 1)
        nodes, ports = start(base, options.securanet, options.limit)
        try:
            measure(network, ports, options)
        finally:
            for node in nodes:
                node.stop()
            network.stop()


if __name__ == "__main__":
    main()
