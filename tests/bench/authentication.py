#!/usr/bin/env python3
"""Compares delivery with and without the checks of incoming mail; `make bench-authentication` runs it.

The load is that of delivery.py: messages of 4 KiB on 10 connections, unsigned and with a DKIM signature (RSA, 2048 bits). The
client has a public address, and its domain has SPF, DKIM and DMARC records, which the server caches. In each round two new
servers receive the same messages. They take turns after each 500, so that a change in the machine's speed affects both.
"""

import argparse
import base64
import os
import statistics
import subprocess
import tempfile

import delivery
import servers
import text

DNS, HOST = "192.0.2.53", "192.0.2.25"
BURST, MESSAGE_BYTES = 500, 4096
ZONE = f"""$TTL 3600
@ SOA ns.world. root.world. 1 60 60 600 3600
@ NS ns.world.
remote.example. TXT "v=spf1 ip4:{HOST} -all"
_dmarc.remote.example. TXT "v=DMARC1; p=reject; rua=mailto:reports@remote.example"
"""


class Server(servers.Securanet):
    smtp_host = HOST

    def __init__(self, folder, binary, name):
        super().__init__(folder, binary)
        self.name = name
        self.settings += f'[delivery.dns]\nservers = ["{DNS}:53"]\n[inspection]\nenabled = {str(name == "checked").lower()}\n'

    def write_config(self):
        path = super().write_config()
        with open(path, "r+") as file:
            config = file.read().replace(f"127.0.0.1:{self.smtp}", f"0.0.0.0:{self.smtp}")
            file.seek(0)
            file.write(config)
            file.truncate()
        return path


def publish_key(path):
    """Creates a private key; returns the record of its public key."""
    def openssl(*words, given=None):
        return subprocess.run(["openssl", *words], input=given, capture_output=True, check=True).stdout
    pem = openssl("genrsa", "2048")
    openssl("pkcs8", "-topk8", "-nocrypt", "-outform", "DER", "-out", path, given=pem)
    public = base64.b64encode(openssl("pkey", "-pubout", "-outform", "DER", given=pem)).decode()
    return f'load._domainkey.remote.example. TXT "v=DKIM1; p={public[:200]}" "{public[200:]}"\n'


def measure(pair, generator, corpus, bursts):
    """The CPU seconds of each server for 1,000 messages."""
    for server in pair:
        server.start(delivery.USERS)
    before = [server.cpu_seconds() for server in pair]
    for burst in range(bursts):
        for server in pair if burst % 2 else reversed(pair):
            delivery.generate(*generator, f"{HOST}:{server.smtp}", 10, BURST, MESSAGE_BYTES, corpus, delivery.RECIPIENTS, burst * BURST)
    return [(server.cpu_seconds() - first) / (bursts * BURST) * 1000 for server, first in zip(pair, before)]


def verify(server, messages, results):
    """All messages must be in the mailboxes, and only the checked server has results."""
    with open(f"{server.folder}/log") as log:
        passed = sum(all(result in line for result in results) for line in log)
    found = server.count(delivery.USERS)
    if found != messages or passed != (messages if server.name == "checked" else 0):
        raise RuntimeError(f"{server.name}: {found} of {messages} messages in the mailboxes, {passed} with {results}")


def one_round(folder, options, corpus, key):
    pair = [Server(f"{folder}/{name}", options.securanet, name) for name in ("checked", "unchecked")]
    bursts = options.messages // BURST
    try:
        seconds = measure(pair, [options.load, *(["--sign", key] if key else [])], corpus, bursts)
        for server in pair:
            verify(server, bursts * BURST, ["spf=pass", "dkim=pass" if key else "dkim=none", "dmarc=pass"])
        return seconds
    finally:
        for server in pair:
            server.stop()


def report(kind, rounds):
    checked, unchecked = (statistics.median(column) for column in zip(*rounds))
    more = sorted(100 * (one / other - 1) for one, other in rounds)
    print(f"{kind:9} {checked:8.3f} {unchecked:10.3f} {statistics.median(more):7.1f} %   {more[0]:.1f} to {more[-1]:.1f} %", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--securanet", required=True, help="the binary to measure")
    parser.add_argument("--load", required=True, help="the generator")
    parser.add_argument("--rounds", type=int, default=5, help="number of measurements; the median is printed")
    parser.add_argument("--messages", type=int, default=12_000, help="messages in each")
    parser.add_argument("--only", choices=["unsigned", "signed"], help="measure only this kind of mail")
    options = parser.parse_args()
    for words in ("link set lo up", f"addr add {DNS}/32 dev lo", f"addr add {HOST}/32 dev lo"):
        subprocess.run(["ip", *words.split()], check=True)
    with tempfile.TemporaryDirectory(prefix="securanet-bench-") as base:
        os.makedirs(f"{base}/dns/zones")
        with open(f"{base}/dns/zones/root.zone", "w") as out:
            out.write(ZONE + publish_key(f"{base}/key"))
        dns = subprocess.Popen([f"{servers.RIVALS}/knot", f"{base}/dns", DNS], stderr=subprocess.DEVNULL)
        corpus = text.prepare(f"{base}/text", options.messages * MESSAGE_BYTES + (1 << 20))
        print("CPU seconds for 1,000 messages\nmail       checked  unchecked      more   in single rounds")
        for kind, key in (("unsigned", None), ("signed", f"{base}/key")):
            if options.only in (None, kind):
                report(kind, [one_round(f"{base}/{kind}-{number}", options, corpus, key) for number in range(options.rounds)])
        dns.terminate()
        dns.wait()


if __name__ == "__main__":
    main()
