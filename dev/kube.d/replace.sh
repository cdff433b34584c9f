# shellcheck shell=bash
# Removes and replaces nodes, as a cloud does. The new machine keeps the number, the address and the images of the old one.

kube_remove_node() { # node
  kube_kill_node "$1"
  kubectl delete node "$(node_name "$1")" --ignore-not-found >/dev/null
}

kube_replace_node() { # node new-name
  local n=$1 name=$2 dir
  dir=$(node_dir "$n")
  kube_remove_node "$n"
  unmount_below "$dir"
  rm -rf --one-file-system "$dir/kubelet" "$dir/volumes" "$state/pki/node-$n.crt"
  [ "$name" = "$(node_name "$n")" ] || withdraw_volumes "$n"
  echo "$name" >"$dir/name"
  make_node_keys "$n"
  make_volumes "$n"
  offer_volumes "$n"
  kube_start_node "$n"
}
