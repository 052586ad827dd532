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
	"admin/api/generate/", "admin/bench/", "test/bench/", "embedded/storage.go", "internal/testing/selecttests/", "internal/testing/launcher/", "internal/system/env/", "test/sim/",
	// Files that a program writes.
	"objstore/backup/image.go", "objstore/backup/restore_metadata.go", "admin/cli/kerberos.go", "cmd/streambus/entrypoint.go", "cmd/streambus/internal/kube/",
	"cmd/streambus/link_users.go", "controller/quorum/", "embedded/manifest.go", "internal/system/resources/", "log/", "internal/disk/diskspace/", "node/internal/replicacheck/",
	"internal/disk/metadatadir/", "node/kafka_data.go", "partition/stray_references.go", "security/kerberos/acceptor.go", "migration/kafkaimport/disk/", "admin/telemetry/process.go", "objstore/tier/", "objstore/timeline/",
	// Keys that may be binary. Decoding would change them.
	"objstore/backup/key.go", "admin/cli/cluster_secret.go", "node/cluster_secret.go", "security/certs/material.go",
	// It decodes the files, and also needs their bytes to see whether the AWS SDK can read them itself.
	"objstore/aws_shared_files.go",
	// Files that go to config.Text.
	"admin/cli/kafkatools/storage.go", "cmd/streambus/internal/container/translate.go", "cmd/streambus/source.go", "internal/config/providers.go",
}

func TestTextFilesUseOneDecoder(t *testing.T) {
	for _, s := range sources(t) {
		if s.test || slices.ContainsFunc(rawReaders, func(p string) bool { return strings.HasPrefix(s.path, p) }) {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			if call, ok := n.(*ast.CallExpr); ok {
				if f, ok := call.Fun.(*ast.SelectorExpr); ok && (f.Sel.Name == "ReadFile" || f.Sel.Name == "LoadX509KeyPair") {
					t.Errorf("%s: %s does not decode text: use internal/text/textfile, or add the path to rawReaders", s.at(n), f.Sel.Name)
				}
			}
			return true
		})
	}
}
