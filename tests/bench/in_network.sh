#!/usr/bin/env bash
# in_network.sh NAME [ARGUMENTS]: builds the release binary and runs the benchmark NAME.py (see --help) in a network of its own,
# so that no mail leaves the machine. Run it on an idle machine with two cores, as root.
set -euo pipefail
name="$1"
shift
cd "$(dirname "$0")/../.."
export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$PWD/target}"
target=$CARGO_TARGET_DIR
make --no-print-directory release
cargo build --locked -p securanet-tests --bin load
tests/rivals/unpack knot >/dev/null
case "$name" in
filters) tests/rivals/unpack filters >/dev/null ;;
flood | sending) tests/rivals/unpack >/dev/null ;;
esac
unshare --net --mount --pid --fork --kill-child --mount-proc -- \
    python3 "tests/bench/$name.py" --securanet "$target/release/securanet" --load "$target/debug/load" "$@"
