#!/usr/bin/env bash
# Builds the release binary and measures searches in the address books. Arguments are passed to contacts.py (see --help).
# Run it on an idle machine with two cores.
set -euo pipefail
cd "$(dirname "$0")/../.."
export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$PWD/target}"
make --no-print-directory release
python3 tests/bench/contacts.py --securanet "$CARGO_TARGET_DIR/release/securanet" "$@"
