# Everything a developer or CI does. `make` alone lists it; `check` never writes, `fix` does.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help

# The version in .python-version if it is installed. Links are resolved:
# they may lead through a home folder, which the other accounts of the tests can't enter.
REAL_PATH := -c 'import os, sys; print(os.path.realpath(sys.executable))'
PYTHON ?= $(shell python$$(cat .python-version) $(REAL_PATH) 2>/dev/null || python3 $(REAL_PATH))
VENV ?= .venv
BIN := $(VENV)/bin
CARGO ?= cargo
DEV_SECONDS ?=
# Processes for the Python tests, and threads for the Rust tests: most tests wait more than they compute.
TEST_PROCESSES ?= 3
CLUSTER_TEST_PROCESSES ?= 4
TEST_THREADS ?= 4
PIP_INSTALL := $(BIN)/python -m pip install --quiet --disable-pip-version-check
# Runs all of its arguments as commands, also after one has failed.
EACH := tools/each.sh
# tools/stages.py sets TEST_REPORTS, and reads the durations of the tests there.
PYTEST = $(BIN)/pytest -q --benchmark-disable --failures-at-once $(if $(TEST_REPORTS),--junitxml "$(TEST_REPORTS)/$@.xml" --costs="$(TEST_REPORTS)")
# A file's tests stay in one process, so that what they share is set up once. tests/tiers.py puts costly files first.
BY_FILE := --dist loadfile --no-loadscope-reorder
CARGO_TEST := RUST_TEST_THREADS=$(TEST_THREADS) $(CARGO) test --quiet --locked --no-fail-fast
# The tiers of the Rust tests; tests/tiers.txt has Python's. These unit tests run in the gate, but not in `make test`.
RUST_LONG_TESTS := replicated::tests:: state::tests::limits:: histories:: any_history generations_start_over single_tasks::
# The programs in the crates' tests/ folders.
RUST_GATE_PROGRAMS := durability guard server session
RUST_MORE_PROGRAMS := descriptors load memory models peer_load servers
PROTOS_BASELINE := proto/baseline.binpb
unexport PYTHONDONTWRITEBYTECODE # Set in many images; each process of a test would compile its modules again.
RUST_SOURCES := Cargo.toml Cargo.lock $(shell find rust -name tests -prune -o \( -name '*.rs' -o -name Cargo.toml \) -print)

.PHONY: help
help: ## List the targets
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/:.*## /\t/' | expand -t 24

# --- Set-up -------------------------------------------------------------------------------------

.PHONY: system-packages
system-packages: ## Install the Debian packages that tests need, as root; otherwise list them
	@tools/system_packages.sh tests
	@tools/unpack_program.sh promtool promtool prometheus

.PHONY: test-programs-setup
test-programs-setup: ## Get the third-party programs of the tests; servers are only unpacked
	@tools/system_packages.sh programs
	@tools/unpack_program.sh busybox busybox-static
	@tools/unpack_program.sh docker-registry docker-registry
	@tools/unpack_program.sh dnsmasq dnsmasq-base
	@tools/unpack_program.sh haproxy haproxy
	@tools/unpack_program.sh nginx nginx
	@tools/unpack_program.sh redis-server redis-server
	@tools/unpack_program.sh postgres postgresql
	@tools/conda_program.sh docker-compose docker-compose

# Only slow tests need these. Their workers can't reach an index.
.PHONY: test-application-setup
test-application-setup: test-programs-setup $(VENV)/.run-installed ## Also get Prometheus, Traefik, and the packages of the example applications
	@tools/unpack_program.sh prometheus prometheus
	@tools/conda_program.sh traefik 'traefik>=3,<4'
	$(BIN)/python -m pip download --quiet --disable-pip-version-check --only-binary :all: \
	  --dest target/programs/wheels -r examples/own-proxy/app/requirements.txt -r examples/application/shop/requirements.txt
	@tools/system_packages.sh application

# Only tests/programs/test_windows.py needs these. Dask needs the same minor version of Python at both ends.
.PHONY: test-windows-setup
test-windows-setup: $(VENV)/.run-installed ## Get Wine and Python for Windows, and install the wheel for Windows there
	@tools/system_packages.sh wine
	@tools/wine_python.sh $$($(BIN)/python -c 'import sysconfig; print(sysconfig.get_python_version())')
	rm -rf target/wine/wheel target/wine/packages
	$(BIN)/python tools/client_wheel.py windows-amd64 target/wine/wheel
	$(BIN)/uv pip install --quiet --python $(BIN)/python --python-platform windows --only-binary :all: \
	  --constraint requirements/dev.lock --target target/wine/packages pytest "$$(echo target/wine/wheel/*.whl)[dask]"

# Only tests/programs/test_conda.py needs this.
.PHONY: test-conda-setup
test-conda-setup: $(VENV)/.run-installed ## Put conda-forge's newest Python into target/conda, with the package's dependencies
	rm -rf target/conda
	$$(command -v micromamba || echo conda) create --quiet --yes --prefix "$(CURDIR)/target/conda" --override-channels --channel conda-forge python
	$(BIN)/uv pip install --quiet --python target/conda/bin/python --only-binary :all: -r pyproject.toml
	echo "$(CURDIR)/python" > "$$(target/conda/bin/python -c 'import site; print(site.getsitepackages()[0])')/zlayer_native.pth"

# Only the slow tests of docs/guides/engines.md and docs/guides/slurm.md need these.
.PHONY: test-engines-setup
test-engines-setup: target/engines/.installed ## Put PyTorch, Lightning, Dask, Ray and two MPIs into environments of their own; it takes 5 GiB
	@tools/conda_program.sh mpichversion mpich
	@tools/conda_program.sh ompi_info openmpi

# Only the slow tests of docs/guides/slurm.md need these.
.PHONY: test-slurm-setup
test-slurm-setup: target/recipes/.installed target/nextflow/.installed ## Unpack Debian's Slurm, and put JupyterLab and the tools that call Slurm into an environment of their own
	@tools/unpack_slurm.sh

target/nextflow/.installed: requirements/nextflow.xml
	@tools/system_packages.sh java
	rm -rf $(@D)
	mvn --batch-mode --quiet --file $< dependency:copy-dependencies -DoutputDirectory="$(abspath $(@D))"
	touch $@

# Ray and etcd-client-py have no wheels for the version in .python-version.
OLDER_PYTHON := 3.14
OWN_ENVIRONMENTS := $(patsubst %,target/%/.installed,engines etcd-client recipes)
target/recipes/.installed: INTERPRETER = $(BIN)/python
target/engines/.installed target/etcd-client/.installed: INTERPRETER = $(OLDER_PYTHON)

$(OWN_ENVIRONMENTS): target/%/.installed: requirements/%.lock | $(VENV)/.run-installed
	$(BIN)/uv venv --quiet --clear --python $(INTERPRETER) $(@D)
	$(BIN)/uv pip install --quiet --python $(@D)/bin/python --no-deps --require-hashes -r $<
	touch $@

# Only tests/machines needs these.
.PHONY: test-machines-setup
test-machines-setup: test-programs-setup $(VENV)/.run-installed ## Get systemd-nspawn, and build Debian 12 and 13 into target/machines; needs root and 5 GiB
	@tools/system_packages.sh machines
	tools/guest_tree.sh bookworm
	tools/guest_tree.sh trixie

.PHONY: test-kernel-setup
test-kernel-setup: test-machines-setup ## Also get QEMU
	@tools/system_packages.sh kernel

# The virtual environment, with what building and running the package needs.
$(VENV)/.run-installed: requirements/run.lock
	@tools/system_packages.sh build $(PYTHON)
	test -x $(BIN)/python || $(PYTHON) -m venv $(VENV)
	$(PIP_INSTALL) --no-deps --require-hashes -r $<
	touch $@

# More in it: `dev` has the tools of tests and checks; `docs`, `bench` and `wheels` have those of their targets.
$(VENV)/.%-installed: requirements/%.lock | $(VENV)/.run-installed
	$(PIP_INSTALL) --no-deps --require-hashes -r $<
	touch $@

# The package, editable, with the core built in the cargo profile that the file's name ends with.
$(VENV)/.built-dev: MATURIN_FEATURES := --features as-in-tests
$(VENV)/.built-dev $(VENV)/.built-release: $(VENV)/.built-%: $(VENV)/.run-installed pyproject.toml $(RUST_SOURCES)
	rm -f $(VENV)/.built-*
	PATH="$(abspath $(BIN)):$$PATH" MATURIN_PEP517_ARGS="--profile $* $(MATURIN_FEATURES)" \
	  $(PIP_INSTALL) --no-deps --no-build-isolation --editable .
	touch $@

# With bytecode, as a wheel is installed.
.PHONY: build
build: $(VENV)/.built-dev ## Set up the virtual environment and build the core into it, quickly
	@$(BIN)/python tools/source_commit.py
	@$(BIN)/python -m compileall -q python

.PHONY: build-release
build-release: $(VENV)/.built-release $(VENV)/.dev-installed ## The same with an optimised core, as benchmarks and long runs need it
	@$(BIN)/python tools/source_commit.py
	@$(BIN)/python -m compileall -q python

# --- The two README commands --------------------------------------------------------------------

.PHONY: dev
dev: build ## Set all up and run the main job: a server, three workers, a live table (DEV_SECONDS=N stops by itself)
	$(BIN)/zlayerd dev $(if $(DEV_SECONDS),--seconds $(DEV_SECONDS))

.PHONY: test
test: test-setup ## Set all up and run the unit, contract and boundary tests, and a real cluster with a service and a job
	@$(EACH) \
	  '$(CARGO_TEST) --lib --bins -- $(RUST_LONG_TESTS:%=--skip %)' \
	  '$(PYTEST) -n $(TEST_PROCESSES) --dist worksteal --tier quick -m "not timing and not slow"'

# --- Gates --------------------------------------------------------------------------------------

.PHONY: test-setup
test-setup: system-packages build $(VENV)/.dev-installed

# Two parts of the set-up, which are stages of .ci/run.
.PHONY: test-tools test-binaries
test-tools: system-packages test-programs-setup $(VENV)/.dev-installed
test-binaries:
	$(CARGO_TEST) --no-run --lib --bins $(RUST_GATE_PROGRAMS:%=--test %)

.PHONY: check
check: ## The gate: format, lint, types, architecture and the first tier of tests, or only STAGES; changes no source
	@set -f; .ci/run $(STAGES)

.PHONY: test-more
# As .ci/run decides it: with another setting, cargo would compile our crates again.
ifeq ($(wildcard target/debug/incremental/*),)
test-more: export CARGO_INCREMENTAL := 0
endif
test-more: ## The second tier of tests, or only STAGES; run it before you finish a feature
	@set -f; $(PYTHON) tools/stages.py $(STAGES) < tools/test_more.plan

.PHONY: tiers
tiers: ## Write the processor times of the last `check` and `test-more` into tests/tiers.txt
	$(BIN)/python -m tests.tiers

# The stages of the two tiers.
.PHONY: test-sim test-clusters more-clusters test-timing more-timing test-rust-system more-rust-system more-binaries
# It also compiles the simulator without its planted bugs; `make build` does so for the other crates.
test-sim: ## The simulations, which are part of test-more; none depends on the machine's speed
	@$(EACH) \
	  '$(CARGO) test --quiet --locked --no-fail-fast -p zlayer-sim --profile sim --tests' \
	  '$(CARGO) check --quiet --locked -p zlayer-sim --profile sim'

test-clusters: test-setup test-programs-setup
	$(PYTEST) -n $(CLUSTER_TEST_PROCESSES) $(BY_FILE) --tier gate -m "not timing and not slow"
more-clusters: test-setup test-programs-setup
	$(PYTEST) -n $(CLUSTER_TEST_PROCESSES) $(BY_FILE) --tier more -m "not timing and not slow"

# One process each: these tests have the product's own timeouts, and must not starve each other.
test-timing: test-setup test-programs-setup
	$(PYTEST) --tier quick --tier gate -m "timing and not slow"
more-timing: test-setup test-programs-setup
	$(PYTEST) --tier more -m "timing and not slow"

test-rust-system:
	@$(EACH) '$(CARGO_TEST) --lib -- $(RUST_LONG_TESTS)' '$(CARGO_TEST) $(RUST_GATE_PROGRAMS:%=--test %)'
more-binaries:
	$(CARGO_TEST) --no-run $(RUST_MORE_PROGRAMS:%=--test %)
more-rust-system:
	@$(EACH) '$(CARGO_TEST) $(RUST_MORE_PROGRAMS:%=--test %)' '$(CARGO_TEST) --doc'

STRESS_OPTIONS = $(if $(ROUNDS),--rounds $(ROUNDS)) $(if $(SEED),--seed $(SEED)) $(if $(STALL),--stall $(STALL)) \
  $(if $(LOAD),--load $(LOAD)) $(if $(MINUTES),--minutes $(MINUTES))

.PHONY: stress
stress: test-setup ## Repeat TEST (arguments of pytest or cargo test) under load and stalls; also ROUNDS, SEED, STALL, LOAD, MINUTES
	$(if $(TEST),,$(error name a test, as in TEST=tests/cluster/jobs/test_jobs.py or TEST='--test servers forwarding::'))
	$(BIN)/python tools/stress.py $(strip $(STRESS_OPTIONS)) -- $(TEST)

.PHONY: lint lint-rust lint-sources lint-built
lint: ## The part of check that runs no tests
	@$(EACH) '$(MAKE) lint-sources' '$(MAKE) lint-built' '$(MAKE) lint-rust'

lint-rust:
	@$(EACH) \
	  '$(CARGO) fmt --all --check' \
	  '$(CARGO) clippy --quiet --locked --keep-going --workspace --all-targets -- -D warnings'

MYPY_CLIENT := $(BIN)/mypy --config-file tools/mypy_client.ini

# These need nothing compiled.
lint-sources: $(VENV)/.dev-installed
	@$(EACH) \
	  '$(BIN)/typos' \
	  '$(BIN)/ruff format --check .' \
	  '$(BIN)/ruff check .' \
	  'PYTHONPATH=python $(BIN)/lint-imports --no-cache' \
	  '$(BIN)/python tools/layers.py' \
	  '$(BIN)/python tools/circles.py' \
	  '$(BIN)/buf lint' \
	  '$(BIN)/buf format --diff --exit-code' \
	  '$(BIN)/buf breaking --against $(PROTOS_BASELINE)' \
	  '$(BIN)/mypy' \
	  '$(MYPY_CLIENT) --platform win32 --cache-dir .mypy_cache/win32' \
	  '$(MYPY_CLIENT) --platform darwin --cache-dir .mypy_cache/darwin'

lint-built: build $(VENV)/.dev-installed
	@$(EACH) \
	  '$(BIN)/python tools/gen_blocking.py --check' \
	  '$(BIN)/python tools/gen_keys.py --check' \
	  '$(BIN)/python tools/gen_stub.py --check' \
	  '$(BIN)/python tools/gen_protos.py --check' \
	  '$(BIN)/python tools/gen_bridge.py --check' \
	  '$(BIN)/python tools/gen_openapi.py --check' \
	  '$(BIN)/python tools/gen_client.py --check' \
	  '$(BIN)/python tools/gen_tables.py --check' \
	  '$(BIN)/python -m mypy.stubtest zlayer_native._native'

.PHONY: fix
fix: $(VENV)/.dev-installed ## Format and apply the safe fixes
	$(CARGO) fmt --all
	$(BIN)/ruff check --fix-only --quiet .
	$(BIN)/ruff format --quiet .
	$(BIN)/typos --write-changes
	$(BIN)/buf format --write

.PHONY: protos
protos: $(VENV)/.dev-installed ## Regenerate the protobuf code of both languages
	$(BIN)/python tools/gen_protos.py

.PHONY: bridge
bridge: build $(VENV)/.dev-installed ## Regenerate Python's types and constants from the Rust types, the blocking classes, the models' keywords and the stub's docstrings
	$(BIN)/python tools/gen_bridge.py
	$(BIN)/python tools/gen_blocking.py
	$(BIN)/python tools/gen_keys.py
	$(BIN)/python tools/gen_stub.py

.PHONY: openapi
openapi: build $(VENV)/.dev-installed ## Regenerate the OpenAPI document of the HTTP API, its typed client, and the manual's tables of keys and limits
	$(BIN)/python tools/gen_openapi.py
	$(BIN)/python tools/gen_client.py
	$(BIN)/python tools/gen_tables.py

.PHONY: guides
guides: test-setup ## Run the commands of the tutorial again, and write down what they print
	$(BIN)/python -m tests.examples.record docs/tutorials/failures.md

.PHONY: ui-picture
ui-picture: test-setup ## Take the README's screenshot of the dashboard again
	$(BIN)/python -m tests.ui.picture docs/dashboard.png

.PHONY: ui-vendor
ui-vendor: ## Copy the dashboard's libraries from npm again, as tools/vendor_ui.py pins them (needs npm)
	$(PYTHON) tools/vendor_ui.py

.PHONY: docs
docs: build $(VENV)/.dev-installed $(VENV)/.docs-installed ## Build the documentation's site into target/site/html; a broken link fails
	$(BIN)/python tools/gen_docs.py

# The state that `buf breaking` compares with: a buf image without comments. Renewed at a release, never to silence a
# finding; before the first release, whenever a change is wanted.
.PHONY: protos-baseline
protos-baseline: $(VENV)/.dev-installed ## Take proto/ as the released state of the wire contract
	$(BIN)/buf build --exclude-source-info --output $(PROTOS_BASELINE)

UV_COMPILE := uv pip compile --quiet --upgrade --generate-hashes --no-header --no-annotate --no-emit-index-url --no-emit-find-links
UV_LOCK = $(UV_COMPILE) --python-version $(shell cat .python-version)
# For every system that the package supports.
UV_LOCK_ALL = $(UV_LOCK) --universal
UV_LOCK_OLDER := $(UV_COMPILE) --python-version $(OLDER_PYTHON)
# What torch runs without on a CPU. It is linked against the other CUDA libraries, and can't be imported without them.
GPU_ONLY := cuda-bindings cuda-pathfinder nvidia-cuda-cccl nvidia-cusolver nvidia-nvtx triton

.PHONY: lock
lock: ## Lock the newest releases of the Python dependencies (needs uv)
	$(UV_LOCK_ALL) pyproject.toml --group dev -o requirements/dev.lock
	$(UV_LOCK_ALL) pyproject.toml --group build --constraint requirements/dev.lock -o requirements/run.lock
	$(UV_LOCK) --group bench --constraint requirements/dev.lock -o requirements/bench.lock
	$(UV_LOCK_OLDER) --group etcd-client -o requirements/etcd-client.lock
	$(UV_LOCK_OLDER) --group engines $(GPU_ONLY:%=--no-emit-package %) -o requirements/engines.lock
	$(UV_LOCK) --group recipes -o requirements/recipes.lock
	$(UV_LOCK) --group wheels --constraint requirements/dev.lock -o requirements/wheels.lock
	$(UV_LOCK) --group docs --constraint requirements/dev.lock -o requirements/docs.lock

# --- Long runs and benchmarks -------------------------------------------------------------------

RELEASE_CHECK = $(PYTHON) tools/release_check.py $(if $(PROFILE),--profile $(PROFILE)) $(if $(PASSES),--passes "$(PASSES)")

.PHONY: release-check
release-check: ## The stale parts of what `check` and `test-more` leave out, or of PARTS; PARTS=--list names them, and PROFILE=dev saves the optimised build
	@set -f; $(RELEASE_CHECK) $(PARTS)

.PHONY: test-slow
test-slow: ## The parts of release-check that are slow tests and long simulations
	@$(RELEASE_CHECK) 'slow-*' 'sim-*'

.PHONY: test-machines
test-machines: test-machines-setup $(if $(WHEEL)$(filter dev,$(PROFILE)),test-setup,build-release) ## Boot Debian 12 and 13 with this build, or with WHEEL; TEST selects by name
	MACHINES_WHEEL="$(WHEEL)" $(PYTEST) -m slow tests/machines --ignore tests/machines/test_kernel.py $(if $(TEST),-k "$(TEST)")

.PHONY: test-kernel
test-kernel: test-kernel-setup $(if $(WHEEL)$(filter dev,$(PROFILE)),test-setup,build-release) ## The same for hard limits and power cuts, in QEMU
	MACHINES_WHEEL="$(WHEEL)" $(PYTEST) -m slow tests/machines/test_kernel.py $(if $(TEST),-k "$(TEST)")

.PHONY: bench
bench: build-release ## pytest-benchmark and criterion suites
	$(BIN)/pytest -q --pyargs zlayer_native.bench --benchmark-only
	$(CARGO) bench --locked -p zlayer-lease-bench

.PHONY: bench-instructions
bench-instructions: build-release ## Instructions per operation, against the last release; fails on a regression (needs valgrind)
	$(BIN)/python benches/instructions.py

.PHONY: bench-snapshot
bench-snapshot: build-release ## Commits while snapshots of 512 MiB are saved, sent and installed; takes 15 minutes and 8 GiB
	$(BIN)/python benches/repeated.py --only snapshot

# Those that can't be had are left out, and named: the newest needs Go, Debian's apt-get.
.PHONY: etcd
etcd: ## Put the newest etcd and Debian's into target/etcd, for the comparisons (needs Go and apt-get)
	benches/peers/etcd/get.sh target/etcd

.PHONY: bench-compare
bench-compare: build-release etcd ## The same heartbeats against etcd and a plain grpcio server, in turns
	$(BIN)/python benches/peers/compare.py

.PHONY: bench-idle
bench-idle: build-release ## Memory, processor time and threads of servers and a worker that do nothing; needs root
	$(BIN)/python benches/repeated.py --only idle

.PHONY: bench-raft-compare
bench-raft-compare: build-release etcd $(VENV)/.bench-installed ## The same commits and leader kills on etcd and PySyncObj, in turns
	$(BIN)/python benches/peers/raft.py

.PHONY: bench-python
bench-python: build-release etcd $(VENV)/.bench-installed target/etcd-client/.installed ## A Python program's calls, beside etcd's clients, SQLite and PySyncObj, in turns
	$(BIN)/python benches/peers/python_clients.py
	$(BIN)/python benches/python_calls.py
	$(BIN)/python benches/peers/replicated.py

# Debian's Redis, which the tests use, is several releases behind.
target/redis/bin/redis-server:
	$$(command -v micromamba || echo conda) create --quiet --yes --prefix "$(CURDIR)/target/redis" --override-channels --channel conda-forge redis-server

.PHONY: bench-redis
bench-redis: build-release target/redis/bin/redis-server $(VENV)/.bench-installed ## Guests, clients and a FastAPI application beside the newest Redis, in turns; takes 11 minutes, or 2 with ARGS=--quick
	$(BIN)/python benches/peers/beside_redis.py $(ARGS)

.PHONY: bench-clients-compare
bench-clients-compare: build-release etcd ## Durable puts and one lock by clients in other processes, ours and etcd's, in turns
	$(BIN)/python benches/peers/clients.py
	$(BIN)/python benches/peers/clients.py --at follower --waiters

.PHONY: bench-watches-compare
bench-watches-compare: build-release etcd ## 10,000 connections that watch changes, ours and etcd's, in one run
	$(BIN)/python benches/peers/watches.py --rounds 1

.PHONY: bench-lock-storm
bench-lock-storm: build-release etcd ## 1,000 clients on one lock while holders and leaders die, ours and etcd's; takes 20 minutes
	$(BIN)/python benches/peers/lock_storm.py

.PHONY: bench-bars
bench-bars: build-release ## What needs no other store, five times each; takes two and a half hours, and needs root, strace and liburing-dev
	$(BIN)/python benches/repeated.py
	BENCH_RESULTS=benches/results $(BIN)/pytest -q -m slow -k 'whole and not busy' tests/cluster/faults/test_failover.py tests/cluster/faults/test_swarm_failover.py

.PHONY: bench-growth
bench-growth: build-release ## Commits, beats, memory, failover and snapshots by workers, values and servers; takes 15 minutes
	$(BIN)/python benches/growth.py

.PHONY: bench-fleet
bench-fleet: build-release ## 100,000 mTLS workers (or WORKERS) on seven servers, through the death of the leader and of a follower; needs root
	$(BIN)/python -m tests.cluster.long_runs.fleet $(if $(WORKERS),--workers $(WORKERS))

.PHONY: bench-scale
bench-scale: build-release ## Two million reported replicas on 6,100 mTLS workers: declared, updated, and through failures; options in ARGS
	$(BIN)/python -m benches.scale.run $(ARGS)

.PHONY: bench-processes-compare
bench-processes-compare: build-release $(VENV)/.bench-installed ## Many small processes under the guard and under supervisord, in one run
	$(BIN)/python benches/peers/processes.py

.PHONY: bench-jobs-compare
bench-jobs-compare: build-release $(VENV)/.bench-installed ## Many short tasks here, in HyperQueue and in xargs, in one run; takes 6 minutes
	$(BIN)/python benches/peers/jobs.py

.PHONY: bench-runs-compare
bench-runs-compare: build-release ## Separate runs here, in Nomad and in Slurm, in turns; needs root and slurm-wlm
	@tools/conda_program.sh nomad nomad
	PATH="$(abspath target/programs/bin):$$PATH" $(BIN)/python benches/peers/runs.py

.PHONY: bench-containers
bench-containers: build-release test-programs-setup ## Starts, arrays and idle memory of containers beside `podman run`, in turns; needs root
	$(BIN)/python benches/containers.py

.PHONY: bench-network
bench-network: build-release system-packages test-programs-setup ## Rates, starts and memory in a private network, beside the host's and `podman run`, in turns; needs root
	$(BIN)/python benches/network.py

.PHONY: bench-streams
bench-streams: build-release ## logs -f, exec, cp and run beside polling and OpenSSH, in turns; needs openssh-server
	$(BIN)/python benches/streams.py

.PHONY: bench-many-runs
bench-many-runs: build-release ## The cost of the last of 20,000 runs (or RUNS) over the first, and what stays of them; with KEEP, only so many stay listed
	$(BIN)/python benches/many_runs.py $(if $(RUNS),--runs $(RUNS)) $(if $(KEEP),--keep $(KEEP))

.PHONY: performance
performance: build ## Write the figures and charts of docs/performance.md from the newest result files
	$(BIN)/python benches/performance.py

# --- Releases -----------------------------------------------------------------------------------

.PHONY: wheels
wheels: $(VENV)/.dev-installed $(VENV)/.wheels-installed ## Build the sdist and the wheels of all platforms into dist/, or of PLATFORMS (needs rustup)
	PATH="$(abspath $(BIN)):$$PATH" $(BIN)/python tools/wheels.py $(PLATFORMS)

.PHONY: test-bounds
test-bounds: system-packages build ## The Python tests with the oldest, then the newest dependencies that pyproject.toml allows (needs uv)
	@$(EACH) '$(BIN)/python tools/bounds.py lowest-direct' '$(BIN)/python tools/bounds.py highest'
