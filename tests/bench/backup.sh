#!/usr/bin/env bash
# Measures what backups and restores cost. Arguments are passed to backup.py (see --help); programs that they do not name
# are built. Run it on an idle machine with two cores.
set -euo pipefail
cd "$(dirname "$0")/../.."
CARGO_TARGET_DIR=$(realpath -m "${CARGO_TARGET_DIR:-target}")
export CARGO_TARGET_DIR
# PREVIOUS in tests/src/release.rs.
previous=cc45e4e
baseline=${XDG_CACHE_HOME:-$HOME/.cache}/securanet-mail/release-$previous/securanet-optimised
arguments=" $* "

lacks() { [[ $arguments != *" --$1"[\ =]* && $arguments != *" --help "* ]]; }

# The binary of .ci/release is not optimised. A target directory of its own leaves the current binary in place.
build_baseline() (
    mkdir -p "${baseline%/*}"
    work=$(mktemp -d "$baseline.XXXXXX")
    trap 'rm -rf "$work"' EXIT
    git archive "$previous" | tar -x -C "$work"
    CARGO_TARGET_DIR=$work/target make --no-print-directory -C "$work" release
    mv "$work/target/release/securanet" "$baseline"
)

if lacks baseline && [ ! -x "$baseline" ]; then build_baseline; fi
if lacks securanet; then make --no-print-directory release; fi
if lacks load; then cargo build --locked -p securanet-tests --bin load; fi
.ci/need strace
python3 -B tests/bench/backup.py --securanet "$CARGO_TARGET_DIR/release/securanet" --baseline "$baseline" \
    --load "$CARGO_TARGET_DIR/debug/load" "$@"
