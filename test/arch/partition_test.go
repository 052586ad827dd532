package arch

import (
	"go/ast"
	"go/types"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// maxPartitionMethods may only be lowered.
const maxPartitionMethods = 130

func TestPartitionDoesNotGrow(t *testing.T) {
	methods := 0
	for _, s := range sources(t) {
		if s.test || s.pkg != "partition" {
			continue
		}
		for _, d := range s.file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && f.Recv != nil && strings.TrimPrefix(types.ExprString(f.Recv.List[0].Type), "*") == "Partition" {
				methods++
			}
		}
	}
	if methods == 0 || methods > maxPartitionMethods {
		t.Errorf("Partition has %d methods, want at most %d: give the feature's state and methods a type of their own", methods, maxPartitionMethods)
	}
}

func TestProducePathMentionsNoOtherFeature(t *testing.T) {
	feature := regexp.MustCompile(`^(backups?|links?|diagnos.*)$`)
	for _, name := range strings.Fields("partition.go append.go admission.go internal/validate/validate.go packing.go transactions.go flush.go read.go insync.go acks.go") {
		text, err := os.ReadFile(filepath.Join(root(t), "partition", name))
		if err != nil {
			t.Fatal(err)
		}
		for _, word := range lowerCaseWords(string(text)) {
			if feature.MatchString(word) {
				t.Errorf("partition/%s is on the produce path, and mentions %q", name, word)
			}
		}
	}
}

func TestPartitionREADMEMapsEveryFile(t *testing.T) {
	section := readmeSection(t, "partition", "Files")
	files := map[string]bool{}
	for _, s := range sources(t) {
		if s.test || s.pkg != "partition" {
			continue
		}
		name := "`" + path.Base(s.path) + "`"
		files[name] = true
		if name != "`doc.go`" && !strings.Contains(section, name) {
			t.Errorf("partition/README.md does not have %s in its map of files", name)
		}
	}
	for _, name := range regexp.MustCompile("`[a-z_]+\\.go`").FindAllString(section, -1) {
		if !files[name] {
			t.Errorf("partition/README.md names %s, which does not exist", name)
		}
	}
}
