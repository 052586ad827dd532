#!/usr/bin/env bash
# Packages a Linux binary with nfpm and prints the package's path. `make deb`, `make rpm` and goreleaser all call this script.
# MAINTAINER and SOURCE_DATE_EPOCH default to the last commit's author and time. NFPM names an installed nfpm.
set -euo pipefail

fail() {
  echo "$0: $1" >&2
  exit 2
}

[ $# -eq 6 ] || fail "usage: build.sh deb|rpm VERSION amd64|arm64 BINARY BASH_COMPLETION OUTPUT_DIR"
format=$1
VERSION=$2
ARCH=$3
[[ $format =~ ^(deb|rpm)$ ]] || fail "unknown format '$format': use deb or rpm"
[[ $VERSION =~ ^[0-9][0-9A-Za-z.+~-]*$ ]] || fail "invalid version '$VERSION': use a form such as 1.2.3"
[[ $ARCH =~ ^(amd64|arm64)$ ]] || fail "unknown architecture '$ARCH': use amd64 or arm64"
MAINTAINER=${MAINTAINER:-$(git log -1 --format='%an <%ae>')} || fail "outside a Git checkout, set MAINTAINER='Name <address>'"
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}

STAGE=$(mktemp -d)
trap 'rm -rf "$STAGE"' EXIT
cp "$4" "$STAGE/streambus"
cp "$5" "$STAGE/completion"
mkdir -p "$6"
package="$(cd "$6" && pwd)/streambus_${VERSION}_$ARCH.$format"

cd "$(dirname "$0")"
gzip -9n <streambus.1 >"$STAGE/streambus.1.gz"
date=$(date -uR -d "@$SOURCE_DATE_EPOCH" 2>/dev/null || date -uR -r "$SOURCE_DATE_EPOCH") # GNU, then BSD
printf 'streambus (%s) unstable; urgency=medium\n\n  * See CHANGELOG.md in the source.\n\n -- %s  %s\n' "$VERSION" "$MAINTAINER" "$date" |
  gzip -9n >"$STAGE/changelog.gz"

export VERSION ARCH MAINTAINER SOURCE_DATE_EPOCH STAGE
unset GOOS GOARCH # nfpm runs on this machine, whatever the package is for
${NFPM:-go run github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.49.1} package --packager "$format" --target "$package" >/dev/null
echo "$package"
