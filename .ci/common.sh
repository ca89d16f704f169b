# shellcheck shell=bash
# Shared by .ci/run and .ci/long, which source it from the root of the repository.

target=${CARGO_TARGET_DIR:-target}
# Scenario files and diagrams of failing seeds.
findings=$target/findings

stage() {
    local name=$1 began=$SECONDS
    shift
    printf '\n== %s: %s\n' "$name" "$*"
    "$@"
    printf '== %s took %d s, %d s so far\n' "$name" $((SECONDS - began)) "$SECONDS"
}

# Installs a version of Rust ($2) from conda-forge into a directory ($1).
conda_rust() {
    micromamba create --yes --quiet --prefix "$1" --override-channels --channel conda-forge "rust=$2"
}

# Uses conda-forge's Rust if the installed one lacks rustfmt or clippy.
toolchain() {
    if cargo fmt --version &>/dev/null && cargo clippy --version &>/dev/null; then
        return
    fi
    local prefix
    prefix=$(realpath -m "$target/rust")
    if [[ ! -x $prefix/bin/cargo-clippy ]]; then
        command -v micromamba >/dev/null || { echo "install Rust with rustfmt and clippy, or micromamba" >&2; return 1; }
        conda_rust "$prefix" 1.95.0
    fi
    export PATH=$prefix/bin:$PATH
}

# Fails if `cargo run` would compile anything after `cargo test --workspace`. That happens when a test's dependency
# turns on a feature of a package that the program uses too.
one_build() {
    local artifacts
    artifacts=$(cargo build --locked --message-format json)
    if grep -q '"fresh":false' <<<"$artifacts"; then
        echo "the program and the tests do not share one build: compare 'cargo tree -e features' with and without '-e no-dev'" >&2
        return 1
    fi
}

# Installs what the feature `kerberos` needs: MIT Kerberos, and libclang to generate its bindings.
kerberos_headers() {
    if [[ ! -e /usr/include/gssapi/gssapi_krb5.h ]] || ! compgen -G '/usr/lib/llvm*/lib/libclang*.so*' >/dev/null; then
        tests/clients/install libkrb5-dev libclang-dev
    fi
}

# Fails unless the programs $1 and $2 do the same in the runs of both generators.
same_digests() {
    local first=$1 second=$2 run dir
    dir=$(mktemp -d)
    for run in 2:0..200 1:7000000..7000030; do
        local seeds=(--generator "${run%:*}" --seeds "${run#*:}" --jobs 2)
        "$first" sim fuzz "${seeds[@]}" --digests "$dir/first"
        "$second" sim fuzz "${seeds[@]}" --digests "$dir/second"
        diff "$dir/first" "$dir/second"
    done
    rm -r "$dir"
}

# Prints a seed from the hash of the core and the simulator. Each change to them meets unused seeds, and a failure repeats.
# A fix changes the hash too, so FIRST_SEED overrides it to repeat the seeds that failed.
unused_seed() {
    local hash
    hash=$(find core/src sim/src -name '*.rs' -print0 | LC_ALL=C sort -z | xargs -0 cat | sha256sum)
    echo "${FIRST_SEED:-$((16#${hash:0:12}))}"
}

# Runs seeds with $quorate. Prints the minimised scenario of each failing seed, so that the log alone reproduces it.
fuzz() {
    local code=0 small
    rm -rf "$findings"
    "${quorate:?}" sim fuzz --jobs 2 --minimise --html --out "$findings" "$@" || code=$?
    for small in "$findings"/*-min.json; do
        [[ ! -e $small ]] || { printf '\n-- %s, drawn in %s\n' "$small" "${small%.json}.html"; cat "$small"; }
    done
    return "$code"
}
