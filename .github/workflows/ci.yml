# Every job only calls make targets, so each can be reproduced locally.
name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  ci:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 60
    name: ${{ matrix.stage }}
    strategy:
      fail-fast: false
      matrix:
        stage: [check, test WITH_RACE=1, test-slow WITH_RACE=1, test-gate, race] # what .ci/run runs on one machine
    steps:
      - &checkout
        uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the upgrade tests build earlier releases
          persist-credentials: false
      - &setup-go
        uses: actions/setup-go@v6
        with:
          go-version: "1.27.x"
          check-latest: true
      - &setup-runtimes
        uses: ./.github/actions/runtimes
      # Root installs the clients.
      - run: sudo env "PATH=$PATH" CI=true make ${{ matrix.stage }}

  audit:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    steps:
      - *checkout
      - *setup-go
      - run: make vulncheck

  site:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 20
    steps:
      - *checkout
      - *setup-go
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: make site
        env:
          SITE_BASE: ${{ vars.SITE_BASE }}
      - uses: actions/upload-pages-artifact@v4
        with:
          path: bin/site

  # docs/HACKING.md says how to enable this.
  publish-site:
    if: github.ref == 'refs/heads/main' && vars.SITE_BASE != ''
    needs: site
    runs-on: ubuntu-latest
    timeout-minutes: 10
    concurrency: pages
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deploy.outputs.page_url }}
    steps:
      - id: deploy
        uses: actions/deploy-pages@v4

  test-all:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' || github.ref_type == 'tag'
    runs-on: ubuntu-latest
    timeout-minutes: 180
    steps:
      - *checkout
      - *setup-go
      - *setup-runtimes
      - uses: mamba-org/setup-micromamba@v2 # for the Kubernetes tests
        with:
          init-shell: none
      - run: sudo env "PATH=$PATH" CI=true make test-all

  nightly:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    timeout-minutes: 360
    steps:
      - *checkout
      - *setup-go
      - *setup-runtimes
      - run: sudo env "PATH=$PATH" CI=true make nightly

  release:
    if: github.ref_type == 'tag'
    needs: [ci, test-all, audit]
    runs-on: ubuntu-latest
    timeout-minutes: 60
    permissions:
      contents: write
    steps:
      - *checkout
      - *setup-go
      - run: make release
        env:
          GITHUB_TOKEN: ${{ secrets.GITHUB_TOKEN }}
