# make run        build and start a node; data in ./thalweg-data
# make test       unit, end-to-end and client tests; needs no root
# make test ONLY='cluster joining::'   the tests of one program whose names contain a text
# make quick      the checks for each change; `make full` and `make deep` add more. FROM=STEP goes on from a step.
# make verify     formatting, lints and architecture rules; changes nothing
# make fix        apply automatic fixes
# make install    a release build into PREFIX (/usr/local)
# make dist       a tarball and a .deb in target/dist; ARCH=arm64 or ARCH=amd64 cross-compiles
# make image      the container image, from a release build; takes ARCH too
# make compat     unmodified Kafka clients against a node
# make chaos      faults on a real cluster; most need root
# make sim        SIM_SEEDS (10000) simulated clusters
# make bench      measure beside Kafka and others, into docs/reference/benchmarks.md
# docs/internals/testing.md lists the other targets.
SHELL := /bin/bash
.DELETE_ON_ERROR:
# At a terminal and with -j, two targets would ask for the system packages at once.
ifdef MAKE_TERMERR
.NOTPARALLEL:
endif
.PHONY: help packages test-packages all-packages build release run install dist test-install test-upgrade test-alerts accidents
.PHONY: test test-slow test-jobs test-kafka chaos compat compat-full apps lint verify fix docs sim fuzz bench count

PREFIX ?= /usr/local
FUZZ_SECONDS ?= 60
SIM_SEEDS ?= 10000
REAL_WORK_LINES ?= 100000
EXPORT_RECORDS ?= 50000
CHAOS_RECORDS ?= 200000
ACCIDENTS ?= 12
ACCIDENT_SEED ?= 1
ACCIDENT_JOBS ?= 3
POWER_CUTS ?= 5
ROLLING_ROUNDS ?= 2
MOVES_MEGABYTES ?= 200
# Property tests try the same cases in every run; another seed tries others.
export PROPTEST_RNG_SEED ?= 1
# Workspaces of their own.
PEER_LOAD := benches/peers/load/Cargo.toml
RUST_CLIENTS := benches/peers/rust-clients/Cargo.toml
CACHE := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/thalweg
TARGET := $(or $(CARGO_TARGET_DIR),target)
# Only the command line sets these two, because many environments have an ARCH of their own.
ARCH :=
# `profiled` is Cargo's profile `lto` with profile-guided optimization, which has to run the binary.
DIST_PROFILE = $(if $(THALWEG_CROSS_CPU),lto,profiled)
cpu_of_amd64 := x86_64
cpu_of_arm64 := aarch64
CPU := $(if $(ARCH),$(or $(cpu_of_$(ARCH)),$(error ARCH is amd64 or arm64, not $(ARCH))))
export THALWEG_CROSS_CPU := $(filter-out $(shell uname -m),$(CPU))
ifneq ($(THALWEG_CROSS_CPU),)
CROSS_GOALS := packages release install dist image rootfs test-dist
$(if $(filter-out $(CROSS_GOALS),$(MAKECMDGOALS)),$(error only these targets take another ARCH: $(CROSS_GOALS)))
CROSS_FLAGS := --target $(CPU)-unknown-linux-gnu --config 'target.$(CPU)-unknown-linux-gnu.linker="$(CPU)-linux-gnu-gcc"'
BUILT := $(TARGET)/$(CPU)-unknown-linux-gnu
else
CROSS_FLAGS :=
BUILT := $(TARGET)
endif
# THALWEG_BIN names a binary to use. Without it, tests use the development build, and the other targets build their own.
GIVEN_BIN := $(THALWEG_BIN)
RELEASE_BIN := $(or $(GIVEN_BIN),$(abspath $(BUILT)/release/thalweg))
DIST_BIN := $(or $(GIVEN_BIN),$(BUILT)/$(patsubst dev,debug,$(DIST_PROFILE))/thalweg)
RELEASE_BUILD := $(if $(GIVEN_BIN),,release)
export THALWEG_BIN ?= $(abspath $(TARGET)/debug/thalweg)
# One code generation unit costs the least CPU time, but uses one core. With more than three, the largest crates get four units.
UNIT_FLAGS = $(if $(filter-out 1 2 3,$(shell nproc 2>/dev/null)),$(patsubst %,--config profile.release.package.thalweg-%.codegen-units=4,broker coordinator cli))
# Starts on RocksDB at once, with the CPU time that Cargo leaves. Cargo waits for it, and reports its errors.
rocksdb_beside = $(if $(ROCKSDB_LIB_DIR)$(ROCKSDB_COMPILE),,nice -n 19 deploy/rocksdb/build $(1) >/dev/null &)
# A script exits with 77 if it lacks a prerequisite. tests/tier reports the step as skipped when it reads this line.
OR_SKIP = || { [ $$? = 77 ] && echo "not run: all or part of make $@"; }

help:
	@sed -n '1,/^SHELL/s/^# //p' Makefile

# tests/tier lists the steps. It needs Python, which is among the packages.
.PHONY: quick full deep
quick full deep: all-packages
	@tests/tier $@ $(FROM:%=--from %) $(ALLOW_SKIP:%=--allow-skip %)

packages:
	@deploy/system-packages

test-packages:
	@deploy/system-packages test

all-packages:
	@deploy/system-packages all

build: packages
	@$(call rocksdb_beside,--dev)
	cargo build --bin thalweg

release: packages
	@$(call rocksdb_beside)
	cargo build --release $(UNIT_FLAGS) -p thalweg $(CROSS_FLAGS)
	deploy/notices "$(BUILT)/release/thalweg" "$(BUILT)/release/thalweg.notices"

run: build
	$(TARGET)/debug/thalweg dev

install: $(RELEASE_BUILD)
	deploy/install "$(RELEASE_BIN)" "$(PREFIX)"

DIST_BUILD = $(if $(filter profiled,$(DIST_PROFILE)),deploy/profiled-build "$(DIST_BIN)",cargo build --profile $(DIST_PROFILE) -p thalweg $(CROSS_FLAGS))
dist: packages
	$(if $(GIVEN_BIN),,$(DIST_BUILD))
	deploy/dist "$(DIST_BIN)" "$(TARGET)/dist"

.PHONY: image rootfs test-dist
image: $(RELEASE_BUILD)
	THALWEG_BIN="$(RELEASE_BIN)" deploy/image

# The files of the image, for deploy/Dockerfile.
rootfs: $(RELEASE_BUILD)
	deploy/rootfs "$(RELEASE_BIN)" "$(DESTDIR)"

# With another ARCH, the packages run under emulation.
test-dist: dist
	tests/releases/packages "$(DIST_BIN)"

# For .github/workflows/release.yaml: tested packages, a build context with the images' files, and the source of Debian's among those.
.PHONY: downloads
downloads: test-dist
	rm -rf "$(TARGET)/context"
	deploy/rootfs "$(DIST_BIN)" "$(TARGET)/context/target/image"
	deploy/sources "$(TARGET)/context/target/image/shell/system" "$(TARGET)/dist/debian-sources-$$(uname -m).tar"

.PHONY: time-first-record
time-first-record: packages
	benches/first-record

test-install: build
	tests/releases/packages "$(THALWEG_BIN)"

# Programs that tests start.
.PHONY: test-programs
test-programs: test-packages build
	cargo build --bin thalweg --bin thalweg-compat-client --bin thalweg-sim \
	    $(patsubst client/examples/%.rs,--example %,$(wildcard client/examples/*.rs))

test: test-programs
ifdef ONLY
	tests/run $(ONLY)
else
	cargo test --doc
	CHAOS_BIN_DIR=$(abspath $(TARGET)/debug) tests/run --script 'tests/clients/run thalweg kcat confluent-kafka' \
	    --script 'tests/compat/real-work --lines $(REAL_WORK_LINES)' --script 'tests/cli/export-under-kills --records $(EXPORT_RECORDS)' \
	    --script 'tests/compat/evolving-columns --seeds 6' --script 'python3 tests/harness/test_tier.py' \
	    --script 'python3 tests/chaos/parts/disruptions/test_counting.py' --script 'python3 tests/chaos/test_cluster.py'
endif

# These keep the processor busy. With the usual number at once, secured clusters lose their leaders again and again.
test-slow: test-programs
	tests/run --slow --jobs $$(($$(nproc) + 1))

# Apache Kafka's own classes read our segments, indexes and messages. Needs a JDK of at least 17 and Maven.
test-kafka:
	tests/clients/java/setup && tests/compat/dump-log-segments && wire/tests/kafka/check $(OR_SKIP)

# Clients whose package manager is missing are reported as not run.
compat: test-packages build
	tests/clients/run --light -j3

# Also the clients that are built from source, the test suites of other projects, and Apache Kafka beside us (77: no JDK).
compat-full: test-packages build
	tests/clients/run -j2
	tests/clients/run -j3 --secure=scram
	tests/clients/run -j3 --secure=certificate
	tests/clients/secured $(OR_SKIP)
	tests/clients/oauth-quotas $(OR_SKIP)
	tests/clients/groups $(OR_SKIP)
	tests/compat/suites/run
	tests/compat/oracle/run $(OR_SKIP)
	tests/compat/oracle/run --kafka-3 $(OR_SKIP)
	tests/compat/oracle/run --authorizer $(OR_SKIP)
	tests/compat/schemas/run $(OR_SKIP)
	tests/compat/avro-oracle/run $(OR_SKIP)
	tests/compat/kafka-scripts $(OR_SKIP)
	tests/compat/offline-loads
	tests/compat/evolving-columns
	tests/tables/run --exec tests/tables/evolving.py $(OR_SKIP)

# The Rust client beside librdkafka while topics, groups and brokers change. The second needs a JDK of at least 17 and Maven.
.PHONY: test-client test-client-kafka
test-client: test-packages build
	tests/clients/changes/run $(SCENARIOS) $(OR_SKIP)

test-client-kafka: test-packages build
	tests/clients/changes/run --broker kafka $(SCENARIOS) $(OR_SKIP)

# Takes 15 minutes.
.PHONY: test-diagnoses
test-diagnoses: test-packages build
	tests/clients/diagnoses $(OR_SKIP)

# Needs a JDK of at least 17 and Maven.
apps: test-packages build
	tests/compat/apps/run $(APPS) $(OR_SKIP)

lint: test-packages
	.ci/lint-scripts
	tests/tidy/citations
	tests/tidy/shared-build
	tests/tidy/windows-clone
	cargo tree --locked --manifest-path fuzz/Cargo.toml >/dev/null
	python3 tests/releases/test_system_packages.py
	tests/releases/chart $(OR_SKIP)
	PATH="$(CACHE)/clients/linters/bin:$$PATH" tests/harness/from-conda actionlint=1.7.12 actionlint .github/workflows/*.yaml $(OR_SKIP)

verify: lint
	cargo fmt --all --check
	cargo fmt --manifest-path $(PEER_LOAD) --check
	cargo fmt --manifest-path $(RUST_CLIENTS) --check
	cargo clippy --workspace --all-targets --features thalweg-sim/mutants -- -D warnings
	tests/releases/client-docs
	cargo clippy --locked --manifest-path $(PEER_LOAD) --all-targets -- -D warnings
	tests/harness/build --bin thalweg-tidy >/dev/null
	$(TARGET)/debug/thalweg-tidy .

# Apart from `verify`, because it needs Rust 1.95 and compiles librdkafka.
.PHONY: lint-bench-client
lint-bench-client: packages
	cargo clippy --locked --manifest-path $(RUST_CLIENTS) --all-targets -- -D warnings

# Regenerates the table of docs/reference/configuration.md.
docs: packages
	THALWEG_UPDATE_DOCS=1 tests/run thalweg-broker api::documented

fix: packages
	cargo fmt --all
	cargo fmt --manifest-path $(PEER_LOAD)
	cargo fmt --manifest-path $(RUST_CLIENTS)
	cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged

# A `replicated` topic runs only the faults that can truncate records before they are on disk.
.PHONY: chaos-faults chaos-operations chaos-power-cuts chaos-leader chaos-long chaos-overload bench-overload
chaos: chaos-faults chaos-operations chaos-power-cuts

chaos-faults: all-packages build
	tests/chaos/run --records $(CHAOS_RECORDS)
	tests/chaos/run --replicated --records 50000 --only syncs --only fill --only 'kill the leader' --only 'kill all' \
	    --only 'cut the leader from all nodes'

chaos-leader: all-packages build
	tests/chaos/run --records 20000 --only 'kill the leader'

chaos-power-cuts: all-packages build
	tests/chaos/power-cut --cuts $(POWER_CUTS)

chaos-operations: all-packages build
	tests/chaos/transactions --cuts 2 --gap 1 --transactions 200
	tests/chaos/accidents --only transient --count $(ACCIDENTS) --seed $(ACCIDENT_SEED) $(OR_SKIP)
	tests/chaos/rolling --rounds $(ROLLING_ROUNDS)

chaos-overload: all-packages build
	tests/chaos/overload $(OR_SKIP)

bench-overload: all-packages $(RELEASE_BUILD)
	THALWEG_BIN="$(RELEASE_BIN)" tests/chaos/overload --seconds 20 --only disk --only link --write docs/reference/benchmarks.md

# These need root, a JDK, Maven and Go.
.PHONY: chaos-disruptions bench-disruptions
chaos-disruptions: all-packages build
	tests/chaos/disruptions --system thalweg --checked --warm-up 0 $(OR_SKIP)

bench-disruptions: all-packages $(RELEASE_BUILD)
	THALWEG_BIN="$(RELEASE_BIN)" tests/chaos/disruptions --results $(TARGET)/disruptions.json --write docs/reference/benchmarks.md

# Needs a JDK, Maven, Go and npm. tests/chaos/evictions --help lists the SCENARIOS.
.PHONY: chaos-evictions
chaos-evictions: all-packages build
	tests/chaos/evictions $(SCENARIOS) $(OR_SKIP)

chaos-long: all-packages test-jobs
	tests/chaos/moves --megabytes $(MOVES_MEGABYTES)
	tests/chaos/moves --megabytes $(MOVES_MEGABYTES) --kill

accidents: all-packages build
	tests/chaos/accidents --count 200 --seed $(ACCIDENT_SEED) --jobs $(ACCIDENT_JOBS)

# Needs root, a JDK, Maven and Go. CLIENTS selects among java, librdkafka and franz-go.
.PHONY: test-pipelines
test-pipelines: all-packages build
	tests/chaos/pipelines $(CLIENTS) $(OR_SKIP)

# These need a JDK and Maven, and the first also Go.
.PHONY: chaos-key-order bench-key-order
chaos-key-order: all-packages build
	python3 tests/chaos/parts/key_order/test_history.py
	tests/chaos/key-order $(OR_SKIP)

bench-key-order: all-packages $(RELEASE_BUILD)
	THALWEG_BIN="$(RELEASE_BIN)" tests/chaos/key-order-bench --write docs/reference/benchmarks.md

# Passes JOBS (1000000) jobs through a share group of 20 workers while workers and nodes are killed.
test-jobs: build
	cargo test --test binary --test groups share::jobs:: -- --ignored --nocapture

# `make test test-slow` runs each procedure of docs/operate/recovery.md on one kind of cluster; this runs it on all three.
.PHONY: test-recovery
test-recovery: build
	cargo test --test binary --test cluster recovery::procedures:: -- --include-ignored --nocapture

# `make test` runs a smaller form that compares only bytes written and threads.
.PHONY: scale
scale: build
	cargo test --test binary --test limits scale:: -- --ignored --nocapture

# Installs the server into the user's cache, once. BUCKET_SERVER=azurite runs Azure's emulator instead.
.PHONY: test-bucket
BUCKET_SERVER ?= minio
test-bucket: build
	tests/storage/with-bucket $(BUCKET_SERVER) cargo test --test binary --test storage a_real_server -- --ignored --nocapture $(OR_SKIP)

# These build the earlier releases from the git history, once.
.PHONY: test-last-upgrade
test-last-upgrade: test-packages build
	tests/releases/upgrade --release last

test-upgrade: test-packages build
	tests/releases/upgrade
	tests/compat/evolving-columns --release "$(CACHE)/releases/40f7143"
	tests/tables/run --exec tests/tables/upgrade.py "$(CACHE)/releases/935f664" $(OR_SKIP)

.PHONY: semver
semver: test-packages
	python3 tests/releases/test_rust_api.py
	tests/releases/semver

# Type-checks the client for macOS. Nothing is linked, so `true` stands in for the C compiler of its dependencies.
.PHONY: check-macos
check-macos: packages
	rustup target add aarch64-apple-darwin
	CC_aarch64_apple_darwin=true AR_aarch64_apple_darwin=true cargo check -p thalweg-client --examples --target aarch64-apple-darwin

# Installs its tool into the user's cache, once.
.PHONY: deny
deny: packages
	tests/harness/from-conda cargo-deny=0.19.0 cargo-deny check --hide-inclusion-graph licenses bans sources $(OR_SKIP)

# Needs micromamba. tests/tables/run describes the SCENARIOS.
.PHONY: test-tables
test-tables: build
	tests/tables/run $(SCENARIOS) $(OR_SKIP)

# Runs the manual's commands and programs as pasted, each page in a network namespace.
.PHONY: test-manual
test-manual: test-packages build
	tests/manual/run $(PAGES) $(OR_SKIP)

# Follows the guides for clusters on hosts with their own names and interfaces.
.PHONY: test-hosts
test-hosts: all-packages build
	tests/manual/on-hosts $(OR_SKIP)

# Needs Chromium and chromedriver.
.PHONY: test-console
test-console: build
	tests/console/run

# Needs root and micromamba. Installs Docker and Kubernetes into the user's cache, once. SCENARIOS=compose runs only those.
.PHONY: test-containers
test-containers: test-packages build
	tests/containers/run $(SCENARIOS) $(OR_SKIP)

test-alerts:
	tests/releases/alerts $(OR_SKIP)

# One build serves sim, mutants and count. A mutant is off unless the simulator turns it on.
.PHONY: sim-build sim-short mutants
sim-build: packages
	cargo build --profile sim -p thalweg-sim -p thalweg-benches --features thalweg-sim/mutants --bin thalweg-sim --bin thalweg-hot

sim: sim-build
	$(TARGET)/sim/thalweg-sim --seeds $(SIM_SEEDS)

# For this many seeds, the optimized build takes longer to compile than it saves.
sim-short: test-programs
	$(TARGET)/debug/thalweg-sim --seeds 1000

mutants: sim-build
	$(TARGET)/sim/thalweg-sim --mutants

fuzz:
	fuzz/run $(FUZZ_SECONDS) $(OR_SKIP)

# Peers that cannot be had (no JDK, no Debian) are reported as not run.
# Naming both packages gives the harness the features of the release build, so that it compiles no dependency again.
bench: release
	cargo build --release $(UNIT_FLAGS) -p thalweg -p thalweg-benches --bin thalweg-bench
	$(TARGET)/release/thalweg-bench --binary $(RELEASE_BIN) --peers benches/peers --write docs/reference/benchmarks.md

# Needs Rust 1.95, a JDK and Maven.
.PHONY: bench-client
bench-client: test-packages
	tests/clients/bench

count: all-packages sim-build
	cargo build --profile count -p thalweg
	benches/instructions
