package kafkatools

import (
	"bytes"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
)

func TestACLRemovalRequiresConfirmation(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	b := c.ListenAddrs()[0]
	if code, out, stderr := run(t, nil, "kafka-acls", "--bootstrap-server", b, "--add", "--allow-principal", "User:alice", "--topic", "orders"); code != 0 {
		t.Fatal(out, stderr)
	}
	for _, step := range []struct {
		input  string
		left   int
		code   int
		ending string
	}{{"", 1, 1, "Use --force in scripts.\n\n"}, {"n\n", 1, 0, "(y/n)\n"}, {"Y\n", 0, 0, "(y/n)\n"}} {
		var out, stderr bytes.Buffer
		code := Run(t.Context(), Command{Tool: "kafka-acls", Args: []string{"--bootstrap-server", b, "--remove", "--topic", "orders"}, In: strings.NewReader(step.input), Out: &out, Err: &stderr})
		if code != step.code || !strings.Contains(out.String(), "principal=User:alice") || !strings.HasSuffix(out.String(), step.ending) {
			t.Errorf("%q: %d %s%s", step.input, code, out.String(), stderr.String())
		}
		if _, list, _ := run(t, nil, "kafka-acls", "--bootstrap-server", b, "--list"); strings.Count(list, "User:alice") != step.left {
			t.Errorf("after %q:\n%s", step.input, list)
		}
	}
}
