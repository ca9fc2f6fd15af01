"""The servers that are measured. Each runs on core 0, with a new folder and free loopback ports.

Interface: `smtp` (the port), `start`, `settled` (whether all acknowledged messages are in the mailboxes, determined without
load on the server), `count` (messages in the mailboxes, by IMAP), `stop`, and `stored` (size in bytes of the files with mail
and indexes; the caller subtracts that of an empty server).
"""

import contextlib
import json
import os
import signal
import socket
import subprocess
import time

SERVER_CORE = "0"
RIVALS = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "rivals")
DOMAIN = "bench.example"
START_PATIENCE_SECONDS = 60
STRAGGLERS_PATIENCE_SECONDS = 5
TICKS = os.sysconf("SC_CLK_TCK")


def free_ports(count):
    sockets = [socket.socket() for _ in range(count)]
    for one in sockets:
        one.bind(("127.0.0.1", 0))
    ports = [one.getsockname()[1] for one in sockets]
    for one in sockets:
        one.close()
    return ports


def await_port(port, what):
    end = time.monotonic() + START_PATIENCE_SECONDS
    while time.monotonic() < end:
        try:
            with socket.create_connection(("127.0.0.1", port), 5) as one:
                if one.recv(1):
                    return
        except OSError:
            time.sleep(0.1)
    raise RuntimeError(f"{what} does not respond on port {port}")


def descendants(roots):
    """These processes and their running descendants: id -> user and system ticks, including those of ended children."""
    parents, ticks = {}, {}
    for name in os.listdir("/proc"):
        if name.isdigit():
            try:
                with open(f"/proc/{name}/stat") as file:
                    fields = file.read().rpartition(")")[2].split()
            except OSError:
                continue
            parents[int(name)] = int(fields[1])
            ticks[int(name)] = sum(map(int, fields[11:15]))
    found = set(roots) & set(parents)
    while more := {one for one, parent in parents.items() if parent in found} - found:
        found |= more
    return {one: ticks[one] for one in found}


def is_running(process):
    """Whether a process runs. Zombies do not count: this script is init of its namespace, where Postfix's daemons wait for it."""
    try:
        with open(f"/proc/{process}/stat") as file:
            return file.read().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


def disk_bytes(folders):
    """The allocated blocks of all files, in bytes (as du reports)."""
    total = 0
    for top in folders:
        for folder, _, names in os.walk(top):
            total += sum(os.lstat(os.path.join(folder, name)).st_blocks * 512 for name in names)
    return total


def imap_count(port, users, password):
    """The number of messages in all INBOXes (IMAP STATUS)."""
    total = 0
    for user in users:
        with socket.create_connection(("127.0.0.1", port), 60) as one:
            stream = one.makefile("rwb")
            stream.readline()
            stream.write(f'a LOGIN {user}@{DOMAIN} "{password}"\r\nb STATUS INBOX (MESSAGES)\r\nc LOGOUT\r\n'.encode())
            stream.flush()
            text = stream.read().decode()
            if "MESSAGES" not in text:
                raise RuntimeError(f"IMAP of {user}: {text}")
            total += int(text.split("MESSAGES ")[1].split(")")[0])
    return total


def listener(name, protocol, port):
    """A listener in the configuration file of SecuraNET."""
    return (f'[[listener]]\nname = "{name}"\nprotocol = "{protocol}"\naddress = "127.0.0.1:{port}"\n'
            'tls = "none"\ntrusted_networks = ["127.0.0.1/32"]\nconnections_per_address_max = 2000\n')


class Server:
    """Starts and stops the processes of a server; they are ended by their ids."""

    smtp_host = "127.0.0.1"

    def __init__(self, folder):
        self.folder = folder
        self.children = []
        os.makedirs(folder)
        os.chmod(folder, 0o711)

    def spawn(self, words, log):
        with open(log, "ab") as out:
            child = subprocess.Popen(["taskset", "-c", SERVER_CORE, *words], stdin=subprocess.DEVNULL, stdout=out, stderr=out)
        self.children.append(child)
        return child

    def cpu_seconds(self):
        return sum(descendants([child.pid for child in self.children]).values()) / TICKS

    def memory_bytes(self):
        """The proportional set size of all processes: shared pages count once."""
        total = 0
        for process in descendants([child.pid for child in self.children]):
            with contextlib.suppress(OSError), open(f"/proc/{process}/smaps_rollup") as file:
                total += sum(1024 * int(line.split()[1]) for line in file if line.startswith("Pss:"))
        return total

    def stop(self):
        everything = set(descendants([child.pid for child in self.children]))
        for child in self.children:
            child.send_signal(signal.SIGTERM)
        end = time.monotonic() + START_PATIENCE_SECONDS
        for child in self.children:
            try:
                child.wait(max(1, end - time.monotonic()))
            except subprocess.TimeoutExpired:
                child.kill()
                child.wait()
        self.children = []
        # Postfix's daemons end after their master; those that wait for an unreachable host end after its timeout.
        end = time.monotonic() + STRAGGLERS_PATIENCE_SECONDS
        while (left := [one for one in everything if is_running(one)]) and time.monotonic() < end:
            time.sleep(0.05)
        for one in left:
            os.kill(one, signal.SIGKILL)


class Securanet(Server):
    """SecuraNET with default settings."""

    name = "SecuraNET"
    password = "correct horse battery"

    def __init__(self, folder, binary):
        super().__init__(folder)
        self.binary = binary
        self.smtp, self.imap, self.admin = free_ports(3)
        self.wrapper = os.environ.get("BENCH_WRAPPER", "").split()
        self.settings = 'data_directory = "data"\n'

    def write_config(self):
        config = os.path.join(self.folder, "node.toml")
        text = f'hostname = "mail.{DOMAIN}"\n{self.settings}[admin]\naddress = "127.0.0.1:{self.admin}"\n'
        text += listener("smtp", "smtp", self.smtp) + listener("imap", "imap", self.imap)
        with open(config, "w") as out:
            out.write(text)
        return config

    def start(self, users):
        config = self.write_config()
        fresh = not os.path.exists(os.path.join(self.folder, "data"))
        addresses = os.path.join(self.folder, "data", "addresses.json")
        if os.path.exists(addresses):
            os.remove(addresses)
        self.spawn([*self.wrapper, self.binary, "run", "--config", config], os.path.join(self.folder, "log"))
        await_port(self.smtp, self.name)
        end = time.monotonic() + START_PATIENCE_SECONDS
        while not os.path.exists(addresses) and time.monotonic() < end:
            time.sleep(0.05)
        if fresh:
            self.cli(config, ["domain", "add", DOMAIN])
            for user in users:
                self.cli(config, ["account", "add", f"{user}@{DOMAIN}"], self.password + "\n")

    def cli(self, config, words, given=""):
        done = subprocess.run([self.binary, *words, "--config", config], input=given.encode(), capture_output=True)
        if done.returncode:
            raise RuntimeError(f"securanet {words}: {done.stderr.decode()}")
        return done.stdout.decode()

    def add_listener(self, name, protocol):
        """Adds a listener for the next start; returns its port."""
        port = free_ports(1)[0]
        self.settings += listener(name, protocol, port)
        return port

    def settled(self):
        """A message to a single recipient is in the mailbox before the 250."""
        return True

    def count(self, users):
        return imap_count(self.imap, users, self.password)

    def stored(self):
        """The whole data directory: WALs, Raft log, tables, blobs, and RocksDB's manifests and info logs."""
        return disk_bytes([os.path.join(self.folder, "data")])


class Gateway(Securanet):
    """A gateway in its own process. The server that is given becomes the store of their cluster."""

    def __init__(self, folder, store, node="gateway"):
        super().__init__(folder, store.binary)
        if "[cluster]" not in store.settings:
            store.stop()
            store.settings += f'[cluster]\nnode = "store"\naddress = "127.0.0.1:{free_ports(1)[0]}"\n'
            store.cli(store.write_config(), ["create-cluster"])
            store.start([])
        token = store.cli(store.write_config(), ["node", "token"]).strip()
        self.settings = f'roles = ["gateway"]\nstate_directory = "state"\n[cluster]\nnode = "{node}"\n'
        self.cli(self.write_config(), ["join", "--token", token])

    def start(self, _users):
        self.spawn([self.binary, "run", "--config", self.write_config()], os.path.join(self.folder, "log"))
        await_port(self.imap, "the gateway")


class Dovecot(Server):
    """Debian's Dovecot alone, for IMAP."""

    name = "Dovecot"
    password = "secret"

    def __init__(self, folder):
        super().__init__(folder)
        self.lmtp, self.imap = free_ports(2)

    def start(self, _users):
        self.spawn([f"{RIVALS}/dovecot", f"{self.folder}/dovecot", str(self.lmtp), str(self.imap)], f"{self.folder}/log")
        await_port(self.imap, self.name)


class PostfixDovecot(Server):
    """Debian's Postfix, which delivers to Dovecot by LMTP; both fsync each message (Postfix always, Dovecot by setting)."""

    name = "Postfix+Dovecot"
    password = "secret"

    def __init__(self, folder, mailboxes="mdbox"):
        super().__init__(folder)
        self.smtp, self.lmtp, self.imap = free_ports(3)
        self.location = {"mdbox": "mdbox:~/mail", "maildir": "maildir:~/mail"}[mailboxes]

    def start(self, users):
        log = os.path.join(self.folder, "log")
        lines = "\n".join([
            f"virtual_mailbox_domains = {DOMAIN}",
            "virtual_mailbox_maps = static:all",
            f"virtual_transport = lmtp:inet:127.0.0.1:{self.lmtp}",
            # Allow 100 connections of one client, without delays.
            "default_process_limit = 250",
            "smtpd_client_connection_count_limit = 0",
            "in_flow_delay = 0",
        ])
        self.spawn([f"{RIVALS}/dovecot", f"{self.folder}/dovecot", str(self.lmtp), str(self.imap), self.location], log)
        self.spawn([f"{RIVALS}/postfix", f"{self.folder}/postfix", str(self.smtp), lines], log)
        await_port(self.smtp, "Postfix")
        await_port(self.imap, "Dovecot")

    def settled(self):
        """Whether the queue is empty."""
        for queue in ("maildrop", "incoming", "active", "deferred"):
            for _, _, names in os.walk(f"{self.folder}/postfix/spool/{queue}"):
                if names:
                    return False
        return True

    def count(self, users):
        return imap_count(self.imap, users, self.password)

    def stored(self):
        """Dovecot's mail folders with their indexes; Postfix's queue is empty then."""
        return disk_bytes([os.path.join(self.folder, "dovecot", "mail")])
