# Every goal works from a clean clone. `make help` lists the goals.

SECONDS_EACH ?= 10
BASE ?= HEAD
PAIRS ?= 10
MINUTES ?= 10
LAYOUT ?= three
BACKUPS ?= backups
# These names are too common to accept from the environment.
FILTER =
MODULE =
OUTPUT =
PRODUCTS = apus apus-load announced outside-world chat-node demo $(if $(wildcard $(BOTH_TIERS)),steered-shop)
NAME =
APUS =
BRANCH =
CONTEXT =
LOAD =
SCENARIO = mix
CONFIGURATION = release
PORT =
PUBLIC_MODULES = Apus ApusNode ApusClient ApusHTTP ApusTesting ApusAgents ApusModels ApusProviders
# The programs in Tests/Released must stay exactly as they were written for their releases.
SWIFT_SOURCES = Package.swift Sources $(filter-out Tests/Released/,$(wildcard Tests/*/)) Examples Benchmarks/Sources Template
# These scripts must also run on macOS, so they use only POSIX sh.
POSIX_SCRIPTS = Scripts/build-quietly Scripts/debug-flags Scripts/install-missing Scripts/new-project \
	Scripts/fetch-promtool \
	Template/project/apus Template/project/dev clients/python/run-tests deploy/build-image deploy/wait-for-cluster
# Test targets that need no sockets, child processes or long simulations.
FAST_TESTS = ^Apus(\w+Core|Base|Protocol|Transport)Tests\.
# All debug goals share one folder and one set of flags, so each module is compiled once. The flags shorten the
# build, and the separate folder keeps them from invalidating the output of a plain `swift build`.
TEST_FOLDER ?= .build-test
DEBUG_FLAGS := $(shell APUS_INCREMENTAL='$(APUS_INCREMENTAL)' APUS_PORTABLE='$(APUS_PORTABLE)' ./Scripts/debug-flags)
# On a toolchain without such flags, these goals use only SwiftPM's documented commands, and its own folder. The
# other goals read the layout of the build folder, so they select the native build system.
IS_PORTABLE =
# make builds a shared prerequisite only once, so the goals of one command must agree on the folder.
ifeq ($(filter build recording test-system,$(MAKECMDGOALS)),)
run run-single run-cluster check test test-fast: IS_PORTABLE = $(if $(DEBUG_FLAGS),,yes)
endif
PORTABLE_BUILD = $(if $(APUS_BUILD_SYSTEM),--build-system $(APUS_BUILD_SYSTEM))
NATIVE_BUILD = --build-system native --scratch-path $(FOLDER) --enable-all-traits $(DEBUG_FLAGS)
FOLDER = $(if $(IS_PORTABLE),.build,$(TEST_FOLDER))
TEST_BUILD = $(if $(IS_PORTABLE),$(PORTABLE_BUILD),$(NATIVE_BUILD))
DEMO = $(if $(IS_PORTABLE),"$$(swift build $(PORTABLE_BUILD) --show-bin-path)",$(FOLDER)/debug)/demo
$(foreach name,APUS_INCREMENTAL APUS_PORTABLE,$(if $(filter-out 0 1,$($(name))),\
	$(warning $(name)=$($(name)) has no effect; set it to 1 or 0)))
$(if $(word 2,$(MODULE)),$(error MODULE must name one module, not "$(MODULE)"))
# MODULE names a module or its test target. A module without tests selects itself, because the manifest declares
# some support modules as test targets.
MODULE_TESTS = $(or $(filter $(MODULE)Tests,$(QUICK_TARGETS) $(SYSTEM_TARGETS)),$(MODULE))
QUICK_TARGETS = $(filter-out $(SYSTEM_TARGETS),$(notdir $(wildcard Tests/*/*Tests))) ExampleTests TemplateTests
GOAL_TARGETS = $(QUICK_TARGETS) $(if $(filter test-system,$(MAKECMDGOALS)),$(SYSTEM_TARGETS))
IS_SYSTEM_MODULE = $(filter $(MODULE_TESTS),$(SYSTEM_TARGETS))
check_module = $(if $(filter $(MODULE_TESTS),$(GOAL_TARGETS)),,$(if $(IS_SYSTEM_MODULE),\
	$(error $(MODULE_TESTS) is in the system tier. Run: make test-system MODULE=$(MODULE)),\
	$(error $(MODULE) has no test target. Set MODULE to one of: $(sort $(GOAL_TARGETS:Tests=)))))
# The programs that all quick tests, or the tests of one target, start.
programs_of_ = example-node
programs_of_SmokeTests = example-node
programs_of_ProcessTests = example-node announced mock-services
# SwiftPM passes the traits to the compiler in hash order, and a different order recompiles every module. Tests
# run in a separate command, so they keep random hashing. SwiftPM also plans the build again whenever its
# environment changes, so it receives none of the variables that differ between invocations of make.
SWIFT = env $(addprefix -u ,MAKEFLAGS MAKELEVEL MAKEOVERRIDES MAKE_TERMERR MAKE_TERMOUT MFLAGS FILTER MODULE PORT PRODUCTS) \
	APUS_TEST_TARGET=$(MODULE_TESTS) SWIFT_DETERMINISTIC_HASHING=1 swift
BUILD = ./Scripts/build-quietly $(FOLDER)/build.log $(SWIFT) build $(TEST_BUILD)
build_products = for product in $(1); do $(BUILD) --product $$product || exit 1; $(SHOW_WARNINGS); done
SWIFT_TEST = env APUS_TEST_TARGET=$(MODULE_TESTS) swift test $(TEST_BUILD) --skip-build --disable-xctest
# `swift test` would plan the build again before it starts this program.
TEST_PROGRAM = "$(abspath $(FOLDER))/debug/apusPackageTests.xctest" --testing-library swift-testing
TEST = $(if $(DEBUG_FLAGS),$(TEST_PROGRAM),$(SWIFT_TEST))
TEST_QUIETLY = ./Scripts/test-quietly $(FOLDER)/test.log $(TEST)
# `make build` creates this file. The quick tier then uses that build instead of compiling its tests again.
BOTH_TIERS = $(FOLDER)/both-tiers
SYSTEM_TARGETS = $(filter-out SmokeTests,$(notdir $(wildcard Tests/System/*Tests)))
TEST_QUICK_TIER = APUS_SYSTEM_TESTS=0 APUS_SILENT_SECONDS_MAX=$${APUS_SILENT_SECONDS_MAX:-300} $(TEST_QUIETLY) \
	$(foreach target,$(SYSTEM_TARGETS),--skip '^$(target)\.')
SHOW_WARNINGS = grep '^[^ ].*warning:' $(FOLDER)/build.log | sort -u
# Prints a command's elapsed time from the manual's table, so that the two always agree.
build_time = awk -F ' *[|] *' '$$2 == "`$(if $(IS_PORTABLE),APUS_PORTABLE=1 )$(1)`" \
	{ print "From a fresh clone, this takes about " $$3 " on two cores." }' docs/start/install.md
filter_option = $(if $(value FILTER),--filter '$(subst ','\'',$(value FILTER))')
# All release goals share another folder and the flags of the shipped programs. PROGRAMS names prebuilt programs.
RELEASE = $(abspath $(or $(PROGRAMS),.build-dist/release))
build_release = $(if $(PROGRAMS),,./Scripts/build-release $(1))
DEBIAN_PACKAGES = libsqlite3-dev libuv1-dev libssl-dev tzdata zlib1g-dev

# Debian installs Compose as docker-compose.
COMPOSE = $(shell docker compose version > /dev/null 2>&1 && echo docker compose || echo docker-compose)
APUS_PROJECT ?= apus
COMPOSE_FILE = deploy/docker-compose$(if $(filter zones,$(LAYOUT)),.zones).yml
ifeq ($(CONFIGURATION),debug)
CLUSTER_IMAGE = image-debug
export APUS_IMAGE ?= apus:debug
export APUS_TOOLS_IMAGE ?= apus:debug
else ifeq ($(CONFIGURATION),release)
CLUSTER_IMAGE = image-tools
else
$(error CONFIGURATION must be debug or release)
endif
CHAOS_PROGRAMS = example-node mock-services apus apus-load apus-probe
chaos_mix = mix --seconds $$(( $(MINUTES) * 60 )) $(if $(FAULTS),--faults "$(FAULTS)")
chaos_scale = scale
chaos = $(if $(chaos_$(SCENARIO)),,$(error SCENARIO must be mix or scale)) \
	export CHAOS_IN=$(1) CHAOS_DIR=$${CHAOS_DIR:-/tmp/apus-chaos-$(1)}; \
	$(if $(filter scale,$(SCENARIO)),export CHAOS_DISK=$${CHAOS_DISK:-none};) \
	deploy/chaos/cluster up || exit 1; status=0; \
	deploy/chaos/$(chaos_$(SCENARIO)) $(if $(SEED),--seed $(SEED)) $(if $(REPORT),--report $(REPORT)) || status=$$?; \
	if [ $$status = 0 ]; then deploy/chaos/cluster down; \
	else echo "the logs are in $$CHAOS_DIR; to stop the cluster, run:"; \
		echo "CHAOS_IN=$(1) CHAOS_DIR=$$CHAOS_DIR deploy/chaos/cluster down"; fi; \
	exit $$status

.DEFAULT_GOAL := help

# Package.swift declares the targets of the system tier only if this variable is 1.
build test-system test-product test-upgrade test-inspector test-model reference pictures: export APUS_SYSTEM_TESTS = 1
build-demo check programs test test-fast: export APUS_SYSTEM_TESTS = \
	$(if $(or $(wildcard $(BOTH_TIERS)),$(IS_SYSTEM_MODULE)),1,0)

##@ Get started
.PHONY: run run-single run-cluster build-demo new deps help

run: build-demo ## Run the demo: kill one of three busy nodes and verify that no data is lost
	@$(DEMO)

run-single: build-demo ## Run the demo with a single node, which restarts after the kill
	@$(DEMO) single

run-cluster: build-demo ## Run three nodes without Docker until Ctrl-C (option: PORT=7421)
	@exec $(DEMO) cluster $(PORT)

build-demo: deps
	@echo "Building the demo."
	@test -e $(DEMO) || $(call build_time,make run)
	@$(BUILD) --product demo

# Unlike Bash, zsh and dash do not expand the tilde in NAME=~/shop.
new: deps ## Create the project NAME=shop beside this clone (options: APUS=URL, BRANCH)
	@case "$$NAME" in \
		"") echo "Name the project, for example: make new NAME=shop" >&2; exit 1 ;; \
		"~" | "~/"*) folder=$$HOME$${NAME#?} ;; \
		*/*) folder=$$NAME ;; \
		*) folder=../$$NAME ;; \
	esac; \
	case "$${APUS%%/*}" in "~") APUS=$$HOME$${APUS#?} ;; *:*) BRANCH=$${BRANCH:-main} ;; esac; \
	./Scripts/new-project "$$folder" "$$APUS" "$$BRANCH"

deps: ## Install missing C libraries
	@command -v swift > /dev/null || { echo "Swift 6.3 or newer is required: https://swift.org/install" >&2; exit 1; }
	@! swift --version 2> /dev/null | grep -E 'Swift version ([1-5]\.|6\.[0-2]([^0-9]|$$))' >&2 || \
		{ echo "Swift 6.3 or newer is required: https://swift.org/install" >&2; exit 1; }
	@./Scripts/install-missing $(DEBIAN_PACKAGES)
	@[ "$$(uname)" != Darwin ] || pkg-config --exists libuv openssl 2> /dev/null || \
		{ echo "C libraries are missing. Run: brew install libuv openssl@3 pkgconf" >&2; exit 1; }

help: ## List the goals
	@awk -F ':.*## ' '/^##@ / { printf "%s%s\n", groups++ ? "\n" : "", substr($$0, 5) } \
		/^[a-z0-9-]+:.*## / { printf "  make %-15s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

##@ Develop
.PHONY: build build-quick check programs test test-system test-fast lint format api-check api-update clean

build: deps ## Build all libraries, programs and tests of both tiers
	@echo "Building all libraries, programs and tests."
	@mkdir -p $(TEST_FOLDER) && touch $(BOTH_TIERS)
	@$(BUILD) --build-tests
	@$(SHOW_WARNINGS)

build-quick: deps
	@$(if $(MODULE),$(check_module))
	@echo "Building the tests."
	@$(if $(MODULE),,test -e $(FOLDER)/test.log -o -e $(BOTH_TIERS) || $(call build_time,make test))
	@$(BUILD) $(if $(IS_PORTABLE),--build-tests,--product apusPackageTests)
	@$(SHOW_WARNINGS)
	@# SwiftPM builds only one of a target's products for the tests that depend on it. --build-tests builds all.
	@$(foreach product,$(if $(IS_PORTABLE),,$(programs_of_$(MODULE_TESTS))),\
		$(BUILD) --product $(product) > /dev/null &&) true

check: deps ## Compile one module or test target, and its dependencies (MODULE=NAME)
	@$(BUILD) --target $(or $(MODULE),$(error Name a module, for example: make check MODULE=ApusStorage))
	@$(SHOW_WARNINGS)

programs: deps ## Build the command-line programs and example nodes without tests (PRODUCTS="apus demo")
	@$(call build_products,$(PRODUCTS))

test: build-quick ## Run the quick tier: all modules, a short simulation and one cluster (MODULE=NAME, FILTER=PATTERN)
	@$(TEST_QUICK_TIER) $(filter_option)

test-system: $(if $(MODULE),build-quick,build) ## Run the system tier: processes, long simulations, clients and the manual (MODULE, FILTER)
	@touch $(BOTH_TIERS)
	@./Scripts/install-missing binutils curl nginx-light python3 python3-venv
ifneq ($(value FILTER)$(MODULE),)
	@$(TEST_QUIETLY) --no-parallel $(filter_option)
else
	./Scripts/run-tests $(TEST_FOLDER)/debug
endif

test-fast: build-quick ## Run only the test suites without I/O
	@$(TEST_QUICK_TIER) --filter '$(FAST_TESTS)'

lint: ## Check the Swift, Python and shell sources without changing files
	@./Scripts/install-missing dash python3 python3-venv shellcheck
	shellcheck --shell sh $(POSIX_SCRIPTS)
	for script in $(POSIX_SCRIPTS); do dash -n $$script || exit 1; done
	shellcheck Scripts/arm64-toolchain Scripts/check-arm64-demo Scripts/test-containers Scripts/test-deploy \
		Scripts/check-arm64 Scripts/simulate Scripts/test-quietly Tests/Deploy/local-cluster
	shellcheck --external-sources Examples/Library/run deploy/chaos/remote-steps deploy/chaos/scale
	swift format lint --strict --parallel --recursive $(SWIFT_SOURCES)
	./Scripts/check-tuples $(SWIFT_SOURCES)
	./Scripts/python-env --check
	python3 -B -m doctest Benchmarks/compare.py

format: ## Format all Swift sources in place
	swift format format --in-place --parallel --recursive $(SWIFT_SOURCES)

api-check: build ## Compare the public API with the list of supported symbols
	@./Scripts/install-missing python3
	./Scripts/check-api $(TEST_FOLDER)/debug

api-update: build ## Add new public symbols to the list of supported symbols
	@./Scripts/install-missing python3
	./Scripts/check-api $(TEST_FOLDER)/debug --update

clean: ## Remove all build output
	rm -rf .build .build-test .build-dist .build-fuzz .build-arm64 .build-sanitized
	rm -rf dist Benchmarks/.build* Benchmarks/bench-data

##@ Longer tests
.PHONY: test-seeds test-product test-upgrade test-sanitized test-containers test-deploy test-inspector test-model soak drills fuzz chaos chaos-local check-apple check-arm64

test-seeds: build ## Run many more simulated clusters, random workflows and failovers than the two tiers do
	APUS_SIMULATION_SEEDS=1000 APUS_SIMULATION_WHOLE=64 APUS_PROGRAMS=10000 APUS_ROUNDS=20 \
		./Scripts/run-tests $(TEST_FOLDER)/debug process simulation random-workflows

test-product: build ## Test random combinations of all features for MINUTES=10, or one SEED (NODES, FEATURES)
	$(if $(SEED),APUS_PRODUCT_SEED=$(SEED),APUS_PRODUCT_MINUTES=$(MINUTES)) APUS_PRODUCT_NODES=$(NODES) \
		APUS_PRODUCT_FEATURES=$(FEATURES) $(TEST) --no-parallel --filter '^ProductTests\.'

test-upgrade: deps ## Upgrade a cluster from each release under load (APUS_RELEASES: prebuilt programs)
	@./Scripts/install-missing git python3
	@$(call build_products,example-node mock-services apus ThirdReleasedProgram FourthReleasedProgram \
		FifthReleasedProgram SixthReleasedProgram SeventhReleasedProgram EighthReleasedProgram)
	./Scripts/test-upgrade $(TEST_FOLDER)/debug

test-sanitized: deps ## Run a node and a cluster under Thread Sanitizer
	@./Scripts/install-missing python3
	@$(call build_products,apus mock-services)
	@# Compiling whole modules without optimization takes the least time.
	@./Scripts/build-quietly .build-sanitized/build.log $(SWIFT) build --scratch-path .build-sanitized \
		--build-system native --sanitize=thread --disable-index-store -Xswiftc -gline-tables-only -Xcc -g0 \
		-c release -Xswiftc -Onone -Xcc -O0 --product example-node
	./Scripts/test-sanitized .build-sanitized/release $(TEST_FOLDER)/debug

test-containers: ## Test the images, the README's cluster and the template with Docker (needs root; PROGRAMS)
	./Scripts/test-containers

test-deploy: ## Operate the Helm chart on Kubernetes under load, and test nginx (PROGRAMS, CONTEXT, LOAD)
	CONTEXT='$(CONTEXT)' LOAD='$(LOAD)' ./Scripts/test-deploy

test-inspector: deps ## Perform an operator's tasks in the inspector, in Chromium
	@$(call build_products,example-node chat-node help-desk mock-services steered-shop)
	clients/javascript/run-tests $(TEST_FOLDER)/debug test/inspector/operator.browser.js

test-model: build ## Run a tool loop against a small real model in llama.cpp (downloads about 500 MB)
	@./Scripts/install-missing curl python3-venv
	./Scripts/test-model $(TEST) --no-parallel --filter RealModelTests

soak: ## Check that disk and memory level off on three nodes with kills (MINUTES=10, RATE, PROGRAMS)
	@./Scripts/install-missing procps python3 $(if $(PROGRAMS),,$(DEBIAN_PACKAGES))
	@$(call build_release,example-node apus)
	Tests/Soak/soak.py "$(RELEASE)" --minutes $(MINUTES) $(if $(RATE),--rate $(RATE))

drills: deps ## Run the disaster recovery runbook on three nodes under load (options: ONLY, PARTITIONS, SEAWEEDFS)
	@./Scripts/install-missing python3
	@$(call build_products,example-node apus)
	@./Scripts/fetch-promtool $(TEST_FOLDER)/debug
	python3 -B Tests/Soak/drills.py $(TEST_FOLDER)/debug $(if $(ONLY),--only $(ONLY)) \
		$(if $(PARTITIONS),--partitions $(PARTITIONS)) $(if $(SEAWEEDFS),--seaweedfs $(SEAWEEDFS))

fuzz: deps ## Fuzz every decoder for SECONDS_EACH=10 seconds
	@./Scripts/install-missing python3
	./Scripts/fuzz $(SECONDS_EACH)

chaos: image-chaos ## Inject random faults into containers under load for MINUTES=10 (needs root; SEED, REPORT)
	@$(call chaos,containers)

chaos-local: deps ## Run the chaos test in network namespaces instead of Docker (needs root; SCENARIO=scale)
	@./Scripts/install-missing curl openssl iproute2 iptables e2fsprogs gcc libc6-dev python3
	@$(call build_release,$(CHAOS_PROGRAMS))
	@$(if $(PROGRAMS),export APUS_BIN="$(RELEASE)";) $(call chaos,processes)

check-apple: deps ## Compile the C code and type-check the Swift code for macOS and iOS
	@./Scripts/install-missing libsqlite3-dev pkg-config python3-venv
	@# The programs of the system tier need Linux.
	@APUS_SYSTEM_TESTS=0 $(BUILD) --build-tests
	@./Scripts/check-apple $(TEST_FOLDER)/debug

check-arm64: deps ## Cross-compile the C code and the demo for arm64 Linux, and run them under qemu
	@./Scripts/install-missing gcc-aarch64-linux-gnu libc6-dev-arm64-cross patchelf pkg-config qemu-user
	@./Scripts/check-arm64
	@$(BUILD) --product demo
	@./Scripts/check-arm64-demo $(TEST_FOLDER)/debug/demo

##@ Benchmarks
.PHONY: bench bench-check bench-compare bench-peers

bench: deps ## Run the speed and memory benchmarks (option: SECTIONS)
	@./Scripts/install-missing wrk nginx-light time
	@$(call build_release,bench apus)
	cd Benchmarks && "$(RELEASE)/bench" $(SECTIONS)

bench-check: deps ## Check the instructions, allocations and syncs of a release build against their limits
	@$(call build_release,count-steps)
	./Scripts/count-instructions --release "$(RELEASE)"

bench-compare: deps ## Compare benchmarks with the commit BASE (options: PAIRS=10, SECTIONS, BASE_PROGRAMS)
	@./Scripts/install-missing python3 wrk nginx-light
	Benchmarks/compare.py --pairs $(PAIRS) $(if $(PROGRAMS),--programs "$(PROGRAMS)") \
		$(if $(BASE_PROGRAMS),--base-programs "$(BASE_PROGRAMS)") $(BASE) $(SECTIONS)

bench-peers: deps ## Compare durable steps with DBOS and Temporal (needs temporal or micromamba; ROUNDS, SECTIONS)
	@./Scripts/install-missing python3-venv postgresql strace
	@$(call build_release,bench example-node)
	Benchmarks/peers/compare "$(RELEASE)"

##@ Documentation
.PHONY: docs reference recording pictures guide

docs: deps ## Build the API reference in .build/docs
	@mkdir -p .build
	APUS_DOCS=1 $(SWIFT) package $(TEST_BUILD) --allow-writing-to-directory .build/docs generate-documentation \
		$(addprefix --target ,$(PUBLIC_MODULES)) --enable-experimental-combined-documentation \
		--warnings-as-errors --output-path .build/docs

reference: build ## Regenerate the generated pages and contents lists in docs/reference
	APUS_UPDATE_REFERENCE="$(CURDIR)/docs/reference" $(TEST) --filter '^ProjectTests\.\w+PageTests'

recording: build-demo ## Record the demo for the README in docs/demo.svg
	@./Scripts/install-missing python3
	./Scripts/record-demo $(TEST_FOLDER)/debug/demo docs/demo.svg

pictures: deps ## Take the inspector's pictures for the manual (option: OUTPUT=DIR saves every page there instead)
	@./Scripts/install-missing chromium fonts-inter
	@$(call build_products,chat-node example-node mock-services steered-shop)
	APUS_PROGRAMS=$(TEST_FOLDER)/debug node clients/javascript/test/inspector/pictures.js $(OUTPUT)

guide: deps ## Build, test and run a new project and the tutorial outside this repository
	@./Scripts/install-missing curl
	@./Scripts/try-guide

##@ Containers
.PHONY: image image-tools image-chaos image-debug cluster-up cluster-backup cluster-down deploy-check

image: ## Build the container image apus:local (without a registry, run deploy/base-images first)
	deploy/build-image runtime

image-tools: image ## Build apus:tools, which adds the mock services and apus-load
	deploy/build-image tools

image-chaos: image-tools
	deploy/build-image chaos

image-debug:
	@echo "Building apus:debug. Its programs are not optimized, so do not use it for production or benchmarks."
	@$(call build_time,make cluster-up CONFIGURATION=debug)
	deploy/build-image debug

cluster-up: $(CLUSTER_IMAGE) ## Start three nodes in containers (LAYOUT=zones: five; CONFIGURATION=debug: builds faster)
	@deploy/operator-token .cluster
	$(COMPOSE) -p $(APUS_PROJECT) -f $(COMPOSE_FILE) up -d
	@deploy/wait-for-cluster $(COMPOSE_FILE)

cluster-backup: ## Back up the cluster now and every hour to the folder BACKUPS=backups
	@mkdir -p "$(BACKUPS)"
	@# Use the nodes' image, which is the only one that is certain to exist.
	APUS_IMAGE=$${APUS_IMAGE:-$$(docker inspect -f '{{.Config.Image}}' $${APUS_NAME:-apus}-node1 2> /dev/null)} \
		APUS_BACKUPS="$$(cd "$(BACKUPS)" && pwd)" APUS_BACKUP_USER=$$(id -u):$$(id -g) \
		$(COMPOSE) -p $(APUS_PROJECT) -f $(COMPOSE_FILE) -f deploy/docker-compose.backup.yml up -d backup

cluster-down: ## Stop the cluster and its backups (VOLUMES=delete also deletes the data)
	$(COMPOSE) -p $(APUS_PROJECT) -f $(COMPOSE_FILE) down --remove-orphans $(if $(filter delete,$(VOLUMES)),-v)

deploy-check: ## Validate the files in deploy/ with the installed tools
	@deploy/check

##@ Release
.PHONY: dist tag-releases

dist: deps ## Build the release artifacts in dist/ and test them in a clean Debian (needs root; PROGRAMS)
	@./Scripts/dist $(PROGRAMS)

tag-releases: ## Create a Git tag for each release in the changelog
	@./Scripts/tag-releases
