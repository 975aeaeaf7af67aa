# The entry point for developers. CI runs `make test`, which changes no tracked file.
# Only `make fix`, `make ui` and `make pictures` change tracked files.

SHELL := /bin/sh
# A failed test reports what it observed. A backtrace through the harness adds nothing to that.
export RUST_LIB_BACKTRACE ?= 0
TARGET := $(or $(CARGO_TARGET_DIR),target)
SWARMER := $(TARGET)/release/swarmer
# The integration tests run this binary.
DEBUG := $(TARGET)/debug/swarmer
SKIPPED := $(TARGET)/skipped.txt
IMAGES := $(TARGET)/image
ROUNDS ?= 1000
# The integration tests of `make soak`. ONLY=kv_faults runs the tests whose names contain kv_faults.
ONLY ?= kv_faults alerts:: alert_targets::the_output jobs::a_job_runs_once node_checks images::engines images::retries demo_docker::mishaps histories proxy::numbers up::shop up::example deploy_faults result_faults two_versions upgrade lose_power replacement volumes:: swarm_recovery recovery:: hosts::lifecycle hosts::in_place patroni vault consul_template prometheus go_client conformance traefik
# Those of them that start an old release. They run with 0.1.0, and again with 0.2.0.
OLD = $(filter two_versions% upgrade%,$(ONLY))
# The tests that `make soak` repeats with the newest Docker Engine.
ENGINE_TESTS ?= stacks:: up:: registrator:: swarm:: proxy::from_outside proxy::labels silent_nodes volumes::
# This directory caches the Terraform providers, the simulators and the policy linter.
export SWARMER_TERRAFORM ?= $(abspath $(TARGET))/terraform

# Clippy replaces the compiler, so that its lints need no second pass over all crates. The whole workspace is always
# compiled, because for a single crate the dependencies would have other features and be compiled again.
# The tests print no backtraces, so they are built without debug information, which takes time to compile and link.
CARGO_TEST := CARGO_PROFILE_DEV_DEBUG=false CLIPPY_ARGS=-Dwarnings RUSTC_WORKSPACE_WRAPPER=clippy-driver cargo test --locked --workspace
UNIT := --lib --bins $(foreach file,$(wildcard agent/*/tests/*.rs),--test $(basename $(notdir $(file))))
# `tests/setup.sh lint` installs pinned versions of the linters in these directories.
LINT_PATH := PATH="$(CURDIR)/target/lint-conda/bin:$(CURDIR)/target/lint-python/bin:$(CURDIR)/agent/ui/node_modules/.bin:$$PATH"

.NOTPARALLEL:
.PHONY: help demo ui pictures test fix bench soak setup build check compile packer unit stories report deb box image iso test-image setup-image terraform test-terraform
.PHONY: setup-compiler setup-lint format licenses advisories lint check-ui integration

help:
	@echo 'make demo            Start a real cluster on this machine; as root, with Docker Engines and a shop'
	@echo 'make build           Build the release binary, $(SWARMER)'
	@echo 'make ui              Build the web UI, which the agent embeds'
	@echo 'make pictures        Take the screenshots of the web UI for the documentation'
	@echo 'make test            Run everything that CI runs, including the next five targets'
	@echo 'make check           Check Rust formatting, and the licences and advisories of dependencies'
	@echo 'make lint            Lint Python, shell, TypeScript and the GitHub workflows'
	@echo 'make check-ui        Type-check the web UI, and check that agent/ui/dist is up to date'
	@echo 'make unit            Run the unit tests'
	@echo 'make integration     Run the integration tests'
	@echo 'make fix             Format the code, apply Clippy fixes, and regenerate the recorded interfaces'
	@echo 'make deb             Build the Debian package, for existing hosts'
	@echo 'make box             Build the Vagrant box for libvirt'
	@echo 'make image           Build the disk image'
	@echo 'make iso             Build the bootable ISO'
	@echo 'make test-image      Build the disk image and the ISO, then boot and test them'
	@echo 'make test-terraform  Create, inspect, replace and destroy clusters on AWS and vSphere simulators'
	@echo 'make bench           Run benchmarks against etcd, Consul, dnsmasq, Knot, HAProxy, nginx and Traefik'
	@echo '                     (BENCH=--help lists the options)'
	@echo 'make soak            Run the long integration tests on the release binary, with ROUNDS=$(ROUNDS) rounds of faults'
	@echo '                     (ONLY=kv_faults runs only the tests whose names contain kv_faults)'

# Root in an unprivileged container cannot create namespaces, and gets the demo without Docker like any other user.
demo: HAS_ROOT = $(shell [ "$$(id -u)" = 0 ] && unshare --net --mount --pid --fork true 2>/dev/null && echo yes)
demo:
	@tests/setup.sh $(if $(HAS_ROOT),demo-docker,demo)
	cargo build --profile demo --locked -p swarmer
	@$(if $(HAS_ROOT),:,printf '%s\n' '' 'This demo runs without Docker. With full root privileges, each node gets a Docker Engine, and the' \
		'demo deploys a shop with HTTPS and a volume. To try that, run:' '  sudo $(abspath $(TARGET))/demo/swarmer demo --docker' '')
	$(TARGET)/demo/swarmer demo $(if $(HAS_ROOT),--docker)

# The output, agent/ui/dist, is committed, so that building the agent does not need Node.
ui: setup-lint
	cd agent/ui && npm run build

pictures: build
	SWARMER_BIN=$(abspath $(SWARMER)) cargo test --locked --test integration ui::pictures -- --ignored
	cp $(TARGET)/pictures/overview-*.png $(TARGET)/pictures/service-*.png $(TARGET)/pictures/deploy-*.png docs/pictures/

# Each step is a separate make, so that its duration can be reported even if it fails. Incremental compilation would
# only slow down a build from scratch.
test: export CARGO_INCREMENTAL = 0
test:
	@seconds=; for step in setup-compiler format compile licenses advisories lint check-ui terraform unit integration; do \
		start=$$(date +%s); $(MAKE) --no-print-directory $$step; code=$$?; \
		seconds="$$seconds$$(printf '%6d s  %s' $$(($$(date +%s) - start)) $$step)\n"; \
		[ $$code = 0 ] || break; \
	done; printf "\n$$seconds"; exit $$code
	@$(MAKE) --no-print-directory report

setup:
	@tests/setup.sh packages
	@mkdir -p $(TARGET) && rm -f $(SKIPPED)

setup-compiler:
	@tests/setup.sh demo
	@mkdir -p $(TARGET) && rm -f $(SKIPPED)

setup-lint:
	@tests/setup.sh lint
	@mkdir -p $(TARGET)

check: licenses advisories format

format:
	cargo fmt --all --check

# Duplicate versions of a crate are only warnings. `cargo deny check bans` lists them.
licenses: setup-lint
	@export $(LINT_PATH); if command -v cargo-deny >/dev/null; then cargo-deny --locked check --allow duplicate licenses bans sources; \
	else echo 'cargo deny: skipped, because it is not installed (install micromamba or cargo-deny)' | tee -a $(SKIPPED); fi

# If cargo-deny is missing, the licenses target reports the skip.
advisories: setup-lint
	@export $(LINT_PATH); command -v cargo-deny >/dev/null || exit 0; \
	if timeout 30 cargo-deny fetch db >/dev/null 2>&1; then cargo-deny --locked check --disable-fetch advisories; \
	else echo 'cargo deny check advisories: skipped, its database cannot be fetched' | tee -a $(SKIPPED); fi

lint: setup-lint
	@if command -v python3 >/dev/null; then $(LINT_PATH) SWARMER_SKIPPED="$(abspath $(SKIPPED))" python3 tools/lint/run.py; \
	else echo 'lint: skipped, because Python 3 is not installed' | tee -a $(SKIPPED); fi

check-ui: setup-lint
	@if [ -d agent/ui/node_modules ]; then cd agent/ui && npm run --silent check; \
	else echo 'web UI check: skipped, because its npm packages are not installed' | tee -a $(SKIPPED); fi

# The packages and programs that only the tests and the linters need are installed during the compilation.
compile:
	@{ tests/setup.sh all; tests/setup.sh lint; } & $(CARGO_TEST) --all-targets --no-run; code=$$?; wait; exit $$code

build:
	cargo build --release --locked -p swarmer

# Validates the arguments of the four Packer sources offline, without downloading anything.
packer:
	@if packer version >/dev/null 2>&1; then packer/build.sh validate >/dev/null && echo 'packer: all sources are valid'; \
	else echo 'packer validate: skipped, because Packer is not installed' | tee -a $(SKIPPED); fi

# The Terraform checks that need no cloud and no providers, and take seconds. `make test-terraform` runs all checks.
terraform:
	@if ! terraform version >/dev/null 2>&1; then echo 'terraform: skipped, because Terraform 1.9 or later is not installed' | tee -a $(SKIPPED); \
	else SWARMER=$(abspath $(DEBUG)) SWARMER_SKIPPED=$(abspath $(SKIPPED)) python3 tests/terraform/run.py quick; fi

unit:
	SWARMER_SKIPPED=$(abspath $(SKIPPED)) $(CARGO_TEST) $(UNIT)

integration stories:
	SWARMER_BIN=$(abspath $(DEBUG)) SWARMER_SKIPPED=$(abspath $(SKIPPED)) \
		$(CARGO_TEST) --test integration -- --exact in_turns --ignored --nocapture

# In CI, only the skips in .ci/skips.txt are accepted. This catches a package that tests/setup.sh does not install.
report:
	@echo
	@if [ -n "$(CI)" ] && [ -s $(SKIPPED) ] && grep -vxFf .ci/skips.txt $(SKIPPED); then \
		echo 'make test: the skips above are not listed in .ci/skips.txt. Make tests/setup.sh install what they need.'; exit 1; fi
	@if [ -s $(SKIPPED) ]; then echo 'make test: formatting, lints, unit tests and integration tests passed. These checks were skipped:'; \
	sed 's/^/  /' $(SKIPPED); \
	else echo 'make test: formatting, lints, unit tests and integration tests passed. Nothing was skipped.'; fi

fix:
	cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged
	cargo fmt --all
	terraform fmt -recursive terraform
	python3 terraform/document.py
	SWARMER_RECORD=1 cargo test --locked -p swarmer --test interface
	SWARMER_RECORD=1 cargo test --locked -p swarmer-node --test formats fields

bench: build
	@tests/setup.sh bench
	PATH="$(abspath target/bench-etcd):$(abspath target/bench-proxies/sbin):$$PATH:/usr/sbin:$(abspath target/consul):$(abspath target/bench-proxies/bin)" \
		cargo run --release --locked -p swarmer-benchmarks -- $(BENCH)

soak: setup build
	@tests/setup.sh programs
	@tests/setup.sh soak
	$(if $(OLD),tests/fixtures/v0.2.0/build.sh)
	@[ -x target/traefik/traefik ] || echo 'make soak: the Traefik test is skipped, because Traefik is not installed (install micromamba)'
	SWARMER_BIN=$(abspath $(SWARMER)) SWARMER_NO_SKIP=1 SWARMER_ROUNDS=$(ROUNDS) \
		cargo test --locked --test integration -- $(ONLY) --include-ignored --test-threads 1 --nocapture \
		$$([ -x target/traefik/traefik ] || echo --skip ::traefik::)
	$(if $(OLD),SWARMER_BIN=$(abspath $(SWARMER)) SWARMER_NO_SKIP=1 SWARMER_ROUNDS=$(ROUNDS) SWARMER_OLD_RELEASE=0.2.0 \
		cargo test --locked --test integration -- $(OLD) --include-ignored --test-threads 1 --nocapture \
		--skip upgrade::package --skip upgrade::volumes --skip an_undo_names --skip an_image_whose --skip pinned_data_moves)
	@# The tests that depend on the Docker Engine's behaviour run again with the host's older engine.
	SWARMER_BIN=$(abspath $(SWARMER)) SWARMER_ENGINE=host \
		cargo test --locked --test integration -- proxy::from_outside proxy::labels silent_nodes volumes:: --test-threads 1 --nocapture
	@# They also run with Docker 28 and the containerd image store, which pushes, builds and lists images differently.
	SWARMER_BIN=$(abspath $(SWARMER)) SWARMER_NO_SKIP=1 SWARMER_ENGINE=28 \
		cargo test --locked --test integration -- $(ENGINE_TESTS) --test-threads 1 --nocapture
	SWARMER_BIN=$(abspath $(SWARMER)) SWARMER_NO_SKIP=1 SWARMER_ENGINE=28 \
		cargo test --locked --test integration -- images::engines --ignored --nocapture

deb: build
	@packer/deb/build.sh $(SWARMER) $(IMAGES)

box: setup-image build
	@SWARMER=$(SWARMER) OUTPUT=$(IMAGES) packer/build.sh box

image: setup-image build
	@SWARMER=$(SWARMER) OUTPUT=$(IMAGES) packer/build.sh image

iso: setup-image build
	@SWARMER=$(SWARMER) OUTPUT=$(IMAGES) packer/build.sh iso

# The virtual machines run one at a time, because each uses two cores. Emulation makes the test the same on all hosts.
test-image: setup setup-image build packer
	@tests/setup.sh docker-plugins
	SWARMER=$(SWARMER) OUTPUT=$(IMAGES) ACCELERATOR=tcg packer/build.sh iso
	SWARMER=$(SWARMER) OUTPUT=$(IMAGES) ACCELERATOR=tcg packer/build.sh box
	SWARMER_BIN=$(abspath $(SWARMER)) SWARMER_SKIPPED=$(abspath $(SKIPPED)) \
		SWARMER_IMAGE=$(abspath $(IMAGES))/image.qcow2 SWARMER_ISO=$(abspath $(IMAGES))/image.iso \
		SWARMER_BOX=$(abspath $(IMAGES))/libvirt.box \
		cargo test --locked --test integration -- image:: vagrant:: --ignored --test-threads 1 --nocapture
	@if [ -s $(SKIPPED) ]; then echo 'These checks were skipped:'; sed 's/^/  /' $(SKIPPED); fi

setup-image:
	@tests/setup.sh image

# The first run builds the vSphere provider and govc from source.
test-terraform: build
	@tests/setup.sh terraform
	@tests/terraform/providers.sh vsphere aws lint
	@SWARMER=$(abspath $(SWARMER)) target/moto/bin/python tests/terraform/run.py all
