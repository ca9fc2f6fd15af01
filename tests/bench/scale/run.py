"""The settings of a run, and the rows of its table."""

import dataclasses
import json
import os
import subprocess
import sys
import time
from collections.abc import Callable

import servers
import text


@dataclasses.dataclass
class Row:
    what: str
    value: float
    # None: the row only informs.
    limit: float | None
    detail: str = ""

    def is_missed(self) -> bool:
        return self.limit is not None and not self.value <= self.limit

    def __str__(self) -> str:
        goal = "" if self.limit is None else f"<= {self.limit:<4g}  {'MISSED' if self.is_missed() else 'holds'}"
        return f"{self.what:<74} {self.value:7.2f}  {goal:<15}  {self.detail}".rstrip()


@dataclasses.dataclass
class Run:
    securanet: str
    load: str
    folder: str
    is_quick: bool

    def size(self, full: int, quick: int) -> int:
        return quick if self.is_quick else full

    def note(self, line: str) -> None:
        print(line, file=sys.stderr, flush=True)

    def text(self, size: int, may_repeat: bool = False) -> str:
        return text.prepare(os.path.join(self.folder, "repeated" if may_repeat else "text"), size, may_repeat)

    def deliver(
        self, port: int, users: str, count: int, size: int, first: int = 0, connections: int = 20, repeat: bool = False
    ) -> int:
        """Delivers messages of text in turn to `users`, which is PREFIX:COUNT; returns their bytes."""
        prefix, _, number = users.partition(":")
        corpus = self.text((first + count) * size, repeat)
        words = [
            f"127.0.0.1:{port}",
            connections,
            count,
            size,
            corpus,
            f"{prefix}{{}}@{servers.DOMAIN}:{number}",
            first,
        ]
        done = subprocess.run([self.load, *map(str, words)], capture_output=True, text=True, check=False)
        if done.returncode:
            raise RuntimeError(f"the generator failed: {done.stderr}")
        seen = json.loads(done.stdout)
        if seen["acknowledged"] != count:
            raise RuntimeError(f"{seen['acknowledged']} of {count} messages acknowledged ({seen['refusal']})")
        return seen["bytes"]


def users(prefix: str, count: int) -> list[str]:
    return [f"{prefix}{number}" for number in range(count)]


def until(what: str, condition: Callable[[], object], seconds: float = 180, pause: float = 0.2) -> None:
    end = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > end:
            raise RuntimeError(f"waited {seconds:g} s until {what}")
        time.sleep(pause)
