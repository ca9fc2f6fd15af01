#!/usr/bin/env bash
# Builds the release binary and measures the CPU time of SPF and DMARC. Arguments are passed to authentication.py (see --help).
# Run it on an idle machine with two cores, as root (it has a network of its own).
set -euo pipefail
cd "$(dirname "$0")/../.."
export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$PWD/target}"
target=$CARGO_TARGET_DIR
make --no-print-directory release
cargo build --locked -p securanet-tests --bin load
tests/rivals/unpack knot >/dev/null
unshare --net --pid --fork --kill-child --mount-proc -- \
    python3 tests/bench/authentication.py --securanet "$target/release/securanet" --load "$target/debug/load" "$@"
