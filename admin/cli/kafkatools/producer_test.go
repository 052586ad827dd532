package kafkatools

import (
	"bytes"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

func TestLinesBecomeRecords(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "lines"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	produce := func(input string, args ...string) (int, string) {
		var out bytes.Buffer
		args = append([]string{"--bootstrap-server", c.ListenAddrs()[0], "--topic", "lines", "--timeout", "0"}, args...)
		return Run(t.Context(), Command{Tool: "kafka-console-producer", Args: args, In: strings.NewReader(input), Out: &out, Err: &out}), out.String()
	}
	for _, step := range []struct {
		input       string
		args        []string
		code        int
		wantMessage string
	}{
		{"a\n\nb", nil, 0, ""},
		{"k:v:w\n", []string{"--reader-property", "parse.key=true", "--reader-property", "key.separator=:"}, 0, ""},
		{"k\tv\nnokey\n", []string{"--reader-property", "parse.key=true"}, 1, "No key separator found on line number 2: 'nokey'"},
		{"c\n", []string{"--command-property", "acks=1", "--compression-codec", "--sync"}, 0, ""},
		{"d\n", []string{"--reader-property", "null.marker=:"}, 1, "may not be equal to a separator"},
		{"d\n", []string{"--socket-buffer-size", "5"}, 1, "--socket-buffer-size is not supported"},
		{"d\n", []string{"--command-property", "acks=2"}, 1, "for configuration acks"},
	} {
		if code, output := produce(step.input, step.args...); code != step.code || !strings.Contains(output, step.wantMessage) || step.wantMessage == "" && output != "" {
			t.Errorf("%q %q: %d %s", step.input, step.args, code, output)
		}
	}
	o := cli.NewConsumeOptions("lines")
	o.UntilEnd, o.Template = true, `%k|%s\n`
	var got bytes.Buffer
	if _, err := cli.Consume(t.Context(), operations.Target{Bootstrap: c.ListenAddrs()}, o, &got); err != nil || got.String() != "|a\n|\n|b\nk|v:w\nk|v\n|c\n" {
		t.Errorf("got %q, %v", got.String(), err)
	}
}
