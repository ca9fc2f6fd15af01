#!/usr/bin/env python3
"""Checks that the simulation of moves fails without each of the safeguards that it is meant to test.

    raft/tests/simulation/remove_safeguards.py [--seeds FROM..TO] [SAFEGUARD ...]

It patches a copy of the tree so that an environment variable removes one safeguard, and builds the simulation once.
The seeds must pass with all safeguards, and at least one must fail without each.
"""

import argparse
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
TEST = "moves_of_replicas_and_accounts_keep_every_promise"
VARIABLE = "SECURANET_SIM_WITHOUT"
GATE = "storage/engine/src/moves/gate.rs"

# The file, its text, and the replacement. There, OLD is that text, and REMOVED is true without the safeguard.
SAFEGUARDS: dict[str, list[tuple[str, str, str]]] = {
    "tombstone": [
        (
            "raft/src/log/identities.rs",
            "batch.delete_range(format::group_range(group));",
            "OLD if REMOVED { batch.delete_range(format::tombstone_range(group)); }",
        )
    ],
    "import-sequence": [
        (
            "storage/engine/src/moves/target.rs",
            "page.sequence != position.sequence || page.version < position.version",
            "!REMOVED && (OLD)",
        )
    ],
    "import-blobs": [
        ("storage/model/src/moves/command.rs", "&page.blobs", "if REMOVED { &[] } else { &page.blobs[..] }")
    ],
    "redirect": [
        (GATE, "if targets.is_empty() {", "if REMOVED || targets.is_empty() {"),
        (GATE, "if has_unqueued(", "if !REMOVED && has_unqueued("),
    ],
    "wait-while-frozen": [(GATE, "(Some(Phase::Frozen), _) if ", "OLD !REMOVED && ")],
    "wait-before-activate": [(GATE, "record.is_expected || record.imported().is_some()", "!REMOVED && (OLD)")],
}


def patch(tree: Path) -> None:
    for name, changes in SAFEGUARDS.items():
        removed = f'std::env::var_os("{VARIABLE}").is_some_and(|name| name == "{name}")'
        for file, old, new in changes:
            text = (tree / file).read_text()
            if text.count(old) != 1:
                sys.exit(f"{file} has `{old}` {text.count(old)} times, not once; update the safeguard {name}")
            (tree / file).write_text(text.replace(old, new.replace("OLD", old).replace("REMOVED", removed)))


def build(tree: Path) -> str:
    """Returns the path of the test binary."""
    command = ["cargo", "test", "--release", "--locked", "-p", "securanet-raft", "--test", "simulation", "--no-run"]
    command.append("--message-format=json-render-diagnostics")
    # A folder of its own, so that no other build can use a patched crate.
    target = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve() / "safeguards"
    environment = {**os.environ, "CARGO_TARGET_DIR": str(target)}
    output = subprocess.run(command, cwd=tree, env=environment, stdout=subprocess.PIPE, check=True).stdout
    messages = [json.loads(line) for line in output.splitlines()]
    return str(next(message["executable"] for message in messages if message.get("executable")))


def behaves(binary: str, seeds: str, without: str | None) -> bool:
    """Runs the seeds, and prints the result. A run that ends in any other way than by broken promises is no failure."""
    environment = {**os.environ, VARIABLE: without or "", "SECURANET_SIM_SEEDS": seeds}
    command = [binary, "--exact", TEST, "--nocapture"]
    run = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    failures = re.findall(r"seed (\d+) breaks promises:\n  (.*)", run.stdout)
    first = f"; seed {failures[0][0]}: {failures[0][1][:160]}" if failures else ""
    print(f"without {without or 'any change'}: {len(failures)} of the seeds {seeds} fail{first}", flush=True)
    return bool(failures) if without else run.returncode == 0 and "1 passed" in run.stdout


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seeds", default="0..20")
    parser.add_argument("safeguards", nargs="*", metavar="SAFEGUARD", help=", ".join(SAFEGUARDS))
    arguments = parser.parse_args()
    if unknown := [name for name in arguments.safeguards if name not in SAFEGUARDS]:
        parser.error(f"unknown safeguard {unknown[0]}; choose among {', '.join(SAFEGUARDS)}")
    with tempfile.TemporaryDirectory() as folder:
        tree = Path(folder, "tree")
        shutil.copytree(ROOT, tree, symlinks=True, ignore=shutil.ignore_patterns(".git", "target"))
        patch(tree)
        binary = build(tree)
        if not behaves(binary, arguments.seeds, None):
            print("the seeds must pass with all safeguards", file=sys.stderr)
            return 1
        missed = [name for name in arguments.safeguards or SAFEGUARDS if not behaves(binary, arguments.seeds, name)]
    if missed:
        print(f"the simulation does not notice the removal of: {', '.join(missed)}", file=sys.stderr)
    return int(bool(missed))


if __name__ == "__main__":
    sys.exit(main())
