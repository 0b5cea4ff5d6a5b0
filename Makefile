# Every goal works from a clean clone. `make help` lists the goals.

.DEFAULT_GOAL := help
include Scripts/variables.mk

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

test-system: $(if $(MODULE),build-quick,build) ## Run the system tier: processes, generated cases, clients and the manual (MODULE, FILTER)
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
		Scripts/check-arm64 Scripts/simulate Scripts/test-newer-libraries Scripts/test-quietly Tests/Deploy/local-cluster
	shellcheck Scripts/build-packages Scripts/tag-releases Scripts/test-packages
	shellcheck --external-sources Examples/Library/run deploy/chaos/remote-steps deploy/chaos/scale
	swift format lint --strict --parallel --recursive $(SWIFT_SOURCES)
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
.PHONY: test-slow test-seeds test-product test-upgrade test-sanitized test-containers test-deploy test-inspector test-model soak drills fuzz chaos chaos-local check-apple check-arm64

test-slow: build ## Run the groups that a release needs in addition: long simulations, operations under load, newer libraries
	@./Scripts/install-missing binutils curl python3
	./Scripts/run-tests $(TEST_FOLDER)/debug simulation maintenance life-cycle newer-libraries

test-seeds: build ## Run many more simulated clusters, random workflows and failovers than the two tiers do
	APUS_SIMULATION_SEEDS=1000 APUS_SIMULATION_WHOLE=64 APUS_PROGRAMS=10000 APUS_ROUNDS=20 \
		./Scripts/run-tests $(TEST_FOLDER)/debug process simulation random-workflows

test-product: build ## Test random combinations of all features for MINUTES=10, or one SEED (NODES, FEATURES)
	$(if $(SEED),APUS_PRODUCT_SEED=$(SEED),APUS_PRODUCT_MINUTES=$(MINUTES)) APUS_PRODUCT_NODES=$(NODES) \
		APUS_PRODUCT_FEATURES=$(FEATURES) $(TEST) --no-parallel --filter '^ProductTests\.'

test-upgrade: deps ## Upgrade a cluster from the previous release under load (APUS_RELEASES: prebuilt programs)
	@./Scripts/install-missing git python3
	@$(call build_products,example-node mock-services apus StoredData)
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
	$(if $(ONLY),,unshare --map-root-user --mount python3 -B Tests/Soak/share_drills.py $(TEST_FOLDER)/debug)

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

bench-peers: deps ## Compare with DBOS, Temporal and etcd (needs micromamba, or temporal and etcd; ROUNDS, SECTIONS)
	@./Scripts/install-missing python3-venv postgresql strace
	@$(call build_release,bench example-node apus)
	Benchmarks/peers/compare "$(RELEASE)"

##@ Documentation
.PHONY: build-libraries docs site reference recording pictures guide

build-libraries: deps
	@echo "Building the libraries."
	@for module in $(PUBLIC_MODULES); do $(BUILD) --target $$module || exit 1; done

docs: build-libraries ## Build the API reference in .build/docs
	@./Scripts/install-missing python3
	./Scripts/build-docs $(TEST_FOLDER)/debug $(PUBLIC_MODULES)

site: docs ## Build the manual and the API reference as a site in .build/site/html (options: REPOSITORY=URL, SITE=URL)
	@./Scripts/install-missing git python3 python3-venv
	@./Scripts/build-site "$(REPOSITORY)" "$(SITE)"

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
.PHONY: dist packages tag-releases

dist: deps ## Build the release artifacts in dist/ and test them in a clean Debian (needs root; PROGRAMS)
	@./Scripts/dist $(PROGRAMS)

packages: $(if $(PROGRAMS),,deps) ## Build and test the client packages and the chart (needs helm and npm; PROGRAMS, REPOSITORY)
	@./Scripts/install-missing git python3 python3-venv
	@./Scripts/build-packages $(REPOSITORY)
	@$(if $(PROGRAMS),,$(call build_products,example-node apus))
	@./Scripts/test-packages "$(or $(PROGRAMS),$(TEST_FOLDER)/debug)"

tag-releases: ## Create a Git tag for each release in the changelog
	@./Scripts/tag-releases
