package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
)

func TestProduceSplitsAtCROnlyOnRequest(t *testing.T) {
	t.Parallel()
	cluster := kfake.MustCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "0", "1", "2", "3"))
	defer cluster.Close()
	bootstrap := "-b=" + cluster.ListenAddrs()[0]
	for i, row := range []struct {
		text, want    string
		split, warned bool
	}{
		{"a\rb\r\n\nc", "a|b||c|", true, false}, {"\xff\xfea\x00\r\x00b\x00", "a|b|", true, false},
		{"a\rb", "a\rb|", false, true}, {"a\rb\nc\r\n", "a\rb|c|", false, false},
	} {
		file := filepath.Join(t.TempDir(), "records")
		if err := os.WriteFile(file, []byte(row.text), 0o600); err != nil {
			t.Fatal(err)
		}
		_, _, stderr := call(t, "", "produce", fmt.Sprint(i), "-f", file, fmt.Sprint("--split-cr=", row.split), bootstrap)
		if _, got, _ := call(t, "", "consume", fmt.Sprint(i), "--until-end", "--format=%s|", bootstrap); got != row.want || strings.Contains(stderr, "--split-cr") != row.warned {
			t.Errorf("%q: got %q, want %q; %s", row.text, got, row.want, stderr)
		}
	}
}
