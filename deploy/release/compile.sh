# shellcheck shell=bash disable=SC2154,SC1091
# `./dev release`, which sources this for the sake of its own functions: compiles the programs of each target, and runs `pack` on them.
source deploy/release/common.sh

make_release() {
    local to=target/release-files targets=() options=() programs=$CARGO_TARGET_DIR/rcon/release-programs target
    while (($#)); do
        case $1 in
            --to) to=${2:?--to needs a directory}; shift ;;
            --to=*) to=${1#*=} ;;
            linux-x86_64 | linux-aarch64 | macos-x86_64 | macos-aarch64) targets+=("$1") ;;
            *) die "unknown argument \`$1\`" "./dev release [--to DIR] [{linux,macos}-{x86_64,aarch64}…]" ;;
        esac
        shift
    done
    ((${#targets[@]})) || targets=({linux,macos}-{x86_64,aarch64})
    [[ $(uname -m) == x86_64 ]] || die "a release is built on x86-64" "./dev package builds for this machine"
    [[ $(git rev-parse --is-shallow-repository) == false ]] || die "the version needs the whole Git history" "git fetch --unshallow"
    git diff --quiet HEAD || die "a release is named after its commit, and there are uncommitted changes" "commit or stash them"
    [[ -z $(ls -A "$to" 2>/dev/null) ]] || die "$to is not empty" "remove it, or give --to another directory"
    [[ -z ${RCON_UNOPTIMISED:-} ]] || mapfile -t options < <(without_optimisation)
    own_target
    fix_environment
    rm -rf "$programs"
    for target in "${targets[@]}"; do
        mkdir -p "$programs/$target"
        "compile_${target%-*}" "${target#*-}" "$programs/$target" >&2
    done
    if grep -rlF -e "$CARGO_TARGET_DIR/" -e "${CARGO_HOME:-$HOME/.cargo}/" -e "$PWD/crates/" "$programs" >&2; then
        echo "warning: these programs contain paths of this machine, so a build elsewhere will differ" >&2
    fi
    deploy/release/pack "$programs" "$to"
}

# Keeps this machine's paths, its clock and the caller's compiler flags out of the programs. The last matching prefix counts.
fix_environment() {
    local sources prefix
    sources=$(rustc --print sysroot)/lib/rustlib/src/rust=/rustc/$(rustc -vV | sed -n 's/^commit-hash: //p')
    unset RUSTC_WORKSPACE_WRAPPER CARGO_ENCODED_RUSTFLAGS
    RUSTFLAGS='' CFLAGS='' SOURCE_DATE_EPOCH=$(git log -1 --format=%ct) RCON_BUILD_RELEASE_URL=$(release_url)
    for prefix in "$PWD=/rcon" "${CARGO_HOME:-$HOME/.cargo}=/cargo" "$CARGO_TARGET_DIR=/target" "$sources"; do
        [[ $prefix != *[[:space:]]* ]] || die "compiler flags cannot name \`${prefix%=*}\`" "use a path without spaces"
        RUSTFLAGS+=" --remap-path-prefix=$prefix" CFLAGS+=" -ffile-prefix-map=$prefix"
    done
    export RUSTFLAGS CFLAGS SOURCE_DATE_EPOCH RCON_BUILD_RELEASE_URL CARGO_INCREMENTAL=0 ZERO_AR_DATE=1
}

without_optimisation() {
    printf -- '--config=profile.%s\n' {release,shim}.opt-level=0 shim.lto=false
    sed -n '/^\[profile.release.package\]/,/^\[/s/^\([a-z0-9_-]*\) = .*/--config=profile.release.package.\1.opt-level=0/p' Cargo.toml
}

# compile_linux ARCHITECTURE TO
compile_linux() {
    local triple=$1-unknown-linux-gnu
    local cargo=(tests/cross/cargo "$triple")
    if [[ $1 == aarch64 ]]; then
        check_machine arm64
        cargo=(cargo_for_arm64)
    fi
    "${cargo[@]}" build --release -p rcond -p rconctl "${options[@]}"
    RUSTFLAGS="$RUSTFLAGS $static_flags" "${cargo[@]}" build --profile shim -p rcon-shim "${options[@]}"
    ln -f "$CARGO_TARGET_DIR/$triple"/{release/rcond,release/rconctl,shim/rcon-shim} "$2"
}

# compile_macos ARCHITECTURE TO. The symbol table would name the object files, with their times.
compile_macos() {
    RUSTFLAGS="$RUSTFLAGS -C link-arg=-s" RCON_RELEASE_OPTIONS="--release ${options[*]}" build_for_macos "$1"
    ln -f "$CARGO_TARGET_DIR/$1-apple-darwin/release/rconctl" "$2"
}
