#!/usr/bin/env python3
"""Measures sending while a compromised account floods three gateways; `make bench-flood` runs it.

Six clients submit with one account's password as fast as the gateways reply, and connect again when they are disconnected.
Postfix's smtp-sink counts what is sent. Another account submits 20 messages a second before, during and after the flood. The
store and the gateways share core 0.
"""

import argparse
import base64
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
CLIENTS, INTERVAL_SECONDS, QUIET_SECONDS = 6, 0.05, 10
TEXT = "".join(f"{base64.b64encode(os.urandom(57)).decode()}\r\n" for _ in range(50))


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
    smtp = smtplib.SMTP("127.0.0.1", port, "client.example", timeout=60)
    smtp.ehlo()
    smtp.user, smtp.password = address(user), servers.Securanet.password
    smtp.auth("PLAIN", smtp.auth_plain)
    return smtp


def submit(smtp, user, domain):
    smtp.sendmail(address(user), f"x@{domain}.bench", f"From: <{address(user)}>\r\nSubject: {time.time_ns()}\r\n\r\n{TEXT}")


def flood(port, attempts):
    """The number of accepted messages."""
    smtp, accepted = None, 0
    for _ in range(attempts):
        try:
            smtp = smtp if smtp and smtp.sock else connect(port, THIEF)
            submit(smtp, THIEF, "d0")
            accepted += 1
        except smtplib.SMTPException:
            pass
    return accepted


def ordinary(clients, is_over):
    """The milliseconds from MAIL to 250 of each message."""
    times = []
    for smtp in itertools.takewhile(lambda _: not is_over(), itertools.cycle(clients)):
        began = time.monotonic()
        submit(smtp, OTHER, "single")
        times.append((time.monotonic() - began) * 1000)
        time.sleep(max(0, began + INTERVAL_SECONDS - time.monotonic()))
    return times


def quiet(clients):
    end = time.monotonic() + QUIET_SECONDS
    return ordinary(clients, lambda: time.monotonic() > end)


def measure(network, ports, options):
    clients = [connect(port, OTHER) for port in ports]
    phases, began = {"before": quiet(clients)}, time.monotonic()
    with concurrent.futures.ProcessPoolExecutor(CLIENTS) as pool:
        shares = [len(range(number, options.messages, CLIENTS)) for number in range(CLIENTS)]
        floods = [pool.submit(flood, port, share) for port, share in zip(itertools.cycle(ports), shares)]
        phases["during"] = ordinary(clients, lambda: all(one.done() for one in floods))
        accepted, seconds = sum(one.result() for one in floods), time.monotonic() - began
    phases["after"] = quiet(clients)
    time.sleep(2)
    print(f"flood: {options.messages:,} attempts in {seconds:.0f} s, limit {options.limit}, {accepted} accepted, "
          f"{network.received()} at the sink")
    print(f"other account: {sum(map(len, phases.values()))} accepted, {len(os.listdir(network.single_messages))} at the sink")
    print("MAIL to 250  messages  p50 ms  p99 ms")
    for name, times in phases.items():
        print(f"{name:12} {len(times):8} {statistics.median(times):7.1f} {statistics.quantiles(times, n=100)[98]:7.1f}")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--securanet", required=True, help="the binary to measure")
    parser.add_argument("--load", help="not used")
    parser.add_argument("--messages", type=int, default=10_000, help="attempts of the compromised account")
    parser.add_argument("--limit", type=int, default=300, help="its protection.messages_per_hour")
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
