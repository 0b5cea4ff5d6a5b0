# Everything a newcomer needs, from a clean clone. `make help` lists the goals.

SECONDS_EACH ?= 10
BASE ?= HEAD
PAIRS ?= 10
MINUTES ?= 10
LAYOUT ?= three
BACKUPS ?= backups
LAST_RELEASE ?= 36ae3b2
PUBLIC_MODULES = Apus ApusNode ApusClient ApusHTTP ApusTesting
# These modules are newer than LAST_RELEASE, so `api-check` has no baseline for them.
NEW_MODULES = ApusAgents ApusModels ApusProviders
# Test targets that need no sockets, child processes or long simulations.
FAST_TESTS = ^(\w+Core|ByteCoding|ClientProtocol|ClientRouting|DeclaredTypes|Identifiers|Linearizability|MeshProtocol|ReplicationRounds|Tidy|TimeAndChance)Tests\.
# Debug information makes the demo and the tests build much more slowly. A separate folder keeps the flags
# from invalidating the output of `swift build`.
TEST_FOLDER ?= .build-test
TEST_BUILD = --scratch-path $(TEST_FOLDER) -debug-info-format none \
	$(if $(and $(filter Linux,$(shell uname)),$(shell command -v ld.lld)),-Xswiftc -use-ld=lld)
DEBIAN_PACKAGES = libsqlite3-dev libuv1-dev libssl-dev tzdata zlib1g-dev

# The second one is what Debian calls it.
COMPOSE = $(shell docker compose version > /dev/null 2>&1 && echo docker compose || echo docker-compose)
COMPOSE_FILE = deploy/docker-compose$(if $(filter zones,$(LAYOUT)),.zones).yml
CHAOS_PROGRAMS = announced outside-world apus apus-load apus-probe
chaos = export CHAOS_IN=$(1) CHAOS_DIR=$${CHAOS_DIR:-/tmp/apus-chaos-$(1)}; \
	deploy/chaos/cluster up || exit 1; status=0; \
	deploy/chaos/mix --seconds $$(( $(MINUTES) * 60 )) $(if $(SEED),--seed $(SEED)) \
		$(if $(FAULTS),--faults "$(FAULTS)") $(if $(REPORT),--report $(REPORT)) || status=$$?; \
	if [ $$status = 0 ]; then deploy/chaos/cluster down; \
	else echo "the logs are in $$CHAOS_DIR; to stop the cluster, run:"; \
		echo "CHAOS_IN=$(1) CHAOS_DIR=$$CHAOS_DIR deploy/chaos/cluster down"; fi; \
	exit $$status

.DEFAULT_GOAL := help
.PHONY: help deps run test lint bench bench-compare bench-peers fuzz guide dist reference format clean
.PHONY: test-inspector test-fast test-model test-upgrade test-product soak api-check docs
.PHONY: image image-chaos cluster-up cluster-backup cluster-down chaos chaos-local deploy-check check-apple

help: ## List the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-14s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

deps: ## Install missing C libraries
	@command -v swift > /dev/null || { echo "Swift 6.2 or newer is required: https://swift.org/install" >&2; exit 1; }
	@./Scripts/install-missing $(DEBIAN_PACKAGES)

run: deps ## Run the demo: kill a busy node and verify that no data is lost
	@for product in announced outside-world apus demo; do \
		swift build --product $$product $(TEST_BUILD) || exit 1; \
	done
	@$(TEST_FOLDER)/debug/demo

test: deps lint ## Check the style, build, and run all tests
	@./Scripts/install-missing binutils curl python3 python3-venv
	./Scripts/python-env --check
	python3 -B -m doctest Benchmarks/compare.py
	swift build --build-tests $(TEST_BUILD)
	./Scripts/count-instructions $(TEST_FOLDER)/debug
	./Scripts/run-tests $(TEST_FOLDER)/debug

test-fast: deps ## Run only the pure test suites, in parallel
	swift test --disable-xctest --parallel --filter '$(FAST_TESTS)' --skip '^ConsensusCoreTests\.SimulationTests'

test-product: deps ## Test random combinations of all features for MINUTES=10, or one SEED (NODES, FEATURES)
	$(if $(SEED),APUS_PRODUCT_SEED=$(SEED),APUS_PRODUCT_MINUTES=$(MINUTES)) APUS_PRODUCT_NODES=$(NODES) \
		APUS_PRODUCT_FEATURES=$(FEATURES) swift test --disable-xctest --no-parallel --filter '^ProductTests\.'

soak: ## Check that disk and memory level off on three nodes with kills (MINUTES=10, RATE, PROGRAMS)
	@./Scripts/install-missing procps python3 $(if $(PROGRAMS),,$(DEBIAN_PACKAGES))
	$(if $(PROGRAMS),,for product in announced apus; do swift build -c release --product $$product || exit 1; done)
	Tests/Soak/soak.py $(or $(PROGRAMS),.build/release) --minutes $(MINUTES) $(if $(RATE),--rate $(RATE))

test-inspector: deps ## Perform an operator's tasks in the inspector, in Chromium
	@for product in announced chat-node outside-world steered-shop; do \
		swift build --product $$product || exit 1; done
	clients/javascript/run-tests .build/debug test/inspector/operator.browser.js

test-model: deps ## Run a tool loop against a small real model in llama.cpp (downloads about 500 MB)
	@./Scripts/install-missing curl python3-venv
	./Scripts/test-model

test-upgrade: deps ## Upgrade a cluster from each release under load (APUS_RELEASES: prebuilt programs)
	@./Scripts/install-missing git python3
	@for product in announced outside-world apus; do swift build --product $$product || exit 1; done
	./Scripts/test-upgrade .build/debug

api-check: deps ## Fail if the public API breaks programs written for LAST_RELEASE
	@./Scripts/install-missing python3
	./Scripts/check-api $(LAST_RELEASE) $(PUBLIC_MODULES)

docs: deps ## Build the API reference in .build/docs
	APUS_DOCS=1 swift package --allow-writing-to-directory .build/docs generate-documentation \
		$(addprefix --target ,$(PUBLIC_MODULES) $(NEW_MODULES)) --enable-experimental-combined-documentation \
		--warnings-as-errors --output-path .build/docs

lint: ## Report style violations without changing files
	swift format lint --strict --parallel --recursive Package.swift Sources Tests Examples \
		Benchmarks/Package.swift Benchmarks/Sources

bench: deps ## Run the speed and memory benchmarks
	@./Scripts/install-missing wrk nginx-light
	cd Benchmarks && swift run -c release bench

bench-compare: deps ## Compare benchmarks with the commit BASE (options: PAIRS=10, SECTIONS)
	@./Scripts/install-missing python3 wrk nginx-light
	Benchmarks/compare.py --pairs $(PAIRS) $(BASE) $(SECTIONS)

bench-peers: deps ## Compare durable steps with DBOS on SQLite and on PostgreSQL
	@./Scripts/install-missing python3-venv postgresql strace
	cd Benchmarks && swift build -c release && peers/compare

fuzz: deps ## Fuzz every decoder for SECONDS_EACH=10 seconds
	./Scripts/fuzz $(SECONDS_EACH)

guide: deps ## Build, test and run the tutorial's package outside this repository
	@./Scripts/install-missing curl
	@./Scripts/try-guide

dist: deps ## Build the release artifacts in dist/ and test them in a clean Debian (needs root)
	@./Scripts/dist

image: ## Build the container image apus:local (without a registry, run deploy/base-images first)
	docker build -f deploy/Dockerfile -t apus:local .

cluster-up: image ## Start a cluster in containers: three nodes, or LAYOUT=zones with five in three zones
	@deploy/operator-token .cluster
	$(COMPOSE) -p apus -f $(COMPOSE_FILE) up -d
	@deploy/wait-for-cluster $(COMPOSE_FILE)

cluster-backup: ## Back up the cluster now and every hour to the folder BACKUPS=backups
	@mkdir -p "$(BACKUPS)"
	APUS_BACKUPS="$$(cd "$(BACKUPS)" && pwd)" APUS_BACKUP_USER=$$(id -u):$$(id -g) \
		$(COMPOSE) -p apus -f $(COMPOSE_FILE) -f deploy/docker-compose.backup.yml up -d backup

cluster-down: ## Stop the cluster and its backups (VOLUMES=delete also deletes the data)
	$(COMPOSE) -p apus -f $(COMPOSE_FILE) down --remove-orphans $(if $(filter delete,$(VOLUMES)),-v)

image-chaos: image
	docker build -f deploy/Dockerfile --target chaos -t apus:chaos .

chaos: image-chaos ## Inject random faults into containers under load for MINUTES=10 (needs root; SEED, REPORT)
	@$(call chaos,containers)

chaos-local: deps ## Run the chaos test in network namespaces instead of Docker (needs root)
	@./Scripts/install-missing curl openssl iproute2 iptables e2fsprogs gcc libc6-dev
	@for product in $(CHAOS_PROGRAMS); do swift build -c release --product $$product || exit 1; done
	@$(call chaos,processes)

check-apple: ## Cross-compile the C targets for macOS with zig
	@./Scripts/install-missing libsqlite3-dev pkg-config python3-venv
	@./Scripts/check-apple

deploy-check: ## Validate the files in deploy/ with the installed tools
	@deploy/check

reference: deps ## Regenerate the CLI, configuration, limits and metrics pages in docs/reference
	APUS_UPDATE_REFERENCE="$(CURDIR)/docs/reference" swift test --filter ReferenceTests

format: ## Format all Swift sources in place
	swift format format --in-place --parallel --recursive Package.swift Sources Tests Examples \
		$(wildcard Benchmarks)

clean: ## Remove all build output
	rm -rf .build .build-test .build-dist dist Benchmarks/.build Benchmarks/bench-data
