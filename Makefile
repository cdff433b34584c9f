# Every target is a script, which can be run by hand as well. What is built once is kept outside the checkout, in
# $$FELIX_CACHE (~/.cache/felix), by content. Root is asked for by dev/kube and dev/check/small-pod, and to install missing
# Debian packages.

.DEFAULT_GOAL := help
.PHONY: help try demo hello hello-pod demo-local test test-all test-long lint check unit e2e bench figures kube-up kube-down images clean

help: ## this list
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## /{printf "  make %-11s %s\n", $$1, $$2}' $(firstword $(MAKEFILE_LIST))
	@echo 'New to Felix? Run make try, or make demo and then make hello. README.md says what they need.'

try: ## the quickest first record: builds a broker and felix, publishes and reads; no root
	@dev/try

demo: ## Felix on a real Kubernetes, a benchmark in it, its figures (CLUSTER=kind or CLUSTER=current for other clusters)
	@dev/demo

hello: ## a first program (examples/hello) on the cluster of make demo: publishes a record and reads it back
	@dev/hello

hello-pod: ## the same program in a pod
	@dev/hello --pod

demo-local: ## a broker in this process and the latency matrix on loopback: no Kubernetes, no root
	@dev/demo-local

test: ## the tests that need neither root nor Kubernetes
	@dev/test

test-all: ## make test, lint, the last release, the manual's examples, a real disk and Kubernetes (PART=test, lint, programs or kubernetes runs one)
	@dev/test-all $(PART)

test-long: ## the long checks, which take many hours (PART=simulations or PART=log runs a part or one check, and PART=--list names them)
	@dev/test-long $(PART)

lint: ## rustfmt, clippy, cargo-deny, shellcheck, actionlint, ruff, mypy, gofmt, go vet, helm lint, the book and its links
	@dev/lint

check: ## the short loop: clippy and quick tests of the changed crates; names the suites and long checks that the change calls for (ARGS=--suites or ARGS=--long runs them)
	@dev/check/changed $(ARGS) $(BASE)

unit: ## the Rust tests of make test
	@dev/unit

e2e: ## the tests on a real Kubernetes (needs root for dev/kube)
	@dev/e2e

bench: ## compares Felix with NATS, more than an hour on a quiet machine (ARGS=--short takes 15 minutes)
	@dev/measure/bench $(ARGS)

figures: ## measures, and writes the manual's page of figures in 50 to 85 quiet minutes, after compiling (ARGS=--short takes up to 23; PART=--list names other measurements)
	@$(if $(PART),dev/measure/parts $(PART),dev/measure/figures $(ARGS))

kube-up: ## a real Kubernetes of three nodes on this machine (NODES=0..3)
	@dev/kube up $(or $(NODES),3)

kube-down: ## end that Kubernetes, and undo its changes to this machine
	@dev/kube down

images: ## the container images, as archives whose paths are printed
	@images/build

clean: ## remove everything that was built and cached
	@dev/clean
