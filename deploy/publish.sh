#!/usr/bin/env bash
# Pushes the release in cmd/streambus/VERSION to REGISTRY, to which docker and helm must be logged in. Each step can be repeated,
# and leaves a published image or chart of that version unchanged.
#
#   publish.sh check             only validates REGISTRY and CHART_REGISTRY
#   publish.sh images ARCH       pushes the images that make has built on this machine, with the tag VERSION-ARCH
#   publish.sh release ARCH...   combines those under the tag VERSION, and pushes a chart that uses them
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

fail() {
  echo "$0: $1" >&2
  exit 2
}

registry=${REGISTRY:-}
charts=${CHART_REGISTRY:-$registry/charts}
version=$(cat cmd/streambus/VERSION)
images=(streambus streambus-operator)

# Docker takes a name without a host for one on Docker Hub, and would send the password there.
for name in "$registry" "$charts"; do
  [[ $name =~ ^[a-z0-9-]+[.:][a-z0-9.:-]+(/[a-z0-9._-]+)+$ ]] || fail "invalid registry '$name': set REGISTRY to a form such as registry.example.com/team"
done
[[ $charts != docker.io/*/* ]] || fail "Docker Hub has no nested namespaces: set CHART_REGISTRY to a second namespace"
[ "${charts%%/*}" = "${registry%%/*}" ] || fail "CHART_REGISTRY must be on the host of REGISTRY, whose login it uses"
[ "$charts" != "$registry" ] || fail "the chart would replace the image of the same name: CHART_REGISTRY must differ from REGISTRY"

# is_published NAME LOOKUP... fails if the lookup gives no answer. Some registries deny access to a repository that does not exist yet.
is_published() {
  local name=$1 answer status=0
  shift
  answer=$("$@" 2>&1) || status=$?
  if [ "$status" = 0 ]; then
    echo "$name is already published, and stays unchanged"
    return 0
  fi
  grep -qiE 'no such manifest|(manifest|name) unknown|: not found|repository .* not found|artifact .* not found|denied|unauthorized' <<<"$answer" ||
    fail "cannot tell whether $name is published: $answer"
  return 1
}

has_image() { is_published "$registry/$1:$version" docker manifest inspect "$registry/$1:$version"; }

push_images() {
  local arch=$1 image built
  for image in "${images[@]}"; do
    if has_image "$image"; then continue; fi
    built=$(docker image inspect --format '{{.Architecture}}' "streambus/$image:$version")
    [ "$built" = "$arch" ] || fail "the image $image is for $built: build it on an $arch machine"
    docker tag "streambus/$image:$version" "$registry/$image:$version-$arch"
    docker push "$registry/$image:$version-$arch"
  done
}

# combine TAG ARCH...
combine() {
  local tag=$1 image
  shift
  for image in "${images[@]}"; do
    docker manifest rm "$registry/$image:$tag" >/dev/null 2>&1 || true # the local copy that a failed run has left
    if [ "$tag" = "$version" ] && has_image "$image"; then continue; fi
    docker manifest create "$registry/$image:$tag" "${@/#/$registry/$image:$version-}"
    docker manifest push --purge "$registry/$image:$tag"
  done
}

push_chart() {
  local image
  if is_published "the chart $version" helm show chart "oci://$charts/streambus" --version "$version"; then return; fi
  stage=$(mktemp -d)
  trap 'rm -rf "$stage"' EXIT
  cp -R deploy/helm/streambus "$stage"
  sed "s|repository: streambus/|repository: $registry/|" deploy/helm/streambus/values.yaml >"$stage/streambus/values.yaml"
  for image in "${images[@]}"; do
    grep -q "repository: $registry/$image\$" "$stage/streambus/values.yaml" || fail "values.yaml does not name the image $image"
  done
  helm package --destination "$stage" "$stage/streambus"
  helm push "$stage/streambus-$version.tgz" "oci://$charts"
}

# highest_release ignores pre-releases.
highest_release() { git tag --list 'v*' --sort=version:refname | sed '/-/d' | tail -n 1; }

case "${1:-} $#" in
  "check 1") ;;
  "images 2") push_images "$2" ;;
  "release "[2-9])
    shift
    combine "$version" "$@"
    push_chart
    if [ "v$version" = "$(highest_release)" ]; then combine latest "$@"; fi
    ;;
  *) fail "usage: publish.sh check | images ARCH | release ARCH..." ;;
esac
