# The one door for the developer. `make test` writes nothing to the tree and is what CI runs;
# `make fix` is the only target that writes to it.

SHELL := /bin/sh
# A failed test says what it saw; where in the harness it saw it tells nobody anything.
export RUST_LIB_BACKTRACE ?= 0
TARGET := $(or $(CARGO_TARGET_DIR),target)
SWARMER := $(TARGET)/release/swarmer
# The stories run on it.
DEBUG := $(TARGET)/debug/swarmer
SKIPPED := $(TARGET)/skipped.txt
IMAGES := $(TARGET)/image
ROUNDS ?= 1000
# The stories of make soak; ONLY=kv_faults runs those with kv_faults in their names.
ONLY ?= kv_faults histories proxy::numbers deploy_faults upgrade lose_power replacement volumes:: swarm_revival patroni vault consul_template prometheus go_client conformance
# Providers, simulators and the linter, once built, are kept.
export SWARMER_TERRAFORM ?= $(abspath $(TARGET))/terraform

# Clippy compiles, instead of the compiler: its lints cost no second pass over all crates. And always the whole
# workspace is compiled: for a part of it the dependencies would have other features, and be compiled again.
CARGO_TEST := CLIPPY_ARGS=-Dwarnings RUSTC_WORKSPACE_WRAPPER=clippy-driver cargo test --locked --workspace
UNIT := --lib --bins $(foreach file,$(wildcard agent/*/tests/*.rs),--test $(basename $(notdir $(file))))

.NOTPARALLEL:
.PHONY: help demo ui pictures test fix bench soak setup build check compile packer unit stories report deb box image iso test-image setup-image terraform test-terraform

help:
	@echo 'make demo   a real cluster on this machine: no root, no Docker'
	@echo 'make ui     build the web page, which is a part of the agent'
	@echo 'make pictures  those of the web page, for the documentation'
	@echo 'make test   everything that CI runs'
	@echo 'make fix    format, apply what clippy can mend, renew what tests compare with'
	@echo 'make deb    the agent as a Debian package, for hosts that exist already'
	@echo 'make box    the Vagrant box for libvirt; make image: the disk image; make iso: the bootable ISO'
	@echo 'make test-image  builds image and ISO, boots them, and tells how it went'
	@echo 'make test-terraform  makes, reads back, replaces and destroys clusters on simulators of AWS and vSphere'
	@echo 'make bench  the figures, beside those of etcd, Consul, dnsmasq and knot; BENCH=--help lists its options'
	@echo 'make soak   on the release binary: ROUNDS=$(ROUNDS) rounds of kills and power cuts, every machine is replaced,'
	@echo '            more of Consul'\''s clients; ONLY=kv_faults runs the stories with that in their names'

demo:
	@tests/setup.sh demo
	cargo build --profile demo --locked -p swarmer
	$(TARGET)/demo/swarmer demo

# What it builds is committed: the agent needs no Node.
ui:
	cd agent/ui && npm ci --no-audit --no-fund && npm run build

pictures: build
	SWARMER_BIN=$(abspath $(SWARMER)) cargo test --locked --test stories ui::pictures -- --ignored
	cp $(TARGET)/pictures/overview-*.png $(TARGET)/pictures/service-*.png $(TARGET)/pictures/deploy-*.png docs/pictures/

# Each step is a make of its own, so that its seconds can be told, also of one that fails.
test:
	@seconds=; for step in setup check compile terraform unit stories; do \
		start=$$(date +%s); $(MAKE) --no-print-directory $$step; code=$$?; \
		seconds="$$seconds$$(printf '%6d s  %s' $$(($$(date +%s) - start)) $$step)\n"; \
		[ $$code = 0 ] || break; \
	done; printf "\n$$seconds"; exit $$code
	@$(MAKE) --no-print-directory report

setup:
	@tests/setup.sh packages
	@mkdir -p $(TARGET) && rm -f $(SKIPPED)

check:
	cargo fmt --all --check
	@if cargo deny --version >/dev/null 2>&1; then \
		cargo deny check licenses bans sources || exit 1; \
		if cargo deny fetch db >/dev/null 2>&1; then cargo deny check advisories; \
		else echo 'cargo deny check advisories: skipped, its database cannot be fetched' | tee -a $(SKIPPED); fi; \
	else echo 'cargo deny: skipped, for want of cargo-deny (cargo install cargo-deny)' | tee -a $(SKIPPED); fi

# Meanwhile the programs that only tests need are fetched.
compile:
	@tests/setup.sh programs & $(CARGO_TEST) --all-targets --no-run; code=$$?; wait; exit $$code

build:
	cargo build --release --locked -p swarmer

# Offline: the four sources' arguments, not what they would download.
packer:
	@if packer version >/dev/null 2>&1; then packer/build.sh validate >/dev/null && echo 'packer: all sources are valid'; \
	else echo 'packer validate: skipped, for want of packer' | tee -a $(SKIPPED); fi

# Without a cloud and without a build of providers: seconds. make test-terraform does all.
terraform:
	@if ! terraform version >/dev/null 2>&1; then echo 'terraform: skipped, for want of terraform 1.9 or later' | tee -a $(SKIPPED); \
	else SWARMER=$(abspath $(DEBUG)) SWARMER_SKIPPED=$(abspath $(SKIPPED)) python3 tests/terraform/run.py quick; fi

unit:
	$(CARGO_TEST) $(UNIT)

stories:
	SWARMER_BIN=$(abspath $(DEBUG)) SWARMER_SKIPPED=$(abspath $(SKIPPED)) \
		$(CARGO_TEST) --test stories -- --exact in_turns --ignored --nocapture

# In CI what is skipped must be known: a package that setup.sh forgets shows as a skip.
report:
	@echo
	@if [ -n "$(CI)" ] && [ -s $(SKIPPED) ] && grep -vxFf .ci/skips.txt $(SKIPPED); then \
		echo 'make test: the skips above are not in .ci/skips.txt; tests/setup.sh should install what they want'; exit 1; fi
	@if [ -s $(SKIPPED) ]; then echo 'make test: formatting, lints, unit tests and stories passed, but for these, which were skipped:'; \
	sed 's/^/  /' $(SKIPPED); \
	else echo 'make test: formatting, lints, unit tests, loopback and namespace stories passed; nothing was skipped.'; fi

fix:
	cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged
	cargo fmt --all
	terraform fmt -recursive terraform
	python3 terraform/document.py
	SWARMER_RECORD=1 cargo test --locked -p swarmer --test interface
	SWARMER_RECORD=1 cargo test --locked -p swarmer-node --test formats fields

bench: build
	@tests/setup.sh bench
	PATH="$$PATH:/usr/sbin:$(abspath target/consul)" cargo run --release --locked -p swarmer-tests --bin bench -- $(BENCH)

soak: setup build
	@tests/setup.sh programs
	@tests/setup.sh soak
	SWARMER_BIN=$(abspath $(SWARMER)) SWARMER_NO_SKIP=1 SWARMER_ROUNDS=$(ROUNDS) \
		cargo test --locked --test stories -- $(ONLY) --include-ignored --test-threads 1 --nocapture
	@# What leans on an engine's ways once more with the host's older one.
	SWARMER_BIN=$(abspath $(SWARMER)) SWARMER_HOST_ENGINE=1 \
		cargo test --locked --test stories -- proxy::from_outside proxy::labels silent_nodes volumes:: --test-threads 1 --nocapture

deb: build
	@packer/deb/build.sh $(SWARMER) $(IMAGES)

box: setup-image build
	@SWARMER=$(SWARMER) OUTPUT=$(IMAGES) packer/build.sh box

image: setup-image build
	@SWARMER=$(SWARMER) OUTPUT=$(IMAGES) packer/build.sh image

iso: setup-image build
	@SWARMER=$(SWARMER) OUTPUT=$(IMAGES) packer/build.sh iso

# One machine at a time: each takes both cores. Emulated, so that it is the same everywhere.
test-image: setup setup-image build packer
	SWARMER=$(SWARMER) OUTPUT=$(IMAGES) ACCELERATOR=tcg packer/build.sh iso
	SWARMER=$(SWARMER) OUTPUT=$(IMAGES) ACCELERATOR=tcg packer/build.sh box
	SWARMER_BIN=$(abspath $(SWARMER)) SWARMER_SKIPPED=$(abspath $(SKIPPED)) \
		SWARMER_IMAGE=$(abspath $(IMAGES))/image.qcow2 SWARMER_ISO=$(abspath $(IMAGES))/image.iso \
		SWARMER_BOX=$(abspath $(IMAGES))/libvirt.box \
		cargo test --locked --test stories -- image:: vagrant:: --ignored --test-threads 1 --nocapture
	@if [ -s $(SKIPPED) ]; then echo 'skipped:'; sed 's/^/  /' $(SKIPPED); fi

setup-image:
	@tests/setup.sh image

# The first time builds the providers, which takes an hour on two cores; the stories take half of one.
test-terraform: build
	@tests/setup.sh terraform
	@tests/terraform/providers.sh vsphere aws lint
	@SWARMER=$(abspath $(SWARMER)) target/moto/bin/python tests/terraform/run.py all
