"""Measures capacity, account moves and long links with real processes, and prints each figure beside its goal.

The exit status is 1 if a goal is missed or a part cannot be measured; the other parts are still measured.
"""

import argparse
import os
import signal
import sys
import tempfile
import time
import traceback

from . import capacity, distance, moves
from .run import Row, Run

PARTS = {
    "growth": capacity.growth,
    "attachment-shards": capacity.attachment,
    "gateway": distance.gateway,
    "moves": moves.moves,
    "elections": distance.elections,
    "failover": distance.failover,
    "snapshot": distance.snapshot,
    "accounts": capacity.accounts,
    "shards": capacity.shards,
}


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="PYTHONPATH=tests/bench python3 -m scale",
        description=__doc__,
        epilog="parts:\n" + "\n".join(f"  {name:18} {part.__doc__}" for name, part in PARTS.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add("parts", nargs="*", metavar="PART", help="default: all")
    add("--securanet", required=True, help="the binary to measure")
    add("--load", required=True, help="the generator")
    add("--quick", action="store_true", help="smaller sizes and fewer rounds")
    add("--directory", help="parent of the nodes' folders (default: the system's temporary directory)")
    options = parser.parse_intermixed_args()
    if unknown := [part for part in options.parts if part not in PARTS]:
        parser.error(f"unknown part {unknown[0]}; the parts are {', '.join(PARTS)}")
    return options


def main() -> int:
    options = arguments()
    # Exit normally on SIGTERM, so that the nodes are stopped too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    # A client's thread must not delay the thread of the links for long.
    sys.setswitchinterval(0.0005)
    rows: list[Row] = []
    with tempfile.TemporaryDirectory(prefix="securanet-bench-", dir=options.directory) as folder:
        run = Run(os.path.abspath(options.securanet), os.path.abspath(options.load), folder, options.quick)
        for name in options.parts or PARTS:
            run.note(f"measuring: {name}")
            began = time.monotonic()
            try:
                measured = PARTS[name](run)
            except Exception as error:  # noqa: BLE001 - reported as a missed row
                traceback.print_exc()
                measured = [Row(f"{name} cannot be measured", float("nan"), 0, str(error).partition("\n")[0])]
            run.note("\n".join([*map(str, measured), f"{name} took {time.monotonic() - began:.0f} s"]))
            rows += measured
    print(*rows, sep="\n")
    return int(any(row.is_missed() for row in rows))


if __name__ == "__main__":
    sys.exit(main())
