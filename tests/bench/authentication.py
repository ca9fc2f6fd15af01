#!/usr/bin/env python3
"""Compares delivery with and without the checks of incoming mail; `make bench-authentication` runs it.

The load is that of delivery.py: unsigned messages of 4 KiB on 10 connections. The client has a public address, and its domain
has SPF and DMARC records, which the server caches. The two servers take turns, and the medians are printed.
"""

import argparse
import os
import subprocess
import tempfile

import delivery
import servers
import text

DNS, HOST = "192.0.2.53", "192.0.2.25"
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


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--securanet", required=True, help="the binary to measure")
    parser.add_argument("--load", required=True, help="the generator")
    parser.add_argument("--rounds", type=int, default=9, help="number of measurements")
    parser.add_argument("--messages", type=int, default=12_000, help="messages in each")
    options = parser.parse_args()
    for words in ("link set lo up", f"addr add {DNS}/32 dev lo", f"addr add {HOST}/32 dev lo"):
        subprocess.run(["ip", *words.split()], check=True)
    with tempfile.TemporaryDirectory(prefix="securanet-bench-") as base:
        os.makedirs(f"{base}/dns/zones")
        with open(f"{base}/dns/zones/root.zone", "w") as out:
            out.write(ZONE)
        dns = subprocess.Popen([f"{servers.RIVALS}/knot", f"{base}/dns", DNS], stderr=subprocess.DEVNULL)
        corpus = text.prepare(f"{base}/text", options.messages * 4096 + (1 << 20))
        rows = {"checked": [], "unchecked": []}
        for number in range(options.rounds):
            for name, measured in sorted(rows.items(), reverse=number % 2 == 1):
                server = Server(f"{base}/{name}-{number}", options.securanet, name)
                measured.append(delivery.measure_fresh(server, (4, 10, options.messages, corpus, options.load, 0)))
                with open(f"{server.folder}/log") as log:
                    if ("dmarc=pass" in log.read()) != (name == "checked"):
                        raise RuntimeError(f"the log of the {name} server has unexpected results")
        dns.terminate()
        dns.wait()
    delivery.table([delivery.median(measured) for measured in rows.values()])


if __name__ == "__main__":
    main()
