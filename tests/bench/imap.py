"""An IMAP client for benchmarks. It does not parse responses, so that its own time is small."""

import socket
import time

import servers

TAG = b"bench.7f3a"


class Imap:
    def __init__(self, server, user, mailbox=None):
        self.socket = socket.create_connection(("127.0.0.1", server.imap), 600)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.until(b"* OK")
        self.ask(f'LOGIN {user}@{servers.DOMAIN} "{server.password}"')
        if mailbox:
            self.ask(f"SELECT {mailbox}")

    def send(self, command):
        self.socket.sendall(TAG + b" " + (command.encode() if isinstance(command, str) else command) + b"\r\n")

    def until(self, text):
        """Reads complete lines, up to one with this text; returns the pieces that arrived."""
        pieces, tail = [], b""
        while not (tail.endswith(b"\r\n") and text in tail):
            if not (piece := self.socket.recv(1 << 16)):
                raise RuntimeError(f"connection closed after {tail!r}")
            pieces.append(piece)
            tail = (tail + piece[-1024:])[-1024:]
        return pieces

    def timed(self, command):
        """Seconds until the tagged response, and all responses."""
        began = time.perf_counter()
        self.send(command)
        pieces = self.until(TAG)
        seconds = time.perf_counter() - began
        response = b"".join(pieces)
        if TAG + b" OK" not in response[-1024:]:
            raise RuntimeError(f"{command[:60]!r}: {response[-200:]!r}")
        return seconds, response

    def ask(self, command):
        return self.timed(command)[1]

    def append(self, mailbox, messages):
        """Returns the seconds."""
        literals = b"".join(b" {%d+}\r\n%s" % (len(message), message) for message in messages)
        return self.timed(b"APPEND " + mailbox.encode() + literals)[0]

    def idle(self):
        self.send("IDLE")
        self.until(b"+ ")

    def done(self):
        self.socket.sendall(b"DONE\r\n")
        self.until(TAG)

    def close(self):
        self.ask("LOGOUT")
        self.socket.close()
