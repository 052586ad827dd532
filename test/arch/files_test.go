package arch

import (
	"go/ast"
	"maps"
	"slices"
	"strings"
	"testing"
)

// A file operation that bypasses env.FS is never run by the crash tests, the I/O error test or the simulator, and the stall detector does
// not see it.

// directFileAccess lists the folders and files that may call the operating system, with the reason.
var directFileAccess = map[string]string{
	"internal/system/env":          "it implements env.FS",
	"internal/system/rawcall":      "env.FS makes its syncs and direct writes through it",
	"admin/cli":                    "client commands read and write the user's files",
	"admin/operations":             "it only reads the credentials and offsets files that a command names",
	"cmd":                          "the process reads its configuration before it has an Env",
	"admin/bench":                  "not part of the server",
	"test/bench":                   "not part of the server",
	"internal/testing/selecttests": "not part of the server",
	"internal/testing/docfigure":   "not part of the server",
	"internal/testing/launcher":    "not part of the server",
	"internal/testing/msktest":     "not part of the server",
	"admin/api/generate":           "not part of the server",

	"internal/disk/diskspace/ballast.go": "it frees the blocks of empty files that have another name, which env.FS rejects",

	"embedded/manifest.go":                "the host's directory of an embedded cluster, outside the log directories",
	"embedded/options.go":                 "it only reads the host's files that the configuration refers to",
	"embedded/storage.go":                 "it removes that directory",
	"objstore/dir.go":                     "it stands for a remote store, whose faults are injected at objstore's own interface",
	"objstore/dir_list.go":                "as objstore/dir.go",
	"objstore/dir_nfs.go":                 "as objstore/dir.go",
	"objstore/aws_shared_files.go":        "it only reads the host's credential files",
	"backup/key.go":                       "it only reads the key file, for the CLI too",
	"admin/telemetry/tracing/settings.go": "it only reads a certificate that an OTEL_ variable names",
	"admin/telemetry/process.go":          "it only reads /proc",
	"internal/system/resources/memory.go": "it only reads the cgroup's limits",
	"migration/kafkaimport/disk/files.go": "it copies permissions, which simulated file systems do not have",
	"internal/disk/metadatadir/find.go":   "it only compares paths through symbolic links and bind mounts, which simulated file systems do not have",
	"broker/write_linux.go":               "sendfile and read-ahead on the descriptor that env.File.Fd returns",
}

var fileOperations = strings.Fields(`Access Chmod Chown Chtimes CopyFS Creat Create CreateTemp DirFS Fadvise Fallocate Fchmod Fdatasync Flock
	FcntlFlock Fstat Fstatfs Fsync Ftruncate Lchown Link Linkat Lstat Mkdir MkdirAll MkdirTemp NewFile Open Openat OpenFile OpenInRoot OpenRoot
	Pread Preadv Pwrite Pwritev ReadDir ReadFile Readlink Remove RemoveAll Rename Renameat Rmdir Sendfile Stat Statfs Symlink Sync SyncFileRange
	TempFile Truncate Unlink Unlinkat WriteFile`)

// fileAccess has, by import name, what reaches the file system directly.
var fileAccess = map[string][]string{
	"os": fileOperations, "syscall": fileOperations, "unix": fileOperations, "ioutil": fileOperations,
	"filepath": {"EvalSymlinks", "Glob", "Walk", "WalkDir"},
	"vfs":      {"Default"},
}

func TestFileOperationsGoThroughEnv(t *testing.T) {
	unused := maps.Clone(directFileAccess)
	for _, s := range sources(t) {
		if s.test {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			call, ok := n.(*ast.SelectorExpr)
			if !ok {
				return true
			}
			pkg, ok := call.X.(*ast.Ident)
			if !ok || pkg.Obj != nil || !slices.Contains(fileAccess[pkg.Name], call.Sel.Name) {
				return true
			}
			for allowed := range directFileAccess {
				if s.path == allowed || strings.HasPrefix(s.path, allowed+"/") {
					delete(unused, allowed)
					return true
				}
			}
			t.Errorf("%s uses %s.%s: use env.FS, or list the file in directFileAccess", s.at(n), pkg.Name, call.Sel.Name)
			return true
		})
	}
	for allowed := range unused {
		t.Errorf("%s no longer needs its entry in directFileAccess", allowed)
	}
}
