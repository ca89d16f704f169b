# shellcheck shell=bash
# Shared by .ci/run and .ci/long, which source it from the root of the repository.

target=${CARGO_TARGET_DIR:-target}
# Scenario files and diagrams of failing seeds.
findings=$target/findings

# The unused seeds that the gate runs. .ci/long continues after them.
# shellcheck disable=SC2034
gate_seeds=800

# Sets `cpu` to the CPU seconds of this shell's children that have ended.
read_cpu() {
    local fields
    read -ra fields <"/proc/$BASHPID/stat"
    cpu=$(((fields[15] + fields[16]) / $(getconf CLK_TCK)))
}

# Runs a command under a name, and adds the name, its seconds and its CPU seconds to the file $stage_times, if that is set.
stage() {
    local name=$1 began=$SECONDS cpu cpu_before
    shift
    printf '\n== %s\n' "$name"
    read_cpu
    cpu_before=$cpu
    "$@"
    read_cpu
    printf '== %s took %d s and %d CPU s, %d s so far\n' "$name" $((SECONDS - began)) $((cpu - cpu_before)) "$SECONDS"
    echo "$name $((SECONDS - began)) $((cpu - cpu_before))" >>"${stage_times:-/dev/null}"
}

# Installs rustfmt and clippy if the installed Rust lacks them.
toolchain() {
    { cargo fmt --version && cargo clippy --version; } &>/dev/null || rustup component add rustfmt clippy
}

# Installs what the feature `kerberos` needs: MIT Kerberos, and libclang to generate its bindings.
kerberos_headers() {
    if [[ ! -e /usr/include/gssapi/gssapi_krb5.h ]] || ! compgen -G '/usr/lib/llvm*/lib/libclang*.so*' >/dev/null; then
        tests/clients/install libkrb5-dev libclang-dev
    fi
}

# Fails unless the programs $1 and $2 do the same in the runs of 300 seeds.
same_digests() {
    local dir
    dir=$(mktemp -d)
    "$1" sim fuzz --seeds 0..300 --jobs 2 --digests "$dir/first"
    "$2" sim fuzz --seeds 0..300 --jobs 2 --digests "$dir/second"
    diff "$dir/first" "$dir/second"
    rm -r "$dir"
}

# Prints a seed from the hash of the core and the simulator. Each change to them meets unused seeds, and a failure repeats.
# A fix changes the hash too, so FIRST_SEED overrides it to repeat the seeds that failed.
unused_seed() {
    local hash
    hash=$(find core/src sim/src -name '*.rs' -print0 | LC_ALL=C sort -z | xargs -0 cat | sha256sum)
    echo "${FIRST_SEED:-$((16#${hash:0:12}))}"
}

# Runs seeds with $quorate. Prints the minimised scenario of each failing seed, up to 300 lines of it, so that the log alone
# usually reproduces it.
fuzz() {
    local code=0 small
    rm -rf "$findings"
    "${quorate:?}" sim fuzz --jobs 2 --coverage --minimise --html --out "$findings" "$@" || code=$?
    for small in "$findings"/*-min.json; do
        [[ ! -e $small ]] || { printf '\n-- %s, drawn in %s\n' "$small" "${small%.json}.html"; head --lines 300 "$small"; }
    done
    return "$code"
}
