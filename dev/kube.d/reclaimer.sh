#!/usr/bin/env bash
# Wipes local volumes whose claim was deleted and offers them again, since Kubernetes leaves them Released for good. It is a component of
# its own, because it must run for as long as the cluster is up.
#   reclaimer.sh KUBECTL KUBECONFIG STATE
set -euo pipefail
kubectl=$1
export KUBECONFIG=$2
state=$3

columns='custom-columns=NAME:.metadata.name,PHASE:.status.phase,PATH:.spec.local.path'

# A pod of a dead or slow node may hold the volume still.
in_use() { # path
  local node=${1#"$state"/} source
  source=$(findmnt -n -o SOURCE --target "$1") || return 1
  node=${node%%/*}
  grep -qF " $state/$node/kubelet/" <<<"$(findmnt -rn -o SOURCE,TARGET | grep -F "${source}[")"
}

reclaim() { # volume path
  [[ $2 == "$state"/node-*/volumes/*/data ]] || return 0
  # Its node was replaced by one of another name.
  local name=${1%-volume-*} file=${2%/volumes/*}/name
  if [ -s "$file" ] && [ "$(<"$file")" != "$name" ]; then
    "$kubectl" delete pv "$1" --ignore-not-found --wait=false
    return
  fi
  ! in_use "$2" || return 1
  find "$2" -mindepth 1 -delete
  chown 0:0 "$2"
  chmod 755 "$2"
  "$kubectl" patch pv "$1" --type merge -p '{"spec":{"claimRef":null}}'
}

while true; do
  declare -A waiting=()
  while true; do
    # The read has a timeout only while a volume waits for its pod to end. A status of 128 or more is that timeout; others end the watch.
    timeout=()
    [ ${#waiting[@]} -eq 0 ] || timeout=(-t 1)
    status=0
    read -r "${timeout[@]}" name phase path || status=$?
    if [ "$status" = 0 ]; then
      if [ "$phase" = Released ]; then waiting[$name]=$path; else unset "waiting[$name]"; fi
    elif [ "$status" -le 128 ]; then
      break
    fi
    for volume in "${!waiting[@]}"; do
      if reclaim "$volume" "${waiting[$volume]}"; then unset "waiting[$volume]"; fi
    done
  done < <("$kubectl" get pv --watch --no-headers -o "$columns")
  sleep 1
done
