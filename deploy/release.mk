# The Makefile's targets that build and publish images, packages and releases. Paths are relative to the repository's root.

ARCH ?= $(shell go env GOARCH)

.PHONY: image
image: ## Build the image streambus/streambus, a drop-in replacement for Kafka's (needs Docker and a Debian host)
	@STAMP='$(STAMP)' docker/rootfs.sh
	@docker build -t streambus/streambus -t 'streambus/streambus:$(RELEASE)' docker

.PHONY: operator-image
operator-image: ## Build the image streambus/streambus-operator (needs Docker)
	@GOOS=linux GOARCH=$(ARCH) go -C deploy/operator build -ldflags='-s -w' -o '$(CURDIR)/bin/operator-image/streambus-operator' .
	@docker build --platform linux/$(ARCH) -f deploy/operator/Dockerfile -t streambus/streambus-operator -t 'streambus/streambus-operator:$(RELEASE)' bin/operator-image

.PHONY: deb rpm
deb: ## Build bin/streambus_VERSION_ARCH.deb (VERSION=1.2.3, ARCH=amd64 or arm64)
rpm: ## Build bin/streambus_VERSION_ARCH.rpm (same variables as deb)
deb rpm: bin/completion.bash
	@CGO_ENABLED=0 GOOS=linux GOARCH=$(ARCH) go build -trimpath -ldflags='-s -w $(STAMP)' -o bin/$@/streambus ./cmd/streambus
	@deploy/packages/build.sh $@ '$(VERSION)' '$(ARCH)' bin/$@/streambus $< bin

bin/completion.bash: build
	@'$(BIN)' completion bash >$@

# Pinned, like the tools in the Makefile.
GORELEASER ?= go run github.com/goreleaser/goreleaser/v2@v2.20.7

.PHONY: release-snapshot
release-snapshot: bin/completion.bash ## Build the archives, packages and checksums of a release into bin/dist, without publishing
	$(GORELEASER) release --clean --snapshot

.PHONY: release
release: bin/completion.bash ## Build the tagged commit and upload it as a draft release (needs GITHUB_TOKEN)
	$(GORELEASER) release --clean

.PHONY: publish-images
publish-images: image operator-image ## Push the images of this machine's architecture to REGISTRY=host/namespace
	deploy/publish.sh images '$(ARCH)'

.PHONY: publish
publish: ## Tag the pushed images of ARCHES='amd64 arm64' as the release, and push the Helm chart to REGISTRY
	deploy/publish.sh release $(or $(ARCHES),amd64 arm64)
