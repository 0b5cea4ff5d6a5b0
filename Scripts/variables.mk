# The options of the Makefile's goals, and the commands that those goals share.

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
PRODUCTS = apus apus-load example-node mock-services chat-node demo $(if $(wildcard $(BOTH_TIERS)),steered-shop)
NAME =
APUS =
BRANCH =
CONTEXT =
LOAD =
SCENARIO = mix
CONFIGURATION = release
PORT =
REPOSITORY = https://example.org/apus
SITE = http://127.0.0.1:8000

# Each module follows its dependencies, so that its API reference can link to theirs.
PUBLIC_MODULES = Apus ApusClient ApusHTTP ApusModels ApusProviders ApusAgents ApusNode ApusTesting
# The programs in Tests/Released keep the form in which they were written for their releases.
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
programs_of_ProcessTests = example-node mock-services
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

# Package.swift declares the targets of the system tier only if this variable is 1.
build test-system test-product test-upgrade test-inspector test-model reference pictures: export APUS_SYSTEM_TESTS = 1
build-demo build-libraries check programs test test-fast: export APUS_SYSTEM_TESTS = \
	$(if $(or $(wildcard $(BOTH_TIERS)),$(IS_SYSTEM_MODULE)),1,0)
