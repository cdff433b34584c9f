# shellcheck shell=bash
# The part of a release that pushes and signs. It compiles nothing and runs nothing that was built. The registry gets:
#   felix-NAME:VERSION-ARCHITECTURE   each image, with its software bill of materials (SBOM) as an attestation
#   felix-NAME:VERSION                the index of those
#   charts/felix:VERSION              the chart, with the digests of the indexes in its values
# The chart comes last. Until it is there, a run that has failed can be repeated; after that, the version is never changed.

export SYFT_CHECK_FOR_APP_UPDATE=false SYFT_FILE_METADATA_SELECTION=none

prepare_to_publish() { # registry signing...
  [[ $commit != *-dirty && $commit != unknown ]] || fail "the checkout is '$commit', and a release needs a commit; commit or remove your changes"
  use_registry "$1"
  use_signing "${@:2}"
  command -v jq >/dev/null || need_packages "publishing a release" jq
  PATH=$("$root/dev/tools" release):$PATH
  PATH=$("$root/dev/tools" helm):$PATH
  refuse_published_version
}

use_registry() { # registry
  registry=${1,,} # the names of accounts may have capitals, those of images may not
  registry=${registry#*://}
  registry=${registry%/}
  # The tools would take a name without a host for one on Docker Hub.
  [[ $registry =~ ^([a-z0-9-]+(\.[a-z0-9-]+)+(:[0-9]+)?|[a-z0-9-]+:[0-9]+)(/[a-z0-9._-]+)*$ ]] ||
    fail "the registry '$1' must be a host with a dot or a port, and then a path, such as registry.example.com/felix"
  chart=$registry/charts/felix
}

use_signing() { # --keyless | --key KEY
  case $1/$# in
  --keyless/1) signing=(--yes) ;;
  --key/2)
    [[ -r $2 || $2 == *://* ]] || fail "cannot read the key '$2'; make one with: cosign generate-key-pair"
    # Without these two files, cosign would fetch Sigstore's and write to its log.
    signing=(--yes --key "$2" --signing-config "$root/dev/release.d/no-services.json" --trusted-root "$root/dev/release.d/no-roots.json")
    ;;
  *) usage ;;
  esac
}

refuse_published_version() {
  local answer
  if answer=$(crane manifest "$chart:$version" 2>&1); then
    fail "$chart:$version is published already. Raise the version, or delete that chart if its release has failed"
  fi
  [[ $answer =~ MANIFEST_UNKNOWN|NAME_UNKNOWN|NOT_FOUND ]] || fail "cannot ask for $chart:$version; check the address, and log in: $answer"
}

publish() {
  local build image
  builds=("$folder"/felix-build-*)
  [ -d "${builds[0]}" ] || fail "$folder has no build; run: dev/release build $folder"
  for build in "${builds[@]}"; do check_build "$build"; done
  rm -rf "$downloads"
  mkdir "$downloads"
  for build in "${builds[@]}"; do cp "$build"/downloads/* "$downloads"; done
  # Before the first push, so that a wrong password leaves no unsigned image behind.
  quietly cosign sign-blob "${signing[@]}" --bundle "$work/trial.json" "${builds[0]}/commit"
  for image in "${images[@]}"; do step "publish felix-$image for ${builds[*]##*-}" publish_image "$image"; done
  step "publish the chart" publish_chart
  step "sign the downloads" sign_downloads
  cat "$downloads/digests.txt"
}

check_build() { # folder
  local image archive config found
  [ -f "$1/commit" ] || fail "the build in $1 is incomplete; run dev/release build again"
  [ "$(<"$1/commit")" = "$commit" ] || fail "$1 was built from $(<"$1/commit"), but the checkout is $commit; build it again, or remove it"
  for image in "${images[@]}"; do
    archive=$1/images/felix-$image.tar
    config=$(tar -xOf "$archive" manifest.json | jq -r '.[0].Config')
    found=$(tar -xOf "$archive" "$config" | jq -r .architecture)
    [ "$found" = "${1##*-}" ] || fail "$archive is for $found; build it on a machine with ${1##*-}"
  done
}

# quietly COMMAND...: shows its messages only if it fails. A terminal gets them all, since cosign may ask for a password or a login.
quietly() {
  if [ -t 0 ]; then "$@"; else "$@" 2>"$work/messages" || { cat "$work/messages" >&2; return 1; }; fi
}

# Only digests that a push has returned are signed, because somebody else can move a tag.
publish_image() { # name
  local repository=$registry/felix-$1 build architecture archive pushed sbom manifests=() index
  for build in "${builds[@]}"; do
    architecture=${build##*-}
    archive=$build/images/felix-$1.tar
    sbom=$downloads/felix-$1-$version-linux-$architecture.spdx.json
    quietly syft scan "docker-archive:$archive" --source-name "$repository" --source-version "$version" --output "spdx-json=$sbom"
    pushed=$(quietly crane push "$archive" "$repository:$version-$architecture")
    quietly cosign attest "${signing[@]}" --type spdxjson --predicate "$sbom" "$pushed"
    manifests+=(--manifest "$pushed")
  done
  index=$(quietly crane index append --docker-empty-base "${manifests[@]}" --tag "$repository:$version")
  quietly cosign sign "${signing[@]}" --recursive "$index"
  echo "$index" >>"$downloads/digests.txt"
}

publish_chart() {
  local copy=$work/felix answer
  cp -r "$root/charts/felix" "$copy"
  pin_images "$copy"
  helm package "$copy" --version "$version" --app-version "$version" --destination "$work" >/dev/null
  answer=$(helm push "$work/felix-$version.tgz" "oci://${chart%/*}" 2>&1) || fail "cannot push the chart: $answer"
  [[ $answer =~ Digest:\ (sha256:[0-9a-f]{64}) ]] || fail "helm has not told the digest of the chart: $answer"
  echo "$chart@${BASH_REMATCH[1]}" >>"$downloads/digests.txt"
  quietly cosign sign "${signing[@]}" "$chart@${BASH_REMATCH[1]}"
}

# With sed, which keeps the comments that `helm show values` prints.
pin_images() { # folder of the chart
  local index name rendered
  sed -i "s|^imageRegistry: .*|imageRegistry: \"$registry\"|" "$1/values.yaml"
  while read -r index; do
    name=${index##*/}
    sed -i "/^    repository: ${name%@*}\$/,/digest:/s/digest: .*/digest: ${name#*@}/" "$1/values.yaml"
  done <"$downloads/digests.txt"
  rendered=$(helm template felix "$1" --kube-version 1.99.0) # any version that the chart accepts
  while read -r index; do
    [[ $rendered == *"\"$index\""* ]] || fail "the chart does not use $index; adapt pin_images to its values.yaml"
  done <"$downloads/digests.txt"
}

sign_downloads() {
  (cd "$downloads" && sha256sum -- *) >"$work/SHA256SUMS"
  mv "$work/SHA256SUMS" "$downloads"
  quietly cosign sign-blob "${signing[@]}" --bundle "$downloads/SHA256SUMS.sigstore.json" "$downloads/SHA256SUMS"
}
