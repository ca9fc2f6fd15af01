"""An SMTP client for what the program `load` does not do: a fixed rate, and messages with attachments."""

import base64
import dataclasses
import os
import socket
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

import servers

CONNECTIONS = 50
PATIENCE_SECONDS = 120
SENDER = "sender@remote.example"

# The recipient's address and the message.
Mail = tuple[str, bytes]


@dataclasses.dataclass
class Sent:
    messages: int
    seconds: float
    p99_milliseconds: float


def message(recipient: str, text: bytes, attachment_bytes: int = 0) -> Mail:
    """An attachment is random, like a file that is compressed already."""
    header = (
        f"From: <{SENDER}>\r\nTo: <{recipient}>\r\nSubject: A measurement\r\nDate: Mon, 02 Mar 2026 09:00:00 +0000\r\n"
        f"Message-ID: <{uuid.uuid4()}@remote.example>\r\nMIME-Version: 1.0\r\n"
    ).encode()
    body = b"Content-Type: text/plain; charset=utf-8\nContent-Transfer-Encoding: 8bit\n\n" + text + b"\n"
    if attachment_bytes:
        body = (
            b'Content-Type: multipart/mixed; boundary="=_part"\n\n--=_part\n%s--=_part\n'
            b"Content-Type: application/pdf\nContent-Disposition: attachment; filename=report.pdf\n"
            b"Content-Transfer-Encoding: base64\n\n%s--=_part--\n"
        ) % (body, base64.encodebytes(os.urandom(attachment_bytes)))
    return recipient, header + body.replace(b"\n", b"\r\n")


class Smtp:
    def __init__(self, server: servers.Securanet) -> None:
        self.socket = socket.create_connection((server.smtp_host, server.smtp), PATIENCE_SECONDS)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.replies = self.socket.makefile("rb")
        self.say(b"", b"220")
        self.say(b"EHLO load.remote.example\r\n", b"250")

    def say(self, data: bytes, *codes: bytes) -> None:
        self.socket.sendall(data)
        for code in codes:
            while (line := self.replies.readline())[3:4] == b"-":
                pass
            if not line.startswith(code):
                raise RuntimeError(f"unexpected SMTP reply: {line!r}")

    def deliver(self, recipient: str, content: bytes) -> None:
        envelope = f"MAIL FROM:<{SENDER}> BODY=8BITMIME\r\nRCPT TO:<{recipient}>\r\nDATA\r\n"
        self.say(envelope.encode(), b"250", b"250", b"354")
        self.say(content.replace(b"\n.", b"\n..") + b".\r\n", b"250")

    def close(self) -> None:
        self.say(b"QUIT\r\n", b"221")
        self.replies.close()
        self.socket.close()


def send(server: servers.Securanet, mail: Iterator[Mail], rate: float, is_over: Callable[[], bool] = bool) -> Sent:
    """Sends until the mail ends or `is_over`, at most `rate` messages per second.

    A message that is late does not shift the later ones, and its latency counts from the time at which it was due.
    """
    connections = [Smtp(server) for _ in range(CONNECTIONS)]
    numbered, lock = enumerate(mail), threading.Lock()
    began = time.monotonic()

    def work(smtp: Smtp) -> list[float]:
        latencies = []
        while not is_over():
            with lock:
                number, one = next(numbered, (0, None))
            if one is None:
                break
            due = began + number / rate
            time.sleep(max(0, due - time.monotonic()))
            smtp.deliver(*one)
            latencies.append(time.monotonic() - due)
        return latencies

    with ThreadPoolExecutor(CONNECTIONS) as pool:
        latencies = sorted(latency for some in pool.map(work, connections) for latency in some)
    seconds = time.monotonic() - began
    for smtp in connections:
        smtp.close()
    return Sent(len(latencies), seconds, 1000 * latencies[len(latencies) * 99 // 100] if latencies else 0)
