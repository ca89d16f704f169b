# shellcheck shell=bash disable=SC2034  # The scripts use the variables.
# Shared by `build` and `pack`, which source it from the root of the repository.

# Rust's target, with the oldest supported glibc after a dot, and the wheel's tag.
declare -A rust_targets=(
    [linux-x86_64]=x86_64-unknown-linux-gnu.2.17
    [linux-aarch64]=aarch64-unknown-linux-gnu.2.17
    [macos-arm64]=aarch64-apple-darwin
)
declare -A wheel_tags=(
    [linux-x86_64]=manylinux2014_x86_64.manylinux_2_17_x86_64
    [linux-aarch64]=manylinux2014_aarch64.manylinux_2_17_aarch64
    [macos-arm64]=macosx_13_0_arm64
)
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")

# Installs the tools of requirements.txt, and puts them on the PATH.
install_tools() {
    local tools=$target/prebuilt-venv
    if ! cmp -s packaging/prebuilt/requirements.txt "$tools/requirements.txt"; then
        python3 -m venv --clear "$tools"
        "$tools/bin/pip" install --quiet --disable-pip-version-check -r packaging/prebuilt/requirements.txt
        cp packaging/prebuilt/requirements.txt "$tools"
    fi
    export PATH=$tools/bin:$PATH
}
