# Verbs over Meson and Ninja; `make help-all` lists them. Everything builds out of tree in build/<kind>.
MESON := meson
JOBS ?= $(shell nproc)
T ?=
J ?=
F ?=
B ?=
C ?=
M ?=
P ?=
TIME ?= 60
PREFIX ?= /usr/local
ARCH ?=
DESTDIR ?=
NINJA := ninja -j $(JOBS)
# Warnings end the builds that developers and CI make. `make release` builds on whatever compiler its
# user has; CI sets WERROR=true for it as well. The choice lasts until the next WERROR=, because
# changing it recompiles everything.
WERROR ?= $(if $(findstring werror=true,$(file <build/release/make-options)),true,false)
# LTO=false builds build/release as a first `make run` does. Link-time optimization takes minutes, and ccache cannot cache it.
LTO := true
# STRICT=true, as in CI, turns unexpected skips into failures.
STRICT ?= false
RUN_TESTS = tools/run-tests$(if $(filter true,$(STRICT)), --strict)

# Without dpkg-dev, Meson picks lib64 even on Debian, where neither the loader nor the packages look.
# Expanded late: pkg-config may only just have been installed.
PKG_CONFIG_DIRS = $(subst :, ,$(shell pkg-config --variable=pc_path pkg-config))
LIBDIR_OPTION = $(patsubst /usr/%/pkgconfig,--libdir=%,$(firstword $(filter /usr/lib/%/pkgconfig,$(PKG_CONFIG_DIRS))))

# What Meson is told for build/<kind>. A build type would win over -Doptimization and -Ddebug beside
# it, so there is one or the other; release is -O3 without -g.
OPTIONS_debug := --buildtype=debug --werror
RELEASE_OPTIMIZATION = -Doptimization=$(if $(filter true,$(LTO)),3,2) -Db_lto=$(LTO)
OPTIONS_release = -Ddebug=false $(RELEASE_OPTIMIZATION) -Dwerror=$(WERROR) --prefix=/usr/local $(LIBDIR_OPTION) \
    -Dtests=disabled -Dbenches=false
# -g1 is enough for stack traces, and compiles and links faster than -g.
OPTIONS_asan := -Ddebug=false -Dc_args=-g1 -Doptimization=1 --werror -Db_sanitize=address,undefined \
    -Db_lundef=false -Dbenches=false -Dplanted=true -Dfailpoints=true
OPTIONS_tsan := -Ddebug=true -Doptimization=1 --werror -Db_sanitize=thread -Db_lundef=false \
    -Dbenches=false
OPTIONS_failpoints := -Ddebug=false -Dc_args=-g1 -Doptimization=1 --werror -Dfailpoints=true -Dtests=disabled \
    -Dbenches=false
OPTIONS_sim := -Ddebug=true -Doptimization=2 --werror -Dplanted=true -Dbenches=false
OPTIONS_fuzz := -Ddebug=true -Doptimization=1 --werror -Db_sanitize=address,undefined \
    -Db_lundef=false -Dfuzz=true -Dtests=disabled -Dbenches=false -Dc_args=-fsanitize=fuzzer-no-link
OPTIONS_bench := --buildtype=release -Db_lto=true -Dtests=disabled
OPTIONS_instructions := --buildtype=release -Dtests=disabled
# The static programs get Debian 13's libraries. SYSROOT= links those of this host, as on systems without dpkg.
SYSROOT ?= $(filter amd64 arm64,$(shell dpkg --print-architecture 2>/dev/null))
STATIC_OPTIONS := --buildtype=release -Dwerror=$(WERROR) -Db_lto=true -Dtests=disabled \
    -Dbenches=false -Dprefer_static=true -Dseccomp=enabled -Dc_link_args=-static-pie
OPTIONS_static = $(STATIC_OPTIONS) $(SYSROOT:%=-Dwebsocket=enabled --cross-file build/sysroot-%/meson.ini)
OPTIONS_static-$(ARCH) = $(STATIC_OPTIONS) --cross-file build/sysroot-$(ARCH)/meson.ini
# The counters are in a mapped file (%c) that all runs of a program share (%m), so a killed or sandboxed server counts too.
COVER_FLAGS := -fprofile-instr-generate=$(CURDIR)/build/cover/profiles/%m%c.profraw
OPTIONS_cover := -Ddebug=false -Doptimization=2 -Dbenches=false -Dfailpoints=true -Db_lundef=false -Dc_link_args=$(COVER_FLAGS) \
    -Dc_args="$(COVER_FLAGS) -fcoverage-mapping -fprofile-update=atomic -mllvm -runtime-counter-relocation"
OPTIONS_fuzz-cover := -Ddebug=false -Doptimization=0 -Dbenches=false -Db_lundef=false -Dc_link_args=-fprofile-instr-generate \
    -Dc_args="-fprofile-instr-generate -fcoverage-mapping"

# $(call configure,KIND[,VARIABLE=...]) sets up build/KIND. tools/compiler chooses the compiler.
configure = @$(2) tools/configure build/$(1) $(OPTIONS_$(1))

# Where root works in somebody else's checkout (sudo make, a container), the files stay that one's.
ifeq ($(shell id -u),0)
ifneq ($(shell stat -c %u .),0)
SHELL := tools/guest-shell
endif
endif

# Lets ccache, if it is installed, share these objects between checkouts. Their debug information may then name
# another checkout as the compilation directory.
asan unit mutants failpoints sim-build sim-seeds: export CCACHE_NOHASHDIR = 1

.DEFAULT_GOAL := debug
.PHONY: help help-all debug release install failpoints sim sim-build sim-seeds asan tsan fuzz-build run cluster \
        test test-full test-long test-kubernetes check unit unit-long mutants asan-setup corpus deps-unit main-programs upstream-versions \
        e2e e2e-asan e2e-tsan models soak parity fmt fmt-check lint lint-new layers docs docs-flags docs-check fuzz fuzz-pack fuzz-cover bench bench-figures bench-compare bench-growth \
        bench-conditions bench-availability bench-kubernetes bench-large bench-replicas bench-fairness bench-features bench-instructions cover cover-build clean deps deps-test deb static e2e-static dist image artifacts

FIRST_TARGETS := run cluster release install test unit e2e test-full sim fmt clean help-all
# $(call describe,TARGETS): prints the comment after the two hash signs of each.
describe = for target in $(1); do sed -nE "s/^$$target:.*\#\# //p" $(MAKEFILE_LIST) | xargs -d '\n' printf '  make %-18s %s\n' $$target; done

help: ## the targets to start with
	@$(call describe,$(FIRST_TARGETS))

help-all: ## all targets
	@$(call describe,$$(sed -nE 's/^([a-z0-9-]+):.*## .*/\1/p' $(MAKEFILE_LIST) | sort))

deps: ## install what building needs (Debian packages, only those missing; root or sudo)
	@tools/setup build

deps-unit:
	@tools/setup build unit

deps-test: ## install what `make test-full` needs as well
	@tools/setup build full lint

debug: deps ## debug build, slow checks on, in build/debug
	$(call configure,debug)
	@$(NINJA) -C build/debug

release: deps ## optimised, hardened build, assertions on: build/release/{etcd,etcdctl,benchmark}
	$(call configure,release)
	@$(NINJA) -C build/release

asan-setup: deps-unit
	$(call configure,asan)
	@$(NINJA) -C build/asan build.ninja

asan: asan-setup ## build with ASan, UBSan, failpoints and planted bugs in build/asan
	@$(NINJA) -C build/asan

# The unit tests that use real threads. The others run on simulated devices, in one thread.
THREADED_UNITS := posix posix_blocking posix_disk posix_executor posix_limits posix_net posix_offload posix_process posix_profile \
    posix_trim backend bench bolt_txn client client2 client_stream ctl grpc_client grpc_local http http_client http_fetch http_raw \
    http_web keeper logging proxy_range_cache retry rpc_lease rpc_watch stream tls tracer wal watcher

tsan: deps-unit ## build the unit tests that use threads with TSan, and run them
	$(call configure,tsan)
	@$(NINJA) -C build/tsan $(THREADED_UNITS:%=test/%_test)
	@$(MESON) test -C build/tsan --no-rebuild --print-errorlogs --timeout-multiplier 5 --suite unit $(THREADED_UNITS)

failpoints: deps ## the server with failpoints, for crash tests, in build/failpoints
	$(call configure,failpoints)
	@$(NINJA) -C build/failpoints etcd

# The simulations that take seeds.
SEEDED_TESTS = $(patsubst sim/%.c,test/%,$(shell grep -l '"SEEDS"' sim/*_test.c))

sim-build: deps-unit
	$(call configure,sim)
	@$(NINJA) -C build/sim sim/sim test/week_test test/queue_order_test test/pasts_test $(SEEDED_TESTS)

sim: sim-build ## simulated clusters under faults: SEED=7 for one, N=1000 for a thousand; BUG=name plants a bug
	@tools/sim --seed $(or $(SEED),1) --count $(or $(N),$(if $(SEED),1,300)) $(if $(BUG),--bug $(BUG))

sim-seeds: sim-build ## record a seed for each planted bug whose seed is missing or stale; BUG=name for one
	$(call configure,asan)
	@$(NINJA) -C build/sim test/raft_sim_test
	@$(NINJA) -C build/asan sim/sim test/raft_sim_test $(SEEDED_TESTS)
	@tools/planted-seeds record $(BUG)

install: deps ## etcd, etcdctl, etcdutl and libetcdclient, below PREFIX (/usr/local), all below DESTDIR
	$(call configure,release)
	@$(NINJA) -C build/release -n | grep -q 'no work to do' || $(NINJA) -C build/release
	@tools/install '$(abspath $(PREFIX))' '$(if $(DESTDIR),$(abspath $(DESTDIR)))'

deb: release ## Debian packages of the server, the tools and the library in build/deb
	@tools/setup deb
	@tools/make-deb

# Meson cannot add or remove the cross file of a build directory.
static: deps ## the programs of the archive and the image, in build/static
	@tools/setup dist
	@$(if $(SYSROOT),tools/sysroot $(SYSROOT))
	@$(if $(SYSROOT),,!) grep -qs cross-file build/static/make-options || rm -rf build/static
	$(call configure,static)
	@$(NINJA) -C build/static programs

dist: static ## an archive of statically linked programs, in build/dist; ARCH=arm64 too
	@tools/make-dist
ifneq ($(ARCH),)
	@tools/setup cross-$(ARCH)
	@tools/sysroot $(ARCH)
	$(call configure,static-$(ARCH))
	@$(NINJA) -C build/static-$(ARCH) programs
	@tools/make-dist $(ARCH)
endif

image: dist ## a container image, without a container engine: build/image (OCI layout), build/image.tar
	@tools/setup image
	@tools/make-image $$(ls -t build/dist/*.tar.gz | head -n 1) build/image

artifacts: ## everything that a release publishes, in build/artifacts: archives, packages, image, SBOMs, checksums
	@tools/make-artifacts --check
	@tools/setup build deb dist image cross-arm64
	@$(MAKE) --no-print-directory dist ARCH=arm64
	@$(MAKE) --no-print-directory deb
	@tools/make-artifacts

# A first `make run` skips link-time optimization, which halves the build. It never downgrades a build of `make release`,
# which also adds the benchmark program, the library and the manual pages.
ifeq ($(findstring b_lto=true,$(file <build/release/make-options))$(filter-out run cluster docs-flags,$(MAKECMDGOALS)),)
LTO := false
endif
main-programs: deps
	$(call configure,release)
	@$(NINJA) -C build/release etcd etcdctl etcdutl

# A terminal gets a summary and the warnings. A pipe or a file gets the server log, and so does LOG=full.
LOG ?= summary
WANTS_SUMMARY = [ '$(LOG)' != full ] && [ -t 1 ] && [ -t 2 ]

run: main-programs ## build, then serve one member on 127.0.0.1:2379 with its data in ./default.etcd; flags in ARGS=, the server log with LOG=full
	@$(WANTS_SUMMARY) && set -- tools/run-member; exec "$$@" build/release/etcd $(ARGS)

cluster: main-programs ## build, then serve the three members of ./Procfile; M=etcd1 for one of them, the server logs with LOG=full
	@$(WANTS_SUMMARY) && set -- --summary; exec tools/cluster "$$@" $(M)

# With GCC, clang-format would add 200 MB of packages, so this tier uses it only where it is installed.
test: ## the tests for every commit, in ten minutes: unit tests, planted bugs, stock clients; ends with a summary
	@tools/setup build test
	@$(MAKE) --no-print-directory layers docs-check $(if $(shell command -v clang-format-22),fmt-check) asan
	@$(RUN_TESTS) quick

test-full: deps-test ## the rest of CI: end-to-end tests with upstream 3.7, format and linters
	@$(MAKE) --no-print-directory fmt-check asan release
	@tools/go-etcd 3.7 >/dev/null || true # without it, the comparisons are skipped
	@tools/raft-scripts || true # likewise
	@$(RUN_TESTS) full

# The programs that put a cluster under load for TSan.
TSAN_E2E := io_threads cluster migration cluster_upkeep backup_storm bench_kubernetes

test-long: deps ## hours of independent jobs: those that have not passed on this commit, or J="sim fuzz"; J=--summary runs none
	@tools/test-long $(J)

test-kubernetes: deps-test image ## kubeadm and the Helm chart under a real kubelet, in an emulated amd64 guest (root, micromamba)
	@tools/setup guest
	@ETCDC_LONG=1 /usr/bin/python3 test/e2e/guest/scenarios.py

check: test ## the same as `make test`

unit: deps-unit ## unit tests; T=wal builds and runs only one module's
	$(call configure,asan)
	@$(NINJA) -C build/asan $(T:%=test/%_test)
	@$(MESON) test -C build/asan --no-rebuild --print-errorlogs --suite unit $(T)

unit-long: deps-test asan ## unit tests and corpora in their long forms
	@tools/raft-scripts
	@$(RUN_TESTS) long

mutants: ## change one comparison, clause or statement at a time in F=paths or since DIFF=commit, and list what no test notices
	@tools/mutants $(F) $(DIFF:%=--diff=%) $(N:%=--count=%) $(SEED:%=--seed=%) $(AGAIN:%=--again=%) --time=$(TIME) --tests='$(T)'

corpus: asan ## replay every fuzz corpus
	@$(MESON) test -C build/asan --no-rebuild --print-errorlogs --suite corpus

# A test that has entered a network namespace cannot download modules. Without a version, its tests are skipped.
upstream-versions: deps-test
	@for version in 3.5 3.6 3.7 3.7.0; do tools/go-etcd $$version >/dev/null || true; done

USES_ALL_VERSIONS := $(ETCDC_LONG)$(if $(ETCDC_UPSTREAM),,$(filter environment,$(origin ETCDC_UPSTREAM)))
E2E_BUILDS := deps-test asan release $(if $(USES_ALL_VERSIONS),upstream-versions) \
    $(if $(ETCDC_LONG),$(if $(filter sim%,$(or $(T),sim)),sim-build))

e2e: $(E2E_BUILDS) ## only the tests that start the real binary; T=book for one
	@$(RUN_TESTS) e2e $(T)

e2e-asan: $(E2E_BUILDS) ## the same under ASan and UBSan
	@$(RUN_TESTS) asan $(T)

e2e-static: $(E2E_BUILDS) static ## the same with the programs of the archive
	@$(RUN_TESTS) static $(T)

e2e-tsan: deps-test asan ## clusters under load, under TSan; T=book for another program
	$(call configure,tsan)
	@$(NINJA) -C build/tsan programs test/etcdclient_sequences
	@$(RUN_TESTS) tsan $(or $(T),$(TSAN_E2E))
	@ETCDC_FORCE_OFFLOAD=restless $(RUN_TESTS) tsan $(or $(T),$(TSAN_E2E))
	@$(if $(T),true,ETCDC_SANITIZED=$(CURDIR)/build/tsan $(RUN_TESTS) tsan client_sequences)

models: deps ## check the Promela models with Spin; T=leases for one, ETCDC_LONG=1 for larger bounds
	@tools/setup models
	@/usr/bin/python3 test/e2e/project/models_test.py $(T)

soak: deps-test release ## real clusters with random features and faults (root): new seeds for TIME=20m, or SEED=7; P=walk for another profile
	@/usr/bin/python3 test/e2e/soak/soak.py $(SEED) $(P:%=--profile=%) --only='$(ONLY)' --time=$(TIME) $(STEPS:%=--steps=%) --with='$(WITH)' --jobs=$(JOBS)

parity: deps-test release ## stock clients under faults, compared with upstream etcd (root): N=13 new seeds, or SEED=7
	@tools/setup full parity
	@/usr/bin/python3 test/e2e/soak/parity.py $(SEED) $(N:%=--count=%) $(CANDIDATE:%=--candidate=%) --jobs=$(JOBS)

fuzz-build: deps
	@tools/setup fuzz
	$(call configure,fuzz,CC=clang-22)
	@$(NINJA) -C build/fuzz fuzzers

fuzz: fuzz-build ## every fuzz target for TIME seconds, or TIME=forever; F=wal for one: make fuzz F=wal TIME=60
	@tools/fuzz-all $(TIME) $(F)

fuzz-pack: fuzz-build ## minimize what the fuzzers have found into corpus/; F=wal for one
	@tools/fuzz-all pack $(F)

fuzz-cover: deps ## the share of the code that parses network input which the corpora alone reach; fails below 90 %
	@tools/setup cover
	$(call configure,fuzz-cover,CC=clang-22 LLVM_PROFILE_FILE=/dev/null)
	@tools/fuzz-cover $(NINJA)

bench: deps ## all micro-benchmarks; B=bolt for one; B=list names them
	$(call configure,bench)
	@$(NINJA) -C build/bench
	@bench/bench-micro $(B)

bench-figures: export ETCDC_PUBLISH = 1
bench-figures: deps-test release ## regenerate the table of docs/reference/performance.md, in about 40 minutes (root)
	@tools/setup availability
	bench/bench-availability --jobs 3 kill-leader isolate-leader disk-leader single-disk-leader vanish freeze
	bench/bench-kubernetes --rounds 3 everyday wear leases pods list
	ROUNDS=3 bench/bench-compare
	bench/bench-fairness
	bench/bench-features

bench-compare: deps-test release ## compare with upstream etcd, into build/reports; ROUNDS=5 KEYS=1000000
	@bench/bench-compare
	@bench/bench-cluster
	@bench/bench-clientv3

bench-conditions: deps-test release ## compare with upstream etcd on slow networks and disks (root, FUSE); P=edge for one profile
	@bench/bench-conditions $(P)

bench-availability: deps-test release ## compare with upstream etcd what clients see when a member fails (root); see ARGS=--help
	@tools/setup availability
	@bench/bench-availability $(ARGS)

bench-kubernetes: deps-test release ## compare with upstream etcd under a Kubernetes load; options in ARGS=, see ARGS=--help
	@bench/bench-kubernetes $(ARGS)

bench-large: deps-test release ## an operator's jobs on 8 and 30 GB, under load (root, 70 GB of disk); see ARGS=--help
	@bench/bench-large $(ARGS)

bench-replicas: deps-test release ## measure the CPU time that read replicas take off the voters
	@bench/bench-replicas $(ARGS)

bench-fairness: deps-test release ## measure a quiet client beside a flood of puts, with upstream etcd
	@bench/bench-fairness $(ARGS)

bench-features: deps-test release ## compare the CPU time and memory of each feature with upstream etcd; ARGS=ranges for one group
	@bench/bench-features $(ARGS)

bench-instructions: deps ## instructions of one operation each, under callgrind
	$(call configure,instructions)
	@$(NINJA) -C build/instructions
	@bench/bench-instructions

bench-growth: deps-test release ## how cost grows, compared with upstream etcd; C=values for one chart
	@bench/bench-growth $(C)

cover-build: deps-test
	@tools/setup cover
	$(call configure,cover,CC=clang-22)
	@mkdir -p build/cover/profiles && chmod 1777 build/cover/profiles
	@$(NINJA) -C build/cover

# Counting slows the programs down, so a test with a time limit may fail; the report is written anyway.
cover: cover-build ## line and branch coverage of the unit tests, fuzz corpora and end-to-end tests, per directory
	@rm -f build/cover/profiles/*
	@status=0; $(RUN_TESTS) cover || status=$$?; tools/cover && exit $$status

fmt: ## clang-format over the tree
	@tools/setup format
	@git ls-files '*.c' '*.h' | xargs clang-format-22 -i

fmt-check:
	@files=$$(git -c safe.directory='*' ls-files '*.c' '*.h') && clang-format-22 --dry-run -Werror $$files

layers: ## check the include rules between layers
	@tools/layers

docs: ## the manual as a searchable site, in build/site; fails on a dead link
	@tools/setup docs
	@tools/make-site build/site

docs-flags: main-programs ## rewrite the references of flags and commands from --help
	@tools/flag-reference build/release/etcd docs/reference/flags.md
	@tools/command-reference build/release docs/reference/commands

docs-check: ## check the links, files, functions and flags that the docs name
	@tools/check-docs

lint-new: deps-test asan ## clang's warnings of all sources, and linters on new files
	@if python3.15 --version >/dev/null 2>&1; then \
	    tools/clang-check build/asan && tools/lint-new build/asan && tools/lint-go build/asan; \
	else echo "skipped: python3.15 is not installed"; fi
	@tools/lint-js

lint: debug layers ## clang-tidy, cppcheck, shellcheck, codespell: those that are installed
	@tools/lint

clean: ## remove build/
	@rm -rf build
