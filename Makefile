# make help lists the targets.

GO       ?= go
PKG      ?= ./...
HOURS    ?= 8
ONLY     ?= ^campaign/
SEED     ?= 0
FUZZ_FOR ?= 10s
PERF_PARTS  ?=
RELEASE_FOR ?=

SOAK = $(GO) run ./internal/tools/soak -seed $(SEED)
CAMPAIGNS = campaigns-consistency campaigns-durability campaigns-management

.DEFAULT_GOAL := help
.PHONY: help build test ci lint tools test-long race fuzz soak arm64 checks performance manifests cover clean
.PHONY: release upgrade compare campaigns $(CAMPAIGNS) vulnerabilities dist release-dist

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / {printf "  %-22s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

build: ## compile everything
	$(GO) build ./...

test: ## the default tier
	$(GO) test ./...

ci: ## the default tier, the CI tier, the linters and the API check: what every change has to pass
	.ci/run

lint: ## gofmt, go fix, go vet, go mod tidy and staticcheck
	.ci/run format vet lint

tools: ## install the programs that the long tests need
	.ci/run tools soak_tools

test-long: tools ## all tests, with those that are too slow for CI; PKG=./storage
	PATH="$$PATH:$(CURDIR)/bin" TEST_ROW=1 $(GO) test -p 1 -count=1 -timeout 3h $(PKG)

race: ## the tests under the race detector; PKG=./storage
	.ci/race $(PKG)
	[ '$(PKG)' != ./... ] || $(SOAK) -only '^race/' all

fuzz: ## every fuzz target; PKG=./storage FUZZ_FOR=10s
	.ci/fuzz $(FUZZ_FOR) $(PKG)

soak: tools ## the campaigns with new seeds, in a loop; HOURS=8 ONLY=regexp SEED=n. HOURS=0 runs each once
	$(SOAK) -only '$(ONLY)' -hours $(HOURS) all

arm64: ## the tests of the API and of released data on arm64, with qemu-aarch64
	$(SOAK) -only '^arm64/' all

checks: ## the workflows, other systems, examples/peers, the newest dependencies, and each benchmark once
	.ci/run workflows systems peers newest prometheus bench

performance: ## rewrites the tables of docs/performance.md; PERF_PARTS='cluster failover scale hotkey tpcc embedded redis'
	.ci/performance $(PERF_PARTS)

manifests: ## regenerate the plain Kubernetes manifests from the Helm chart
	.ci/deploy-tools helm
	TEST_ROW=1 $(GO) test ./internal/programs/server -run TestChartGeneratesTheManifests -update

dist: ## archives, deb and rpm packages, OCI images and the Helm chart, into dist; RELEASE_FOR='linux/amd64 darwin/arm64'
	.ci/deploy-tools nfpm
	rm -rf dist
	PATH="$(CURDIR)/bin:$$PATH" $(GO) run ./internal/tools/dist dist $(RELEASE_FOR)

release: ci upgrade compare campaigns vulnerabilities release-dist ## all checks for a release, and its files; each part is a target

upgrade: tools ## rolling upgrades from the previous release, and rollbacks
	$(SOAK) -only '^upgrade/' all

compare: ## the same calls against this code and the previous release; read its report
	$(SOAK) -only '^compare/' all

campaigns: $(CAMPAIGNS) ## each campaign once, in three parts: campaigns-consistency, -durability and -management

$(CAMPAIGNS): campaigns-%: tools
	$(SOAK) -only '^$*$$' all

vulnerabilities: ## govulncheck; VULN_DB=file:///path names a copy of its database
	.ci/vulnerabilities

release-dist: ## check the version, and run make dist in a clean clone of this commit
	.ci/release $(RELEASE_FOR)

cover: ## test coverage by package and function, into coverage.out
	$(GO) test -short -coverprofile coverage.out ./...
	$(GO) tool cover -func coverage.out | tail -1

clean: ## remove what the targets leave behind
	rm -rf bin dist coverage.out .soak
