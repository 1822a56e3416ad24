# shellcheck shell=bash
# phase NAME: records the seconds since the last phase, or since the script began, in the file that RCON_PHASES names, if any.
phase() {
    [[ -z ${RCON_PHASES:-} ]] || printf '%6d s  %s\n' $((SECONDS - ${phase_began:-0})) "$1" | tee -a "$RCON_PHASES" >&2
    phase_began=$SECONDS
}
