# The Makefile's benchmark targets. Paths are relative to the repository's root.

BENCH   ?= .
ROWS    ?=
SYSTEMS ?= streambus,kafka
PAIRS   ?= 5
SIZE    ?= 2000000000
OUT     ?= bin/benchmarks.md
NODES   ?= 10,100

.PHONY: bench
bench: build ## Benchmark against Apache Kafka, and write the table (ROWS=regexp, PAIRS=n, SIZE=bytes, OUT=file)
	@go build -o bin/ ./test/bench/bucket ./test/bench/compare
	@exec bin/compare -targets -streambus='$(BIN)' -bucket='$(CURDIR)/bin/bucket' -rows='$(ROWS)' -pairs='$(PAIRS)' -size='$(SIZE)' -out='$(OUT)' $(ARGS)

.PHONY: bench-headline
bench-headline: RESULTS := bin/results/headline/$(shell date +%Y%m%d-%H%M%S)
bench-headline: ## Measure the README's table, and rewrite it unless LOADS, BEFORE or ARGS is set (idle Linux, root; SAMPLES=files, ROUNDS=3, BEFORE=binary, STREAMBUS=binary, LOADS=lz4, RESULTS=dir)
	@$(if $(STREAMBUS),,rm -f '$(BIN)' && $(MAKE) --no-print-directory build) # a binary that was just built has more resident pages, as after `make run`
	@go build -o bin/ ./test/bench/compare ./test/bench/availability
	@exec bin/compare -headline='$(or $(LOADS),default)' -streambus='$(or $(STREAMBUS),$(BIN))' -before='$(BEFORE)' -samples='$(SAMPLES)' \
	  -results='$(RESULTS)' -disk=cloud -rounds=$(or $(ROUNDS),3) -duration=15s $(ARGS)
	@$(if $(LOADS)$(BEFORE)$(ARGS),,bin/compare -publish=. -results='$(RESULTS)')

.PHONY: bench-growth
bench-growth: build ## Print time, CPU and memory at 1, 10 and 100 times the partitions, connections, groups and so on (ROWS=regexp)
	@go build -o bin/ ./test/bench/compare
	@exec bin/compare -growth='$(or $(ROWS),.)' -streambus='$(BIN)' $(ARGS)

.PHONY: bench-ageing
bench-ageing: build ## Compare the disk costs of writes, replays, rebuilds and deletions on aged ext4 and XFS (Linux, root; ROWS=regexp, SYSTEMS=streambus,kafka, ARGS=-cloud)
	@go build -o bin/ ./test/bench/ageing
	@exec bin/ageing -streambus='$(BIN)' -rows='$(ROWS)' -systems='$(SYSTEMS)' $(ARGS)

.PHONY: bench-size
bench-size: ## Print the storage engine's costs with 80 GB to 8 TB of computed records (GB=80,800, ROWS=regexp, ARGS=-log.size.unsorted)
	go test -run='^$$' -bench='^BenchmarkSize$$' -benchtime=1x -timeout=0 ./log -log.size='$(or $(GB),80,800,8000)' -log.size.rows='$(ROWS)' $(ARGS)

.PHONY: bench-transfers
bench-transfers: build ## Measure seeks, replays, backups and restores on MinIO at 50 ms (ROWS=regexp, ARGS='-scale=0.1 -minio=PATH')
	@go build -o bin/ ./test/bench/compare
	@exec bin/compare -transfers='$(or $(ROWS),.)' -streambus='$(BIN)' $(ARGS)

.PHONY: bench-diskless
bench-diskless: build ## Compare diskless and ordinary topics on three nodes with MinIO (ROWS=regexp, ARGS='-batch=64 -minio=PATH')
	@go build -o bin/ ./test/bench/compare
	@exec bin/compare -diskless='$(or $(ROWS),ordinary|tiered|direct|gateway)' -warm-up=14s -duration=20s -streambus='$(BIN)' $(ARGS)

.PHONY: bench-cluster
bench-cluster: build ## Put 10 and 100 nodes through faults and operations, verify their records, and print the costs per node (NODES=10,100)
	@go build -o bin/ ./test/bench/compare
	@exec bin/compare -nodes='$(NODES)' -streambus='$(BIN)' $(ARGS)

.PHONY: bench-targets
bench-targets: build setup ## Run the stock clients' scenarios one at a time at full size; a missed latency or throughput target fails (RUN=regexp)
	cd compat-tests && COMPAT_BENCH=1 STREAMBUS_BIN='$(BIN)' go test -v -count=1 -timeout=0 -run='$(RUN)' -bench='$(or $(RUN),.)' -benchtime=1x .

.PHONY: bench-locks
bench-locks: ## Print the locks that produce and fetch requests contend for at GOMAXPROCS=16; keeps the profile in bin/mutex.pprof
	@mkdir -p bin
	GOMAXPROCS=16 go test -run='^$$' -bench=BenchmarkLocks -benchtime=20000x -o bin/embedded.test -mutexprofile=bin/mutex.pprof ./embedded
	go tool pprof -top -nodecount=40 -sample_index=contentions -ignore='kgo\.' -show='streambus/streambus/' bin/mutex.pprof

.PHONY: bench-go
bench-go: ## Run the Go microbenchmarks (BENCH=regexp)
	go test -run='^$$' -bench='$(BENCH)' -benchmem ./...

.PHONY: failover
failover: build setup ## Measure failover of three nodes, each fault thirty times, and print the table
	cd compat-tests && COMPAT_BENCH=1 STREAMBUS_BIN='$(BIN)' go test -v -count=1 -timeout=180m -run='TestFailover|TestControlledRestarts' .

.PHONY: availability
availability: OUT = bin/availability.md
availability: build ## Compare outages and lost records with Apache Kafka's under faults (Linux, root; ROWS=regexp, SYSTEMS=streambus,kafka, OUT=file)
	@go build -o bin/ ./test/bench/availability
	@exec bin/availability -streambus='$(BIN)' -rows='$(ROWS)' -systems='$(SYSTEMS)' -out='$(OUT)' $(ARGS)
