# SecuraNET Mail. `make demo` and `make test` are all that a newcomer needs; each installs what it lacks.

SHELL := /bin/bash
.DEFAULT_GOAL := help

# Artefacts live outside the clone, so that a fresh clone reuses them; set CARGO_TARGET_DIR to put them elsewhere.
CACHE := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/securanet-mail
export CARGO_TARGET_DIR ?= $(CACHE)/target
export CARGO_TERM_COLOR ?= never

# Cargo would compile RocksDB again for each set of features of the crates around it. So it is compiled once, into a
# library beside the artefacts, and everything links that; a new version, other flags or another compiler get a library
# of their own. Without make, plain cargo still works: it then compiles RocksDB itself, which takes half an hour.
# The name is worked out where it is used, since build-deps may install the compiler first.
export ROCKSDB_LIB_DIR = $(CACHE)/rocksdb-$(shell OPTIMISATION=$(OPTIMISATION) .ci/rocksdb key)
export ROCKSDB_STATIC := 1

DEMO_DIR ?= $(HOME)/.local/share/securanet-demo

BUILD_PACKAGES := gcc g++ make python3 libclang1-14 libclang-common-14-dev
LINT_PACKAGES := shellcheck mypy python3-venv
TEST_PACKAGES := curl swaks libnet-ssleay-perl isync fetchmail mutt strace libpython3.11-testsuite openssl procps \
	jq util-linux bsdutils iproute2 libfaketime ldap-utils python3-vobject
# dpkg-shlibdeps and strip.
PACKAGE_PACKAGES := dpkg-dev binutils
# The tree in which the package is installed, the engine that runs the image, and the tools of tests/rivals/kubernetes.
SYSTEM_TEST_PACKAGES := $(PACKAGE_PACKAGES) debootstrap podman runc python3-venv skopeo

.PHONY: help demo sites release test test-system bench bench-reading bench-authentication bench-filters bench-flood bench-contacts bench-sending bench-cluster bench-attacks bench-latency bench-sessions bench-growth bench-backup format-check lint lint-scripts docs build rocksdb build-deps test-deps system-test-deps

help: ## Say what there is
	@grep -E '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/:.*## /\t/' | expand -t 16

demo: BUILD_OPTIONS := --config .config/demo.toml
demo: build ## Build, start three sites and a gateway on loopback and say how to use them
	@$(CARGO_TARGET_DIR)/debug/securanet demo --directory "$(DEMO_DIR)"

# With a test selected, dependencies are compiled as `make test` needs them, and not again there.
build: rocksdb ## Build the server
	@.ci/step "Build the server" cargo build --locked --workspace --bin securanet --test version $(BUILD_OPTIONS)

# The CPUs that this binary runs on; it checks them when it starts.
release: export CARGO_TARGET_X86_64_UNKNOWN_LINUX_GNU_RUSTFLAGS := -Ctarget-cpu=x86-64-v2 -Ctarget-feature=+pclmulqdq
# mimalloc stores the time at which it was compiled; with a fixed one, two builds of a commit are equal.
release: export SOURCE_DATE_EPOCH := 0
release: export OPTIMISATION := -O2
release: build-deps ## Build the server as it is to be installed
	@.ci/step "Find or compile RocksDB with full optimisation" .ci/rocksdb build "$(ROCKSDB_LIB_DIR)"
	@.ci/step "Build the server with full optimisation" cargo build --locked --release -p securanet
	@echo "Install it: install -m 755 $(CARGO_TARGET_DIR)/release/securanet /usr/bin/"

sites: build ## Start a cluster in three sites on loopback, with links that can be cut and nodes that can be killed
	@cargo run --locked --quiet -p securanet-tests --bin sites

# Without line numbers, backtraces only hide the message of a failure.
test test-system: export RUST_BACKTRACE := 0
test: test-deps format-check lint-scripts rocksdb lint ## Run the linters and the tests that need no root, cheapest first
	@.ci/step "Build the server and its tests" .ci/tests build ordinary
	@.ci/step "Run the tests" .ci/tests run ordinary $(NEXTEST_ARGS)

test-system: system-test-deps rocksdb docs ## Run rustdoc and the tests that need root or the git history
	@.ci/step "Build the server and its system tests" .ci/tests build system
	@.ci/step "Build the previous release, for upgrade tests" .ci/release
	@.ci/step "Run the system tests" .ci/tests run system $(NEXTEST_ARGS)

format-check:
	@.ci/step "Check the format" cargo fmt --all --check

lint:
	@.ci/step "Run clippy" cargo clippy --locked --workspace --all-targets -- -D warnings

lint-scripts:
	@.ci/need $(LINT_PACKAGES)
	@.ci/step "Check the scripts" .ci/lint-scripts "$(CACHE)"

docs: export RUSTDOCFLAGS := -D warnings -A rustdoc::private_intra_doc_links
docs:
	@.ci/step "Check the documentation" cargo doc --locked --workspace --no-deps --document-private-items

bench: ## Delivery benchmark beside Postfix and Dovecot; prints a table (takes some minutes)
	tests/bench/delivery.sh

bench-reading: ## IMAP benchmark beside Dovecot; prints two tables (wants root, takes some minutes)
	tests/bench/reading.sh

bench-authentication: ## CPU time of delivery with and without SPF, DKIM and DMARC; prints a table (needs root, takes five minutes)
	tests/bench/in_network.sh authentication

bench-filters: ## Delivery of unfiltered mail while all filters hang; prints a table (needs root, takes two minutes)
	tests/bench/in_network.sh filters

bench-flood: ## Sending while a compromised account floods three gateways; prints a table (needs root, takes seven minutes)
	tests/bench/in_network.sh flood

bench-contacts: ## Searches in address books of 10,000 and 100,000 entries; prints a table (takes a minute)
	tests/bench/contacts.sh

bench-sending: ## Sending benchmark beside Postfix, with dead destinations; prints a table (wants root, takes some minutes)
	tests/bench/sending.sh

bench-cluster: ## Figures of a cluster: failures, links, capacity, moves; prints two tables (takes 90 minutes; the script's --help names parts)
	tests/bench/cluster.sh

bench-attacks: ## What ordinary mail gets while a client attacks; prints a table (takes some minutes)
	tests/bench/attacks.sh

bench-latency: ## Time of single messages, also from clients that write the line end separately (takes a minute)
	tests/bench/latency.sh

bench-sessions: ## How long a session outlives its password, with 2,000 accounts logged in across sites (takes five minutes)
	tests/bench/sessions.sh

bench-growth: ## What operations cost in a store with 1.5 million messages and in one with a tenth of them (takes ten minutes)
	tests/bench/growth.sh

bench-backup: ## What backups and restores cost, as ratios with their limits (takes five minutes)
	tests/bench/backup.sh

rocksdb: build-deps
	@.ci/step "Find or compile RocksDB" .ci/rocksdb build "$(ROCKSDB_LIB_DIR)"

build-deps:
	@.ci/need $(BUILD_PACKAGES)

test-deps: build-deps
	@.ci/need $(TEST_PACKAGES)
	@cargo nextest --version >/dev/null 2>&1 || .ci/step "Install cargo-nextest" cargo install --locked cargo-nextest

system-test-deps: test-deps
	@[ "$$(id -u)" = 0 ] || { echo "make test-system needs root; make test does not" >&2; exit 1; }
	@.ci/need $(SYSTEM_TEST_PACKAGES)

# Packages of a built binary, outside the source tree; BINARY names another one than the release build's.
.PHONY: package
package: $(if $(BINARY),,release) ## Make a Debian package and a tar archive, and print where they are
	@.ci/need $(PACKAGE_PACKAGES)
	@deploy/debian/package "$(or $(BINARY),$(CARGO_TARGET_DIR)/release/securanet)" "$(CARGO_TARGET_DIR)/packages"

.PHONY: image
# The limit is for the release build; the size of other builds depends on their settings.
ifndef BINARY
image: export IMAGE_BYTES_MAX ?= 100000000
endif
image: $(if $(BINARY),,release) ## Make a container image, and print where it is and its name
	@.ci/need $(PACKAGE_PACKAGES)
	@deploy/image/build "$(or $(BINARY),$(CARGO_TARGET_DIR)/release/securanet)" "$(CARGO_TARGET_DIR)/packages"
