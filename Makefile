# make help lists the targets.

GO          ?= go
BENCH_FOR   ?= 1s
BENCH_REPEATS ?= 5
BENCH_ONLY  ?=
FUZZ_MOST   ?= 15
FUZZ_ONLY   ?=
PERF_PARTS  ?=
SOAK_HOURS  ?= 8
SOAK_SEED   ?= 0
SOAK_ONLY   ?=
SOAK_SINCE  ?=
SOAK_WAIVE  ?=
RELEASE_FOR ?=
RAFTBENCH_FOR ?= 3s
RAFTBENCH_ONLY ?=
MEASURE_BYTES ?= 1073741824

SOAK = $(GO) run ./internal/tools/soak -seed $(SOAK_SEED) -waive '$(SOAK_WAIVE)'

.DEFAULT_GOAL := help
.PHONY: help build test test-long race lint fuzz bench campaign raftbench performance soak manifests ci dist release cover clean

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / {printf "  %-12s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

build: ## compile everything
	$(GO) build ./...

test: ## the default tier
	$(GO) test ./...

test-long: ## the rows that have not passed on this code; SOAK_ONLY=regexp SOAK_SINCE=commit SOAK_WAIVE=names
	.ci/run tools soak_tools
	$(SOAK) -only '$(SOAK_ONLY)' -since '$(SOAK_SINCE)' pending

race: ## the rows with the race detector
	$(SOAK) -only '^race/' all

lint: ## gofmt, go vet, go mod tidy and staticcheck
	.ci/run format vet lint

fuzz: ## every fuzz target; FUZZ_MOST=seconds for one, FUZZ_ONLY=regexp for packages
	$(SOAK) -only '^fuzz/.*($(FUZZ_ONLY))' -fuzztime $(FUZZ_MOST)s all

bench: ## the table of benchmarks against the bare engine; BENCH_FOR=1s BENCH_REPEATS=5 BENCH_ONLY=regexp
	.ci/bench $(BENCH_FOR) $(BENCH_REPEATS) '$(BENCH_ONLY)'

campaign: ## each fault campaign once
	$(SOAK) -only '^campaign/' all

raftbench: ## three processes with replicated shards; RAFTBENCH_FOR=3s RAFTBENCH_ONLY=regexp MEASURE_BYTES=n
	$(GO) test ./replication -run '^TestRaftBench$$' -v -timeout 30m -raftbench -raftbenchfor $(RAFTBENCH_FOR) -raftbenchonly '$(RAFTBENCH_ONLY)'
	$(GO) test ./internal/test/harness -run '^TestMeasureCluster$$' -v -timeout 30m -measure -measurebytes $(MEASURE_BYTES)

performance: ## rewrites the tables of docs/performance.md; PERF_PARTS='cluster failover scale hotkey tpcc embedded redis'
	.ci/performance $(PERF_PARTS)

soak: ## the rows that passed longest ago, for SOAK_HOURS=8; SOAK_ONLY=regexp SOAK_SEED=n
	.ci/run tools soak_tools
	$(SOAK) -only '$(SOAK_ONLY)' -hours $(SOAK_HOURS) oldest

manifests: ## regenerate the plain Kubernetes manifests from the Helm chart
	.ci/deploy-tools helm
	TEST_ROW=1 $(GO) test ./internal/programs/server -run TestChartGeneratesTheManifests -update

ci: ## the default tier, the CI tier and the linters: what every change has to pass
	.ci/run

dist: ## archives, deb and rpm packages, OCI images and the Helm chart, into dist; RELEASE_FOR='linux/amd64 darwin/arm64'
	.ci/deploy-tools nfpm
	rm -rf dist
	PATH="$(CURDIR)/bin:$$PATH" $(GO) run ./internal/tools/dist dist $(RELEASE_FOR)

release: ## runs the rows that have not passed on this code, checks this commit, and runs make dist in a clean clone of it, and prints how it differs from the previous release and which rows are waived; SOAK_WAIVE=names
	$(MAKE) test-long SOAK_ONLY=
	.ci/release $(RELEASE_FOR)
	$(SOAK) report

cover: ## test coverage by package and function, into coverage.out
	$(GO) test -short -coverprofile coverage.out ./...
	$(GO) tool cover -func coverage.out | tail -1

clean: ## remove what the targets leave behind
	rm -rf bin dist coverage.out .soak
