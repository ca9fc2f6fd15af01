"""Clients that repeat one operation, and record when it succeeded."""

import email.utils
import imaplib
import itertools
import smtplib
import socket
import statistics
import threading
import time
from typing import Self

from .cluster import PASSWORD, Node, address

SENDER = "sender@remote.example"
TIMEOUT_SECONDS = 60
PAUSE_SECONDS = 0.02


def message(sender: str = SENDER, rest: str = "\r\nHello\r\n") -> bytes:
    identifier = email.utils.make_msgid(domain="remote.example")
    return f"From: {sender}\r\nSubject: probe\r\nMessage-ID: {identifier}\r\n{rest}".encode()


def smtp(port: int) -> smtplib.SMTP:
    connection = smtplib.SMTP("127.0.0.1", port, "client.remote.example", TIMEOUT_SECONDS)
    connection.ehlo()
    return connection


def imap(node: Node, user: str) -> imaplib.IMAP4:
    connection = imaplib.IMAP4("127.0.0.1", node.imap, TIMEOUT_SECONDS)
    connection.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    connection.login(address(user), PASSWORD)
    return connection


def append(connection: imaplib.IMAP4) -> None:
    status, reply = connection.append("INBOX", None, None, message())
    if status != "OK":
        raise imaplib.IMAP4.error(reply)


class Probe(threading.Thread):
    """Delivers to an account or appends to its INBOX, and reconnects after each failure."""

    def __init__(self, node: Node, user: str, is_imap: bool = False) -> None:
        super().__init__(daemon=True)
        self.node, self.user, self.is_imap = node, user, is_imap
        # When each acknowledged message was first tried, and when it was acknowledged.
        self.successes: list[tuple[float, float]] = []
        self.ending = threading.Event()

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.ending.set()
        self.join()

    def run(self) -> None:
        connection, began = None, None
        while not self.ending.wait(PAUSE_SECONDS):
            began = began or time.monotonic()
            try:
                if self.is_imap:
                    append(connection := connection or imap(self.node, self.user))
                else:
                    connection = connection or smtp(self.node.smtp)
                    connection.sendmail(SENDER, [address(self.user)], message())
                self.successes.append((began, time.monotonic()))
                began = None
            except (OSError, imaplib.IMAP4.error):
                connection = None

    def count_since(self, start: float) -> int:
        return sum(began >= start for began, _ in self.successes)

    def median(self, start: float, end: float) -> float:
        """The median time of the messages that were begun in this period."""
        times = [ended - began for began, ended in self.successes if start <= began < end]
        if len(times) < 3:
            raise RuntimeError(f"only {len(times)} messages for {self.user} in {end - start:.1f} s")
        return statistics.median(times)

    def longest_gap(self, start: float) -> float:
        """The longest time between two acknowledgements, of which the second is after `start`."""
        pairs = itertools.pairwise(ended for _, ended in self.successes)
        return max(later - earlier for earlier, later in pairs if later > start)
