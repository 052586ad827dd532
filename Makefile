# StreamBus: `make` lists the targets.

SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help
.NOTPARALLEL:

BIN      := $(CURDIR)/bin/streambus
FUZZTIME ?= 10s
ARGS     ?=
SEED     ?= 0
N        ?= 50
COUNT    ?= 2000
SIMARGS  ?=
# VERSION is the release as packages write it: the tilde sorts a pre-release before its release. A new commit only relinks the binary.
VERSION  ?= $(subst -,~,$(shell cat cmd/streambus/VERSION))
RELEASE   = $(subst ~,-,$(VERSION))
COMMIT   ?= $(if $(wildcard .git),$(shell git rev-parse HEAD 2>/dev/null))
STAMP     = -X main.version=$(RELEASE) -X main.commit=$(COMMIT)

# Every target, and every `go` command that a test or script starts, compiles with these flags, so all share one build cache.
# -trimpath makes that cache independent of the checkout's path. DEBUG=1 keeps DWARF and source paths for a debugger.
SHARED_FLAGS := -trimpath -gcflags=all=-dwarf=false
export GOFLAGS := $(strip $(filter-out $(SHARED_FLAGS),$(shell go env GOFLAGS)) $(if $(DEBUG),-trimpath=false,$(SHARED_FLAGS)))
export CGO_ENABLED := 0

# Trades memory for less CPU in the compiler, the linker and the linters.
TOOL_GOGC := 300

EVERYDAY := run|cluster|build|quick|test|check
DESCRIBE := awk -F ':.*\#\# ' '{printf "  make %-17s %s\n", $$1, $$2}'

.PHONY: help
help: ## List the targets
	@echo 'Everyday targets:'
	@grep -hE '^($(EVERYDAY)):.*## ' $(MAKEFILE_LIST) | $(DESCRIBE)
	@printf '\nOther targets:\n'
	@grep -hE '^[a-z][a-z-]*:.*## ' $(MAKEFILE_LIST) | grep -vE '^($(EVERYDAY)):' | sort | $(DESCRIBE)
	@echo "  Variables: ARGS='--log-level warn' (run, cluster) or ARGS=-dir=/data (bench), FUZZTIME=$(FUZZTIME) (fuzz), BENCH=$(BENCH) (bench-go), RUN=Test.. (compat, kubernetes-test), DEBUG=1 (build)"

include deploy/release.mk test/bench/bench.mk

.PHONY: run
run: build ## Build (a few minutes the first time) and start a broker on 127.0.0.1:9092, data in ./data (Ctrl-C stops it)
	@exec '$(BIN)' serve $(ARGS)

.PHONY: operator-build
operator-build: ## Build bin/streambus-operator, the Kubernetes operator
	@GOGC=$(TOOL_GOGC) go -C deploy/operator build -o '$(CURDIR)/bin/streambus-operator' .

# Tools run at a pinned version and stay out of go.mod, which programs that embed StreamBus inherit.
ACTIONLINT  ?= go run github.com/rhysd/actionlint/cmd/actionlint@v1.7.12
GOVULNCHECK ?= go run golang.org/x/vuln/cmd/govulncheck@v1.11.0

.PHONY: site
site: bin/site-tools/node_modules/.package-lock.json ## Build the manual as a searchable site in bin/site, and check its links (needs Node.js 26; SITE_BASE=/path)
	@rm -rf bin/site-tools/.vitepress && cp -R docs/site bin/site-tools/.vitepress
	@SITE_BASE='$(SITE_BASE)' node bin/site-tools/.vitepress/build.js

bin/site-tools/node_modules/.package-lock.json: docs/site/package.json docs/site/package-lock.json docs/site/.npmrc
	@command -v npm >/dev/null || { echo 'make site needs Node.js 26 or later, with npm' >&2; exit 1; }
	@mkdir -p bin/site-tools && cp $^ bin/site-tools
	cd bin/site-tools && npm ci

.PHONY: workflow-check
workflow-check: ## Check the GitHub workflow with actionlint
	$(ACTIONLINT) -shellcheck= -pyflakes= .github/workflows/*.yml

.PHONY: vulncheck
vulncheck: ## Look for known vulnerabilities in reachable code (needs the Go vulnerability database online)
	$(GOVULNCHECK) ./...
	$(GOVULNCHECK) -C deploy/operator ./...

API_RELEASE := 781f5e0e

# .ci/run runs the checks at the lowest priority, where a test of seconds can outlast the default timeout.
CHECK_TEST := go test -timeout=60m

# The manual shows these packages. All other Go names may change.
PUBLIC  := embedded embedded/streambustest admin/api/streambus/v1
APIDIFF ?= go run golang.org/x/exp/cmd/apidiff@v0.0.0-20261211212107-2c960c75c82f
API_BASELINE := bin/api/$(API_RELEASE)

# apidiff succeeds even if it reports changes.
.PHONY: api-check
api-check: $(API_BASELINE) ## Fail if a public Go package is incompatible with the last release (needs its commit)
	@for p in $(PUBLIC); do \
	  changes="$$($(APIDIFF) -incompatible $</$${p##*/} ./$$p)"; \
	  [ -z "$$changes" ] || { echo "$$p is incompatible with $(API_RELEASE):"; echo "$$changes"; exit 1; } >&2; \
	done

# The upgrade tests compile the same commit with the same flags, so both share the build cache.
$(API_BASELINE): Makefile
	@git cat-file -e '$(API_RELEASE)^{commit}' 2>/dev/null || \
	  { echo 'make api-check needs commit $(API_RELEASE), the last release: fetch the whole history (git fetch --unshallow)' >&2; exit 1; }
	@source="$$(mktemp -d)"; trap 'rm -rf "$$source"' EXIT; git archive $(API_RELEASE) | tar -xC "$$source"; mkdir "$$source/baseline"; \
	  for p in $(PUBLIC); do (cd "$$source" && $(APIDIFF) -w baseline/$${p##*/} ./$$p); done; \
	  rm -rf $@; mkdir -p $(@D); mv "$$source/baseline" $@

.PHONY: cluster
cluster: build ## Build and start three nodes on ports 9092, 9102 and 9112, data in ./data/1 to 3 (Ctrl-C stops them)
	@exec cmd/streambus/cluster.sh '$(BIN)' $(ARGS)

.PHONY: install
install: ## Install streambus with `go install`, sharing the compiled packages with the other targets
	GOGC=$(TOOL_GOGC) go install -ldflags='$(STAMP)' ./cmd/streambus

.PHONY: build
build: ## Build bin/streambus (DEBUG=1: with debug information)
	@[ -e '$(BIN)' ] || echo 'Building bin/streambus. The first build takes a few minutes; later ones take seconds.' >&2
	@GOGC=$(TOOL_GOGC) go build -ldflags='$(STAMP)' -o '$(BIN)' ./cmd/streambus

.PHONY: setup
setup: ## Install the dependencies of test-all other than Go (apt as root: Java, Docker, Chromium, Prometheus, Kerberos, client libraries)
	@compat-tests/setup.sh all

.PHONY: modules
modules: ## Download the Go modules of the tests, which otherwise happens on first use
	@for module in compat-tests compat-tests/drivers/go compat-tests/drivers/containers/go compat-tests/helm deploy/operator; do \
	  go -C $$module list -deps -test ./... >/dev/null; \
	done

# $(call gotest_cached,NAME) is `go test` with a summary of skipped and failed tests. It records durations in bin/results/NAME.json.
# Unless CI=true, Go reuses the results of unchanged packages. vet is left to `make check`.
GOTESTSUM := $(CURDIR)/bin/gotestsum
gotest_cached = '$(GOTESTSUM)' --format-hide-empty-pkg --jsonfile='$(CURDIR)/bin/results/$(1).json' -- \
  -toolexec='env GOGC=$(TOOL_GOGC)' -vet=off -timeout=60m $(if $(filter true,$(CI)),-count=1)

# $(call gotest,NAME) never reuses a result. It is for tests that run the binary or other programs, whose changes Go cannot see.
gotest = STREAMBUS_BIN='$(BIN)' $(call gotest_cached,$(1)) -count=1

bin/gotestsum:
	GOBIN='$(CURDIR)/bin' go install gotest.tools/gotestsum@v1.13.0

# The packages whose goroutines share state. The pure ones have none, but other packages read the controller's images concurrently.
CONCURRENT = ./admin ./admin/api/... ./admin/internal/... ./admin/proxy ./admin/registry/internal/rest ./admin/rest ./admin/rpc \
  ./admin/schemas ./admin/telemetry/... ./admin/ui ./broker/... ./controller ./controller/quorum \
  ./coordinator ./coordinator/shares/persister ./coordinator/txns/markerchannel ./embedded/... \
  ./internal/concurrency/coalesce ./internal/disk/diskspace ./internal/system/env ./internal/system/resources ./internal/testing/testwait \
  ./log/... ./migration/link/... ./node/... ./objstore ./backup ./objstore/diskless/... ./objstore/tier/remotelog $(CONCURRENT_ICEBERG) \
  ./partition ./partition/interbroker ./partition/internal/worker ./security/audit ./security/certs ./security/jwks ./security/kerberos ./security/nodes
# Iceberg's encoders start no goroutines. The tests of whole clusters use them concurrently.
CONCURRENT_ICEBERG = ./iceberg ./iceberg/internal/table/...

# These start whole clusters, which is slow under the race detector. So `make race` runs only the tests in RACE_SCENARIOS, and
# `make test-slow` runs all of them with the invariants on.
CLUSTERS       = ./node/internal/clustertest ./node/internal/uptimetest ./migration/link
RACE_SCENARIOS = test/race_scenarios.txt
RACED          = $(filter-out $(call golist,$(CLUSTERS)),$(call golist,$(CONCURRENT)))

# $(call using,NAME,PACKAGES) prints the arguments of `go test` that select the tests which use NAME.
using = go run ./internal/testing/selecttests using $(1) $$(go list $(2) | sed "s|^$$(go list -m)|.|")

# `make test-slow` runs the short tests of these packages, and `make test` those of all others. They take long to compile or to run,
SLOW = ./admin/internal/amplification ./cmd/streambus ./controller/quorum ./iceberg/... ./internal/disk/pebbledb ./migration/link ./log ./node \
  ./node/internal/clustertest ./node/internal/ownership ./node/internal/replicacheck/compare ./node/internal/uptimetest ./test/sim/... ./migration/kafkaimport/disk ./objstore/tier/remotelog
# or have wall-clock timeouts that a busy machine can exceed.
SLOW += ./admin/internal/budget ./admin/bench ./test/bench/... ./admin/cli/... ./admin/operations/...

# $(call packages,PATTERNS,EXCEPT) lists the packages that match PATTERNS but not EXCEPT. WITH_RACE=1 also leaves the concurrent packages
# to `make race`, so that continuous integration runs each test once.
packages = $(filter-out $(call golist,$(2)) $(if $(WITH_RACE),$(RACED)),$(call golist,$(1)))
golist = $(if $(strip $(1)),$(shell go list -e $(1)))

# A package's short tests take a few minutes at most. After this timeout, a hung one ends with the stacks of its goroutines.
SHORT := -short -timeout=15m

.PHONY: quick
quick: bin/gotestsum ## Run the short tests of the packages changed since BASE=HEAD, and check the layers and the manual
	@packages="$$(go run ./internal/testing/selecttests packages '$(or $(BASE),HEAD)')" && \
	  $(call gotest_cached,quick) $(SHORT) ./test/arch ./docs $$packages

.PHONY: test
test: build bin/gotestsum ## Run the fast Go tests, and smoke tests of the binary with franz-go and Sarama (needs only Go)
	@$(call gotest_cached,short) -p=4 $(SHORT) $(call packages,./...,$(SLOW))
	@cd compat-tests && $(call gotest,smoke) . -args -tier=smoke

# Tests that measure costs skip under the race detector, so WITH_RACE=1 runs them here.
.PHONY: test-slow
test-slow: bin/gotestsum ## Run the short tests of the packages that test leaves out, such as log, node and sim (needs only Go)
	@$(call gotest_cached,slow) -p=4 $(SHORT) $(call packages,$(SLOW))
ifdef WITH_RACE
	@tests="$$($(call using,invariants.Instrumented,$(RACED)))" && $(call gotest_cached,costs) $(SHORT) $$tests
endif

RACEFLAGS ?= -short

.PHONY: race
race: export CGO_ENABLED = 1
race: bin/gotestsum ## Run the concurrent packages' short tests and the listed cluster scenarios under the race detector (or RACE=packages)
	@$(call gotest,race) -p=3 -race $(RACEFLAGS) $(or $(RACE),$(RACED))
ifndef RACE
	@tests="$$(CGO_ENABLED=0 go run ./internal/testing/selecttests listed $(RACE_SCENARIOS))" && $(call gotest,race-scenarios) -race $(RACEFLAGS) $$tests
endif
	@cd compat-tests/embedding && $(call gotest,race-embedding) -race .

# Fills the build cache for `make race`. .ci/run does that while other tests wait.
.PHONY: race-compile
race-compile:
	CGO_ENABLED=1 GOGC=$(TOOL_GOGC) go list -race -test -export $(CONCURRENT) >/dev/null

.PHONY: setup-gate
setup-gate:
	@compat-tests/setup.sh gate

.PHONY: test-operator
test-operator: build bin/gotestsum ## Run the operator's tests that need no Kubernetes (part of test-gate and test-all)
	@cd deploy/operator && $(call gotest,operator) ./...

.PHONY: test-gate
test-gate: build setup-gate bin/gotestsum ## Run the listed system tests, which cover each feature once, and those of the wire protocol
	@cd compat-tests && $(call gotest,gate) . -args -tier=gate
	@cd compat-tests/helm && $(call gotest,helm) ./...
	@$(MAKE) --no-print-directory test-operator

# Compiles the last release, the Go client driver and the operator for `make test-gate`. .ci/run does that while other tests wait.
.PHONY: gate-compile
gate-compile:
	GOGC=$(TOOL_GOGC) go -C compat-tests test -vet=off -count=1 -timeout=60m . -args -tier=gate -prebuild
	GOGC=$(TOOL_GOGC) go -C deploy/operator list -test -export ./... >/dev/null

.PHONY: test-rest
test-rest: build setup bin/gotestsum ## Run the part of test-all that test and test-slow do not cover
	@long="$$($(call using,testing.Short,./...))" && $(call gotest,long) $$long
	@cd compat-tests && $(call gotest,compat) -timeout=120m . -args -tier=rest
	@cd compat-tests/helm && $(call gotest,helm) ./...
	@$(MAKE) --no-print-directory test-operator

.PHONY: test-all
test-all: test test-slow test-rest kubernetes-test ## Run all tests: full-size Go tests, fourteen clients, Kafka's tools, containers, the console, Kubernetes

# The tests mostly wait, so more of them run at once than there are processors.
.PHONY: kubernetes-test
kubernetes-test: build operator-build ## Test the Helm chart and the operator on a real Kubernetes in private namespaces (Debian, root, micromamba; RUN=regexp)
	@compat-tests/kubernetes/setup.sh $(API_RELEASE)
	cd compat-tests/kubernetes && STREAMBUS_BIN='$(BIN)' OPERATOR_BIN='$(BIN)-operator' LAST_RELEASE=$(API_RELEASE) \
	  go test -tags=kubernetes -exec="'$$PWD/cluster.sh'" -v -count=1 -parallel=6 -timeout=60m -run='$(RUN)'

# Some tests build the product themselves. CGO_ENABLED=1 is set only for the compilation of the test, so they share the usual build.
.PHONY: stress
stress: build bin/gotestsum ## Run the tests changed since BASE=HEAD under the race detector, TIMES=50 times each with 1, 2 and 16 processors
	@changed="$$(go run ./internal/testing/selecttests changed '$(or $(BASE),HEAD)')"; status=0; \
	while read -r dir tests; do \
	  (cd "$$dir" && CGO_ENABLED=1 $(call gotest,stress) -exec='env CGO_ENABLED=0' -race $(RACEFLAGS) \
	    -count=$(or $(TIMES),50) -cpu=1,2,16 -timeout=0 -failfast -run="$$tests" . </dev/null) || status=1; \
	done <<<"$$changed"; exit $$status

.PHONY: ci
ci: ## Run what continuous integration runs: check, test, test-slow, test-gate and race; a test that lacks a tool fails
	@.ci/run

.PHONY: nightly
nightly: ## Run for hours: fuzzing, long simulations, the race detector everywhere, all client matrices, full sizes, chaos and soak
	$(MAKE) -k check-slow fuzz restore-model sim sim-quorum sim-bugs io-errors tool-diff race compat-full FUZZTIME=30s N=2000 RACE=./... RACEFLAGS=
	$(MAKE) -k model chaos soak uptime DURATION=30m EPISODES=200

.PHONY: slowest
slowest: bin/gotestsum ## List the slowest tests of the last runs
	@cat bin/results/*.json | '$(GOTESTSUM)' tool slowest --threshold=5s

.PHONY: check
check: export GOGC = $(TOOL_GOGC)
check: api-check workflow-check ## Format, vet, staticcheck, type check for macOS, import layers, generated code, Go API, workflow
	@files="$$(gofmt -l .)"; if [ -n "$$files" ]; then echo "not gofmt-ed:"; echo "$$files"; exit 1; fi
	go vet ./...
	go tool staticcheck ./...
	cd test/typecheck && $(CHECK_TEST) . && go run . darwin ../.. ../../compat-tests ../../compat-tests/drivers/go
	go vet -tags=clockstep ./internal/system/env
	$(CHECK_TEST) -tags=clockstep -run='^TestAStep' ./internal/system/env
	go run ./admin/api/generate -check
	$(CHECK_TEST) ./test/arch/... ./docs/...
	cd compat-tests && go vet ./... && go vet -tags=kubernetes ./kubernetes
	cd compat-tests/drivers/go && go vet ./... && go vet -modfile=sarama-1.45.mod -tags=sarama_old ./...
	cd compat-tests/embedding && go vet ./...
	cd compat-tests/drivers/containers/go && go vet ./...
	cd compat-tests/helm && go vet -tags=apiserver ./...
	cd deploy/operator && go vet ./...
	cd test/typecheck && go vet ./...
	tool="$$(go tool -n staticcheck)"; for module in compat-tests compat-tests/embedding deploy/operator test/typecheck; do (cd $$module && "$$tool" ./...) || exit; done
	tool="$$(go tool -n staticcheck)"; cd compat-tests && "$$tool" -tags=kubernetes ./kubernetes
	tool="$$(go tool -n staticcheck)"; cd compat-tests/helm && "$$tool" -tags=apiserver ./...

# This takes minutes, because vet compiles every dependency for macOS.
.PHONY: check-slow
check-slow: export GOGC = $(TOOL_GOGC)
check-slow: ## Vet for macOS (part of nightly)
	for module in . compat-tests compat-tests/drivers/go; do GOOS=darwin go -C $$module vet -gcflags='all=-N -l -dwarf=false' ./... || exit; done

.PHONY: proto
proto: ## Generate the Go code of the admin API from its .proto files
	go run ./admin/api/generate

.PHONY: fuzz
fuzz: ## Run every fuzz target for FUZZTIME
	@grep -rl --include='*_test.go' '^func Fuzz' . | grep -v '^./compat-tests/' | sort | while read -r file; do \
	  sed -nE 's/^func (Fuzz[A-Za-z0-9_]*)\(.*/\1/p' "$$file" | while read -r target; do \
	    echo "$$(dirname "$$file") $$target"; \
	    go test -run='^$$' -fuzz="^$$target\$$" -fuzztime=$(FUZZTIME) "$$(dirname "$$file")" </dev/null; \
	  done; \
	done

.PHONY: sim
sim: ## Run N seeds of the simulated cluster starting at SEED (default: random), see test/sim/README.md
	go test ./test/sim -count=1 -timeout=0 -run='^TestManySeeds$$' -args -seed=$(SEED) -n=$(N) $(SIMARGS)

.PHONY: sim-quorum
sim-quorum: ## Run N seeds of the real metadata quorum under message and disk faults, starting at SEED, see test/sim/README.md
	GOGC=1000 go test ./controller/quorum -count=1 -timeout=0 -run='^TestSeededFaults$$' -args -seed=$(or $(SEED),1) -n=$(N)

.PHONY: model
model: ## Check random operations on three real nodes against a model (DURATION=5m, SEED=n, or PLAN=file), see test/sim/README.md
	go test ./test/sim/internal/modeltest -v -count=1 -timeout=0 -run='^$(if $(PLAN),TestPlan,TestRandomSeeds)$$' \
	  -args -seed=$(SEED) -duration=$(or $(DURATION),5m) -plan='$(abspath $(PLAN))' -wait=30s -minimise=10m $(ARGS)

.PHONY: restore-model
restore-model: ## Compare every restore point of 42 seeds with a model, in two tests (about 80 CPU minutes; SEED=n for the first seed)
	go test ./node/internal/clustertest -count=1 -timeout=0 -run='^Test(EveryRestorePointMatchesTheModel|RestorePointWithoutHoldsIsExactOrRejected)$$' \
	  -args -restore-seed=$(or $(filter-out 0,$(SEED)),1) -restore-seeds=42

.PHONY: uptime
uptime: ## Age three nodes in virtual time, with churn and EPISODES=12 wrong clocks (SEED=n; default: random)
	go test ./node/internal/uptimetest -v -count=1 -timeout=0 -run=TestUptime -args -seed=$(or $(filter-out 0,$(SEED)),$$RANDOM) -episodes=$(or $(EPISODES),12)

# In parts, because Pebble leaks memory after a fatal error.
.PHONY: io-errors
io-errors: ## Fail every file operation of the log engine in turn (about 25 CPU minutes)
	for part in $$(seq 16); do go test ./log -count=1 -timeout=0 -run=IOErrors -log.io-errors=$$part/16; done

.PHONY: tool-diff
tool-diff: build ## Run COUNT generated command lines, starting at SEED, through Kafka's tools and the built-in ones
	cd compat-tests && STREAMBUS_BIN='$(BIN)' go test -v -count=1 -timeout=0 -run='^TestBuiltInToolsMatchKafkas$$' . -args -tool-seed=$(SEED) -tool-lines=$(COUNT)

.PHONY: sim-bugs
sim-bugs: ## Inject known bugs and check that the simulation detects each (RUN=regexp)
	go test -tags=plantedbugs ./test/sim ./test/sim/internal/modeltest ./objstore/tier ./controller/quorum -v -count=1 -timeout=0 -run='^TestPlantedBugsAreFound$$/($(RUN))'

.PHONY: compat
compat: build setup ## Run only the client compatibility tests, verbosely (RUN=regexp)
	cd compat-tests && STREAMBUS_BIN='$(BIN)' go test -v -count=1 -timeout=120m -run='$(RUN)' ./...

.PHONY: helm-apiserver
helm-apiserver: build ## Submit each variant of the Helm chart to a local Kubernetes API server (needs kube-apiserver, etcd and kubectl in PATH)
	cd compat-tests/helm && STREAMBUS_BIN='$(BIN)' go test -v -count=1 -tags=apiserver -run='^TestAPIServer' .

.PHONY: shots
shots: build setup ## Write screenshots of the console's pages, healthy and with a node down, into bin/shots
	cd compat-tests && SHOTS='$(CURDIR)/bin/shots' STREAMBUS_BIN='$(BIN)' go test -count=1 -run='^TestConsoleScreenshots$$' -timeout=30m .

.PHONY: compat-full
compat-full: build ## Run the client compatibility tests and franz-go's own suite at full size
	@COMPAT_FULL=1 compat-tests/setup.sh all
	cd compat-tests && COMPAT_FULL=1 STREAMBUS_BIN='$(BIN)' go test -v -count=1 -timeout=120m -run='$(RUN)' ./...

.PHONY: rehearse
rehearse: build ## Rehearse disaster recovery from the loss of a disk, all disks, the metadata, a region or a topic (WHAT=raft, TIMES=30)
	cd compat-tests && COMPAT_BENCH=1 STREAMBUS_BIN='$(BIN)' go test -v -count=$(or $(TIMES),1) -timeout=180m -run='^TestRehearse$$/^$(or $(WHAT),.*)$$' .

.PHONY: chaos
chaos: build setup ## Run three nodes under fault injection (DURATION=1h, SEED=n, CHAOS_FAULTS=name fragments)
	cd compat-tests && DURATION=$(or $(DURATION),1h) STREAMBUS_BIN='$(BIN)' go test -v -count=1 -timeout=0 -run='^TestChaos' .

.PHONY: chaos-power
chaos-power: build ## Cut the power of three nodes on disks with a volatile cache (Linux, root, FUSE; DURATION=30m, SEED=n, CHAOS_FAULTS=name fragments)
	@[ "$$(uname)" = Linux ] || { echo 'make chaos-power needs Linux' >&2; exit 1; }
	cd compat-tests && POWER=1 DURATION=$(or $(DURATION),30m) STREAMBUS_BIN='$(BIN)' go test -v -count=1 -timeout=0 -run='^TestPowerChaos' .

.PHONY: soak
soak: build ## Soak-test the storage of one node with repeated kills and restarts (DURATION=10m, SEED=n)
	cd compat-tests && DURATION=$(or $(DURATION),10m) STREAMBUS_BIN='$(BIN)' go test -v -count=1 -timeout=0 -run='^TestSoak(OnASmallDisk)?$$' .

.PHONY: soak-erasure
soak-erasure: build ## Check that live records survive power cuts and deleted ones leave the files (Linux, root, FUSE; DURATION=1h, SIZE=20GB, SEED=n)
	@[ "$$(uname)" = Linux ] || { echo 'make soak-erasure needs Linux' >&2; exit 1; }
	cd compat-tests && POWER=1 DURATION=$(or $(DURATION),1h) SIZE=$(if $(filter file,$(origin SIZE)),20GB,$(SIZE)) STREAMBUS_BIN='$(BIN)' go test -v -count=1 -timeout=0 -run='^TestErasureSoak$$' .

.PHONY: clean
clean: ## Remove build output (not ./data)
	rm -rf bin
