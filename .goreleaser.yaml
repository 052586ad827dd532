# Run through `make release-snapshot` or `make release`, which first write bin/completion.bash.
version: 2
project_name: streambus
dist: bin/dist

# The binary takes its name from cmd/streambus/VERSION. So does a snapshot, and the hook fails for a tag that differs.
snapshot:
  version_template: '{{ mustReadFile "cmd/streambus/VERSION" }}'
before:
  hooks:
    - grep -Fx {{ .Version }} cmd/streambus/VERSION

builds:
  - &build
    id: darwin
    main: ./cmd/streambus
    env: [CGO_ENABLED=0]
    goos: [darwin]
    goarch: [amd64, arm64]
    flags: [-trimpath]
    ldflags: ["-s -w -X main.commit={{ .FullCommit }}"]
    mod_timestamp: "{{ .CommitTimestamp }}"
  - <<: *build
    id: linux
    goos: [linux]
    # Hooks instead of an nfpms section, so that releases, `make deb` and the package test share deploy/packages/nfpm.yaml.
    # The tilde makes a pre-release sort before its release.
    hooks:
      post:
        - deploy/packages/build.sh deb {{ replace .Version "-" "~" }} {{ .Arch }} "{{ .Path }}" bin/completion.bash bin/dist
        - deploy/packages/build.sh rpm {{ replace .Version "-" "~" }} {{ .Arch }} "{{ .Path }}" bin/completion.bash bin/dist

archives:
  - formats: [tar.gz]
    files: [LICENSE, README.md, CHANGELOG.md, docs/*.md, docs/*.svg, docs/*.png, test/bench/results.md, admin/api/streambus/v1/*.proto, deploy/helm/streambus/values.yaml, deploy/helm/streambus/files/crds/*.yaml]

checksum:
  name_template: checksums.txt
  extra_files: &packages
    - glob: bin/dist/*.deb
    - glob: bin/dist/*.rpm

release:
  draft: true
  prerelease: auto
  extra_files: *packages
