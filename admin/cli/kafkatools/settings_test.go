package kafkatools

import (
	"bytes"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func fakeCluster(t *testing.T) (*kfake.Cluster, string) {
	t.Helper()
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c, c.ListenAddrs()[0]
}

func TestNothingIsDroppedSilently(t *testing.T) {
	_, address := fakeCluster(t)
	const provider = "config.providers= env \nconfig.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n"
	const list, produce, consume = "kafka-topics --list", "kafka-console-producer --topic orders", "kafka-console-consumer --topic orders --max-messages 0"
	for _, test := range []struct {
		command, properties string
		code                int
		stderr              string
	}{
		{list, "\ufeffsecurity.protocol=plaintext \rretries = 3\t\r\n", 0, ""},
		{list, provider + "security.protocol=${env:PROTOCOL}", 0, ""},
		{list, provider + "client.id=${env:UNSET}", 1, "the environment variable is not set"},
		{list, "securty.protocol=SSL\nssl.key.password=x", 0, "no effect on this command: securty.protocol, ssl.key.password ("},
		{list, "retries=-1", 1, "at least 0"},
		{list, "metadata.max.age.ms=9223372036854775807", 0, "using 3600000"},
		{list + " stray", "", 0, "Ignoring argument 2"},
		{list + " --exclude-internal=false", "", 1, "does not take a value"},
		{"kafka-topics --create --topic wide --partitions 4294967297", "", 1, "Cannot parse argument"},
		{"kafka-consumer-groups --list --to-earliest", "", 0, "--to-earliest has no effect without --reset-offsets"},
		{"kafka-consumer-groups --delete --group g --dry-run", "", 1, "only applies to [reset-offsets]"},
		{"kafka-consumer-groups --list", "interceptor.classes=a.B", 1, noClasses},
		{produce, "acks=ALL ", 0, ""},
		{produce, "acks=1\nenable.idempotence=TRUE", 1, "needs acks=all"},
		{produce, "transactional.id=a", 1, "does not use transactions"},
		{produce, "partitioner.class=a.B", 1, noClasses},
		{produce + " --reader-property parse.keys=true", "", 0, "no effect on this command: parse.keys"},
		{consume, "enable.auto.commit=no", 1, "it must be one of"},
		{consume, "group.protocol=CONSUMER\nsession.timeout.ms=9000", 1, "cannot be set when"},
		{consume + " --formatter-property print.keys=true", "", 0, "no effect on this command: print.keys"},
	} {
		args := append(strings.Fields(test.command), "--bootstrap-server", " PLAINTEXT://"+address+", ", "--command-config", write(t, "client.properties", test.properties))
		code, _, stderr := run(t, map[string]string{"PROTOCOL": "PLAINTEXT"}, args[0], args[1:]...)
		if code != test.code || !strings.Contains(stderr, test.stderr) || test.stderr == "" && stderr != "" {
			t.Errorf("%s with %q: exit %d\n%s", test.command, test.properties, code, stderr)
		}
	}
}

func TestClientPropertiesReachTheBroker(t *testing.T) {
	c, address := fakeCluster(t)
	var mu sync.Mutex
	seen := map[string]bool{}
	c.Control(func(req kmsg.Request) (kmsg.Response, error, bool) {
		mu.Lock()
		defer mu.Unlock()
		switch r := req.(type) {
		case *kmsg.ProduceRequest:
			var batch kmsg.RecordBatch
			err := batch.ReadFrom(r.Topics[0].Partitions[0].Records)
			seen[fmt.Sprintf("produce %d %d %d %v", r.TimeoutMillis, batch.NumRecords, batch.ProducerID, err)] = true
		case *kmsg.JoinGroupRequest:
			seen[fmt.Sprintf("join %d %s", r.SessionTimeoutMillis, r.Protocols[0].Name)] = true
		case *kmsg.FetchRequest:
			seen[fmt.Sprintf("fetch %d %s", r.MaxWaitMillis, r.Rack)] = true
		}
		return nil, nil, false
	})
	file := write(t, "client.properties", "enable.idempotence=false", "session.timeout.ms=44000", "fetch.max.wait.ms=77", "client.rack=east",
		"fetch.max.bytes=0", "max.partition.fetch.bytes=0",
		"partition.assignment.strategy=org.apache.kafka.clients.consumer.RoundRobinAssignor")
	var out bytes.Buffer
	args := []string{"--broker-list", address, "--topic", "orders", "--command-config", file, "--request-timeout-ms", "33000", "--batch-size", "0"}
	if Run(t.Context(), Command{Tool: "kafka-console-producer", Args: args, In: strings.NewReader("a\rb\r\nc"), Out: &out, Err: &out}) != 0 {
		t.Fatal(&out)
	}
	_, got, stderr := run(t, nil, "kafka-console-consumer", "--bootstrap-server", address, "--whitelist", "ord.*", "--command-config", file, "--from-beginning",
		"--max-messages", "3", "--timeout-ms", "60000")
	mu.Lock()
	defer mu.Unlock()
	if got != "a\nb\nc\n" || !seen["produce 33000 1 -1 <nil>"] || !seen["join 44000 roundrobin"] || !seen["fetch 77 east"] {
		t.Errorf("consumed %q with requests %v\n%s", got, seen, stderr)
	}
}
