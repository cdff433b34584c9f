# shellcheck shell=bash
# Installs missing Debian packages in one call of apt. If all are installed, it only queries dpkg.

# need_packages PURPOSE PACKAGE...
need_packages() {
  local purpose=$1 package missing=()
  shift
  command -v dpkg-query >/dev/null || fail "$purpose needs Debian or a derivative; install by hand: $*"
  for package; do
    [ "$(dpkg-query -W -f '${db:Status-Status}' "$package" 2>/dev/null)" = installed ] || missing+=("$package")
  done
  [ ${#missing[@]} -gt 0 ] || return 0
  say "installing with apt, for $purpose: ${missing[*]}"
  as_root apt_install "${missing[@]}"
}

apt_install() {
  local log
  log=$(mktemp)
  if ! { apt_get "$log" update && apt_get "$log" install -y --no-install-recommends "$@"; }; then
    tail -n 20 "$log" >&2
    fail "apt could not install $*; its log is $log"
  fi
  rm -f "$log"
}

# apt_get LOG ARGUMENT...: retries while another process holds one of apt's locks, such as apt-daily after a boot, or another of these
# scripts. Apt's own DPkg::Lock::Timeout waits only for dpkg's lock, not for those of lists and archives.
apt_get() {
  local log=$1 told='' deadline=$((SECONDS + 600))
  shift
  until LC_ALL=C DEBIAN_FRONTEND=noninteractive apt-get "$@" >"$log" 2>&1 </dev/null; do
    if ! grep -q 'Could not get lock' "$log" || ((SECONDS >= deadline)); then return 1; fi
    [ -n "$told" ] || say "waiting for another apt to end: $(grep -m 1 'Could not get lock' "$log")"
    told=yes
    sleep 1
  done
}

# as_root FUNCTION ARGUMENT...: here if this is root already, else through sudo.
as_root() {
  if [ "$EUID" = 0 ]; then "$@"; return; fi
  command -v sudo >/dev/null || fail "root is needed (for: $*) and there is no sudo"
  sudo bash -c "$(declare -f say fail apt_install apt_get); \"\$@\"" "${0##*/}" "$@"
}
