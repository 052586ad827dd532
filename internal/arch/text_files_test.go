package arch

import (
	"go/ast"
	"slices"
	"strings"
	"testing"
)

// rawReaders are the paths that may read a file without package textfile.
var rawReaders = []string{
	// Development tools and file system implementations.
	"admin/api/generate/", "bench/", "embedded/storage.go", "internal/testing/selecttests/", "internal/testing/launcher/", "internal/env/", "sim/",
	// Files that a program writes.
	"backup/image.go", "backup/restore_metadata.go", "cli/kerberos.go", "cmd/streambus/entrypoint.go", "cmd/streambus/internal/kube/",
	"cmd/streambus/link_users.go", "controller/quorum/", "embedded/manifest.go", "internal/resources/", "log/", "internal/diskspace/", "node/internal/replicacheck/",
	"internal/metadatadir/", "node/kafka_data.go", "partition/stray_references.go", "security/kerberos/acceptor.go", "takeover/disk/", "telemetry/process.go", "tier/",
	// Keys that may be binary. Decoding would change them.
	"backup/key.go", "cli/cluster_secret.go", "node/cluster_secret.go", "security/certs/material.go",
	// It decodes the files, and also needs their bytes to see whether the AWS SDK can read them itself.
	"objstore/aws_shared_files.go",
	// Files that go to config.Text.
	"cli/kafkatools/storage.go", "cmd/streambus/internal/container/translate.go", "cmd/streambus/source.go", "config/providers.go",
}

func TestTextFilesUseOneDecoder(t *testing.T) {
	for _, s := range sources(t) {
		if s.test || slices.ContainsFunc(rawReaders, func(p string) bool { return strings.HasPrefix(s.path, p) }) {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			if call, ok := n.(*ast.CallExpr); ok {
				if f, ok := call.Fun.(*ast.SelectorExpr); ok && (f.Sel.Name == "ReadFile" || f.Sel.Name == "LoadX509KeyPair") {
					t.Errorf("%s: %s does not decode text: use internal/textfile, or add the path to rawReaders", s.at(n), f.Sel.Name)
				}
			}
			return true
		})
	}
}
