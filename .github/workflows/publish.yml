# Pushes the images and the chart when a maintainer publishes the draft release of ci.yml. CONTRIBUTING.md lists the settings.
name: Publish

on:
  release:
    types: [published]

permissions:
  contents: read

env:
  REGISTRY: ${{ vars.REGISTRY }}
  CHART_REGISTRY: ${{ vars.CHART_REGISTRY }}

jobs:
  # An image has its host's busybox and bash, so each architecture builds its own.
  images:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    steps:
      - &checkout
        uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the tags decide whether this release is the latest
          persist-credentials: false
      - &check
        run: test "$GITHUB_REF_NAME" = "v$(cat cmd/streambus/VERSION)" && deploy/publish.sh check
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27.x"
          check-latest: true
      - &login
        run: printenv PASSWORD | docker login --username "$USERNAME" --password-stdin "${REGISTRY%%/*}" # helm uses this login too
        env:
          USERNAME: ${{ secrets.REGISTRY_USERNAME }}
          PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
      - run: sudo apt-get update
      - run: make publish-images
        env:
          BUILDX_NO_DEFAULT_ATTESTATIONS: 1 # `docker manifest` cannot combine images that have them

  release:
    needs: images
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - *checkout
      - *check
      - *login
      - run: make publish
