package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

var everydayCommands = []string{
	"produce orders", "consume orders --until-end", "consume orders --group billing --until-end", "topic create payments", "topic list", "topic describe orders",
	"group list", "group describe billing", "group reset-offsets billing --topic orders --to-earliest", "config describe topic orders",
	"config set topic orders retention.ms=1", "cluster health", "acl list",
}

// unusedAddress is a port on which nothing listens.
const unusedAddress = "127.0.0.1:1"

// expectFailure runs a command that must fail, and print each of the texts on standard error.
func expectFailure(t *testing.T, input, command string, texts ...string) {
	t.Helper()
	code, _, stderr := call(t, input, strings.Fields(command)...)
	if code == exitClean || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(stderr, text) }) {
		t.Errorf("streambus %s: exit code %d, want a failure with %q:\n%s", command, code, texts, stderr)
	}
}

func TestConnectionMistakesAreNamedByEveryCommand(t *testing.T) {
	inHome(t)
	certs := t.TempDir()
	must(t, "", "cert", "create-ca", "--dir", certs)
	must(t, "", "cert", "create", "broker", "--dir", certs, "--host", "127.0.0.1")
	ca := " --tls-ca " + filepath.Join(certs, "ca.pem")
	plain := broker(t, "")
	encrypted := broker(t, "", "listeners=SSL://127.0.0.1:0", "ssl.keystore.type=PEM", "ssl.keystore.location="+filepath.Join(certs, "broker.pem"))
	sasl := broker(t, "", "listeners=SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=SCRAM-SHA-512", "connection.failed.authentication.delay.ms=0")
	web := httptest.NewServer(http.NotFoundHandler())
	defer web.Close()
	login := " --sasl-user alice --sasl-password-file " + writeTempFile(t, "wrong")
	must(t, "", "profile", "add", "staging", "-b", unusedAddress)
	for _, mistake := range []struct{ name, flags, advice string }{
		{"wrong port", "", "broker at " + unusedAddress},
		{"HTTP port with TLS", "-b " + web.Listener.Addr().String() + " --tls", "this is an HTTP port"},
		{"TLS missing", "-b " + encrypted, "add --tls"},
		{"TLS on a plaintext listener", "-b " + plain + ca, "the listener may not use TLS"},
		{"unknown CA", "-b " + encrypted + " --tls", "--tls-ca"},
		{"wrong host name", "-b " + encrypted + ca + " --tls-server-name other", "a name that the certificate has"},
		{"SASL missing", "-b " + sasl, "authenticate with --sasl-mechanism"},
		{"SASL on a listener without it", "-b " + plain + login, "the listener may not use SASL"},
		{"wrong mechanism", "-b " + sasl + login, "select a mechanism"},
		{"wrong password", "-b " + sasl + login + " --sasl-mechanism SCRAM-SHA-512", "check the user, the password"},
	} {
		t.Run(mistake.name, func(t *testing.T) {
			for _, command := range everydayCommands {
				expectFailure(t, "x\n", command+" "+mistake.flags, mistake.advice, `profile "staging" is in use`, "`streambus doctor`")
			}
		})
	}
}

func TestControllerPortIsNamed(t *testing.T) {
	inHome(t)
	client, err := kgo.NewClient(kgo.SeedBrokers(broker(t, "")))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: kafkaproto.MetadataTopic, Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1)}}
	quorum, err := req.RequestWith(t.Context(), client)
	if err != nil || len(quorum.Nodes) != 1 {
		t.Fatal(quorum, err)
	}
	address := fmt.Sprint("127.0.0.1:", quorum.Nodes[0].Listeners[0].Port)
	for _, command := range append(slices.Clip(everydayCommands), "cluster describe") {
		if !strings.HasPrefix(command, "config ") && command != "acl list" { // controllers serve these
			expectFailure(t, "x\n", command+" --timeout 5s -b "+address, address+" is a controller or cluster listener")
		}
	}
}

func TestWrongAdvertisedAddressIsNamed(t *testing.T) {
	inHome(t)
	address := broker(t, unusedAddress)
	// Without the topic, consume would fail for that reason if it ran before produce. A metadata request needs only the bootstrap server.
	client, err := kgo.NewClient(kgo.SeedBrokers(address))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: kmsg.StringPtr("orders")}}
	req.AllowAutoTopicCreation = true
	testwait.Until(t, "the topic has a leader", func() bool {
		resp, err := req.RequestWith(t.Context(), client.SeedBrokers()[0])
		return err == nil && resp.Topics[0].ErrorCode == 0 && resp.Topics[0].Partitions[0].ErrorCode == 0
	})
	const cause = "broker 1 at its advertised address " + unusedAddress
	var commands sync.WaitGroup
	for _, command := range []string{"produce orders", "consume orders", "topic create payments", "group describe billing"} {
		commands.Go(func() {
			expectFailure(t, "x\n", command+" --timeout 4s -b "+address, cause, "connection refused", "advertised.listeners", "`streambus doctor`")
		})
	}
	properties := writeTempFile(t, "default.api.timeout.ms=4000")
	commands.Go(func() {
		expectFailure(t, "", "kafka-topics --create --topic orders --command-config "+properties+" --bootstrap-server "+address, "WARN", cause, "`streambus doctor`")
	})
	commands.Go(func() {
		expectFailure(t, "x\n", "kafka-console-producer --topic orders --command-property delivery.timeout.ms=4000 --bootstrap-server "+address, cause)
	})
	commands.Wait()
	must(t, "", "cluster", "health", "-b", address) // needs only the bootstrap server
}

func TestProduceWaitsForAnAdvertisedAddressToWork(t *testing.T) {
	t.Parallel()
	address := broker(t, "late.invalid:9092")
	for _, cause := range []error{&net.DNSError{Name: "late.invalid", Err: "no such host", IsNotFound: true}, syscall.ECONNREFUSED} {
		var warned atomic.Bool
		diagnosis := &operations.Diagnosis{NeedsBrokers: true, Warn: func(text string) {
			if strings.Contains(text, "no address that the cluster advertises is reachable") && strings.Contains(text, "late.invalid:9092") {
				warned.Store(true)
			}
		}}
		dial := func(ctx context.Context, network, to string) (net.Conn, error) {
			if to != address && !warned.Load() {
				return nil, &net.OpError{Op: "dial", Net: network, Err: cause}
			}
			return new(net.Dialer).DialContext(ctx, network, address)
		}
		target := diagnosis.Watch(operations.Target{Bootstrap: []string{address}, Options: []kgo.Opt{kgo.Dialer(dial)}})
		summary, err := cli.Produce(t.Context(), target, cli.NewProduceOptions("orders"), strings.NewReader("a\n"))
		if err != nil || summary.Records != 1 {
			t.Errorf("%v: %+v, %v", cause, summary, err)
		}
	}
}

func TestTimeoutNamesThePendingRequest(t *testing.T) {
	inHome(t)
	c := kfake.MustCluster(kfake.NumBrokers(1))
	defer c.Close()
	c.ControlKey(int16(kmsg.CreateTopics), func(kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		return nil, nil, true
	})
	address := c.ListenAddrs()[0]
	expectFailure(t, "", "topic create orders --timeout 2s -b "+address, "timed out", address+" has not responded to CreateTopics", "`streambus doctor`")

	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	expectFailure(t, "", "topic list --timeout 1s -b "+silent.Addr().String(), "does not respond to Kafka requests")
}

func TestProduceWarnsWhileItRetries(t *testing.T) {
	inHome(t)
	c := kfake.MustCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"))
	defer c.Close()
	fault := c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.NotEnoughReplicas, Count: -1})
	var stderr strings.Builder
	endFault := writerFunc(func(p []byte) (int, error) {
		fault.Remove()
		return stderr.Write(p)
	})
	code := run([]string{"produce", "orders", "-b", c.ListenAddrs()[0]}, stdio{strings.NewReader("x\n"), io.Discard, endFault})
	if code != exitClean || strings.Count(stderr.String(), "warning: produce to orders: NOT_ENOUGH_REPLICAS") != 1 {
		t.Errorf("exit code %d: %s", code, &stderr)
	}
}

func TestMissingPermissionsAreNamed(t *testing.T) {
	inHome(t)
	address := broker(t, "", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
	for command, permission := range map[string]string{
		"produce orders": "WRITE on the topic", "consume orders": "READ on the topic", "consume orders --group billing --until-end": "also on the group",
		"topic create orders": "CREATE on", "topic describe orders": "DESCRIBE on the topic", "topic delete orders": "DELETE on the topic",
		"group describe billing": "DESCRIBE on the group", "config describe topic orders": "DESCRIBE_CONFIGS",
		"cluster health": "DESCRIBE permission on the cluster", "acl list": "DESCRIBE on the cluster",
	} {
		expectFailure(t, "x\n", command+" -b "+address, permission, "User:ANONYMOUS", "acl explain")
	}
}

func TestRequirementsNameExistingCommands(t *testing.T) {
	all := commands(newRoot(&app{}))
	for name := range requirements {
		if !slices.ContainsFunc(all, func(c *cobra.Command) bool { return commandName(c) == name }) {
			t.Errorf("there is no command %q", name)
		}
	}
}

func TestMistakesInRequestsAreNamed(t *testing.T) {
	inHome(t)
	address := broker(t, "", "auto.create.topics.enable=false", "group.initial.rebalance.delay.ms=0")
	b := " -b " + address
	must(t, "", strings.Fields("topic create orders --partitions 2 --config cleanup.policy=compact"+b)...)
	member, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"))
	if err != nil {
		t.Fatal(err)
	}
	defer member.Close()
	testwait.Until(t, "the member has joined", func() bool { _, generation := member.GroupMetadata(); return generation > 0 })
	const typo = `has no topic "ordres"; did you mean "orders"?`
	for command, text := range map[string]string{
		"produce ordres": typo, "consume ordres": typo, "consume ordres --group g": typo, "topic describe ordres": typo, "topic delete ordres": typo,
		"partition describe ordres:0": typo, "config set topic ordres retention.ms=1": typo, "group reset-offsets g --topic ordres --to-earliest": typo,
		"topic describe payments": "`streambus topic list`",

		"topic create a --replication-factor 3":                    "only 1 broker",
		"partition move orders --to 1,4 --dry-run":                 "has no broker 4",
		"partition move orders --to 1,1 --dry-run":                 "has broker 1 twice",
		"topic alter orders --partitions 1":                        "2 partition",
		"group reset-offsets billing --topic orders --to-earliest": "stop them first; `streambus group describe billing --members`",
		"produce orders":                                    "a record of a compacted topic needs a key",
		"produce orders --key k --partition 7":              "has no partition 7",
		"topic create a --config retention.ms=7d":           "7d is 604800000",
		"config set topic orders retention.bytes=1GB":       "1 GiB is 1073741824",
		"topic alter orders --config message.max.bytes=1":   "on a topic, set max.message.bytes",
		"config set topic orders retension.ms=1":            "did you mean retention.ms?",
		"config set broker --default log.retention.hours=1": "set log.retention.ms instead",
	} {
		expectFailure(t, "x\n", command+b, text)
	}
	expectFailure(t, "", "kafka-configs --alter --topic orders --add-config retention.ms=7d --bootstrap-server "+address, "Not a number of type LONG", "7d is 604800000")
	for command, warning := range map[string]string{
		"config set broker --default retention.ms=1":              "on a broker, set log.retention.ms",
		"group reset-offsets biling --topic orders --to-earliest": `found no group "biling"`,
		"topic create b --config min.insync.replicas=2":           "exceeds the replication factor",
	} {
		if code, _, stderr := call(t, "", strings.Fields(command+b)...); code != exitClean || !strings.Contains(stderr, warning) {
			t.Errorf("streambus %s: exit code %d, want a warning with %q:\n%s", command, code, warning, stderr)
		}
	}
}

func TestTopicLimitsTheRecordsOfCommands(t *testing.T) {
	inHome(t)
	address := broker(t, "")
	must(t, "", "topic", "create", "documents", "-b", address)
	record := strings.Repeat("x", 1_500_000) + "\n"
	producers := []string{"produce documents -b " + address, "kafka-console-producer --topic documents --bootstrap-server " + address}
	for _, command := range producers {
		expectFailure(t, record, command, "larger than max.message.bytes, 1048588")
	}
	must(t, "", "config", "set", "topic", "documents", "max.message.bytes=2000000", "-b", address)
	for _, command := range producers {
		must(t, record, strings.Fields(command)...)
	}
	expectFailure(t, record, producers[1]+" --command-property max.request.size=1200000", "the producer's limit is 1200000")
	if out := must(t, "", "consume", "documents", "--until-end", "-b", address); out != record+record {
		t.Errorf("read %d bytes, want two records", len(out))
	}
}
