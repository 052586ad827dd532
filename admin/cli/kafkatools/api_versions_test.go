package kafkatools

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestVersionsAreListedAsInJava(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	c.ControlKey(int16(kmsg.ApiVersions), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := req.ResponseKind().(*kmsg.ApiVersionsResponse)
		for key, versions := range map[int16][2]int16{0: {3, 9}, 3: {0, 12}, 18: {0, 4}, 22: {100, 101}, 29: {2, 2}, 32000: {0, 1}} {
			resp.ApiKeys = append(resp.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: key, MinVersion: versions[0], MaxVersion: versions[1]})
		}
		return resp, nil, true
	})
	code, out, stderr := run(t, nil, "kafka-broker-api-versions", "--bootstrap-server", c.ListenAddrs()[0])
	if code != 0 || !strings.HasPrefix(out, c.ListenAddrs()[0]+" (id: 0 rack: ") || !strings.HasSuffix(out, "\n)\n") {
		t.Fatalf("%d %s%s", code, out, stderr)
	}
	for _, want := range []string{
		" isFenced: false) -> (\n\tProduce(0): 3 to 9 [usable: 9],\n", "\tFetch(1): UNSUPPORTED,\n", "\tInitProducerId(22): 100 to 101 [unusable: node too new],\n",
		"\tDescribeAcls(29): 2 [usable: 2],\n", "\tUNKNOWN(32000): 0 to 1\n)", "\tAlterPartitionReassignments(45): UNSUPPORTED,\n",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("no %q in\n%s", want, out)
		}
	}
	if strings.Contains(out, "(56)") || strings.Contains(out, "(4)") {
		t.Errorf("requests that are not for clients:\n%s", out)
	}
}
