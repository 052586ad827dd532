package compat

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// These tests run the scenarios of other files on brokers that make every new topic diskless.

// shortUploads keeps scenarios quick that wait for each write.
var shortUploads = []string{"--set", "diskless.upload.interval.ms=10"}

// disklessFlags also make garbage collection run during a test.
func disklessFlags(t *testing.T, more ...[]string) []string {
	t.Helper()
	notKafka(t)
	return append([]string{
		"--set", "remote.log.storage.system.enable=true", "--set", "remote.log.storage.url=file://" + memoryDir(t),
		"--set", "log.diskless.enable=true", "--set", "diskless.gc.interval.ms=2000", "--set", "remote.log.delete.delay.ms=2000",
		"--set", "log.retention.check.interval.ms=1000",
	}, slices.Concat(more...)...)
}

// disklessClients are franz-go, Java and librdkafka, or in full all clients.
func disklessClients(t *testing.T) []client {
	return slices.DeleteFunc(slices.Clone(allClients(t)), func(c client) bool { return !full && !slices.Contains(gateClients, c.Name) })
}

// mustBeDiskless checks that every user topic has diskless.enable=true and writes to WAL objects, except for the compacted
// changelogs of Kafka Streams.
func mustBeDiskless(t *testing.T, sys system, nodes ...*broker) {
	t.Helper()
	admin := kadm.NewClient(openClient(t, sys))
	topics, err := admin.ListTopics(t.Context())
	noError(t, err)
	names := slices.DeleteFunc(topics.Names(), func(name string) bool { return strings.HasSuffix(name, "-changelog") })
	if len(names) == 0 {
		t.Fatal("the scenario has left no topic")
	}
	described, err := admin.DescribeTopicConfigs(t.Context(), names...)
	noError(t, err)
	for _, topic := range described {
		if !slices.ContainsFunc(topic.Configs, func(c kadm.Config) bool { return c.Key == "diskless.enable" && c.MaybeValue() == "true" }) {
			t.Errorf("%s is not diskless (error: %v)", topic.Name, topic.Err)
		}
	}
	// A crash resets the metric, so the scenario's own records may not show in it.
	const size = 10_000
	var probes []*kgo.Record
	for _, name := range names {
		probes = append(probes, &kgo.Record{Topic: name, Value: make([]byte, size)})
	}
	before := uploadedBytes(t, nodes)
	noError(t, openClient(t, sys, kgo.ProducerBatchCompression(kgo.NoCompression())).ProduceSync(t.Context(), probes...).FirstErr())
	if got := uploadedBytes(t, nodes) - before; got < size*len(names) {
		t.Errorf("%d bytes were uploaded for %d records of %d bytes", got, len(names), size)
	}
}

func uploadedBytes(t *testing.T, nodes []*broker) (sum int) {
	const sample = `streambus_diskless_bytes_total{operation="put"}`
	for _, b := range nodes {
		if strings.Contains(b.metricsPage(), sample) { // absent until the node's first upload
			sum += int(metric(t, b, sample))
		}
	}
	return sum
}

// TestDisklessRecordsAndTransactions runs the quick part of the client scenario, with the default upload interval.
func TestDisklessRecordsAndTransactions(t *testing.T) {
	b := startBroker(t, disklessFlags(t, scenarioFlags)...)
	steps := &runs{all: map[string]*clientRun{}}
	runScenarioParts(t, b, disklessClients(t), steps.of, (*scenario).transactions)
	mustBeDiskless(t, b, b)
	b.verify()
}

func TestDisklessClientsOnThreeNodes(t *testing.T) {
	disklessScenario(t, startThree(t, disklessFlags(t, shortUploads, scenarioFlags)...))
}

func TestDisklessClientsThroughAGateway(t *testing.T) {
	disklessScenario(t, startBehindGateway(t, nil, disklessFlags(t, shortUploads, scenarioFlags)...))
}

func disklessScenario(t *testing.T, c *cluster) {
	steps := &runs{all: map[string]*clientRun{}}
	everydayWork(t, c, disklessClients(t), steps.of)
	t.Run("share group", func(t *testing.T) {
		needJava(t)
		shareWithJava(t, c)
	})
	mustBeDiskless(t, c, c.nodes...)
	c.verify()
}

func TestDisklessShareGroupFailover(t *testing.T) {
	c := startThree(t, disklessFlags(t, shortUploads, queueFlags)...)
	workOffQueue(t, c)
	mustBeDiskless(t, c, c.nodes...)
}

func TestDisklessStreamsCountsEachWordOnce(t *testing.T) {
	parallel(t)
	b := countWithStreams(t, "streams", disklessFlags(t, shortUploads, soonGivenUp)...)
	mustBeDiskless(t, b, b)
	b.verify()
}
