package compat

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// TestImportMatchesKafkaCrashRecovery kills Kafka under load, and corrupts its files as a power failure would. StreamBus then imports a
// copy while Kafka recovers the original, and both must have the same data.
func TestImportMatchesKafkaCrashRecovery(t *testing.T) {
	parallel(t)
	t.Run(kafka3, func(t *testing.T) { killAndCompare(t, kafka3, 1) })
	if full {
		t.Run(kafka4, func(t *testing.T) { killAndCompare(t, kafka4, 30) })
	}
}

func killAndCompare(t *testing.T, version string, rounds int) {
	// Without the wait for the killed process's session, and with recovery points that move.
	s := newSites(t, version, 1, "broker.session.timeout.ms=4000", "broker.heartbeat.interval.ms=300", "log.flush.offset.checkpoint.interval.ms=200",
		"log.initial.task.delay.ms=100")[0]
	random := rand.New(rand.NewPCG(runSeed(t, 1), 0))
	startKafka(s)
	createTopic(t, s.bus, "codecs", len(powerCutDamage), "segment.ms", "300")
	createTopic(t, s.bus, "transfers", 2, "segment.ms", "300")
	createTopic(t, s.bus, "latest", 1, "segment.ms", "100", "cleanup.policy", "compact", "min.cleanable.dirty.ratio", "0.01")
	for round := 0; round < rounds && !t.Failed(); round++ {
		killUnderLoad(s, time.Duration(500+random.IntN(500))*time.Millisecond)
		for p := range powerCutDamage {
			powerCutDamage[(p+round)%len(powerCutDamage)].apply(s, fmt.Sprint("codecs-", p), random)
		}
		twin := prepareSite(t, version, 1)
		twin.configure(1, twin.asKRaft("1@"+twin.bus.cluster)...)
		runClient(t, "", "cp", "-a", s.dirs[0], s.dirs[1], twin.work)
		twin.addProperties("advertised.listeners=PLAINTEXT://" + s.bus.addr) // an import keeps Kafka's addresses
		twin.must("import server.properties")
		twin.addProperties("advertised.listeners=PLAINTEXT://" + twin.bus.addr)
		twin.bus.start()
		startKafka(s)
		view := func(b *broker) []string {
			return slices.Concat(batchesView(t, b, true, "codecs", "transfers"), producersView(t, b, "codecs", "transfers"), latestView(t, b, "latest"))
		}
		sameLines(t, fmt.Sprint("round ", round), view(s.kafka), view(twin.bus))
		twin.bus.verify()
		noError(t, os.RemoveAll(twin.work+"/a"))
		noError(t, os.RemoveAll(twin.work+"/b"))
	}
}

// killUnderLoad kills Kafka while producers of all codecs write, and one in an open transaction. No transaction is being ended, because each
// broker would complete that with markers of its own.
func killUnderLoad(s *site, after time.Duration) {
	over, end := context.WithCancel(s.t.Context())
	var writing sync.WaitGroup
	write := func(client *kgo.Client, topic string, partitions int) {
		writeKeys(s.t, client, topic, partitions, 20, "first")
		writing.Go(func() {
			defer client.Close()
			for n := 0; over.Err() == nil; n++ {
				r := &kgo.Record{Topic: topic, Partition: int32(n % partitions), Key: fmt.Append(nil, n%50), Value: []byte(strings.Repeat(fmt.Sprint(n), 100))}
				client.Produce(over, r, nil)
				time.Sleep(time.Millisecond)
			}
		})
	}
	defer writing.Wait()
	defer end()
	write(writeTransactions(s.t, s.bus, "killed"), "transfers", 2)
	write(openWriter(s.t, s.bus), "latest", 1)
	for _, codec := range allCodecs {
		write(openWriter(s.t, s.bus, kgo.ProducerBatchCompression(codec)), "codecs", len(powerCutDamage))
	}
	time.Sleep(after) // anywhere in the load
	s.kafka.kill9()
}

// fileDamage changes the last file with a suffix in a log; a result of nil removes it.
type fileDamage struct {
	suffix string
	change func(data []byte, random *rand.Rand) []byte
}

var powerCutDamage = []fileDamage{
	{".log", func(data []byte, _ *rand.Rand) []byte { return data }},
	{".log", func(data []byte, _ *rand.Rand) []byte { return append(data, make([]byte, 70000)...) }},
	{".log", func(data []byte, random *rand.Rand) []byte { return data[:random.IntN(len(data))] }},
	{".log", func(data []byte, _ *rand.Rand) []byte { data[len(data)-1] ^= 1; return data }},
	{".index", func([]byte, *rand.Rand) []byte { return nil }},
	{".index", func([]byte, *rand.Rand) []byte { return []byte{0, 0, 0, 1, 0, 0, 0, 77} }},
	{".snapshot", func(data []byte, _ *rand.Rand) []byte { data[len(data)-1] ^= 1; return data }},
}

func (d fileDamage) apply(s *site, log string, random *rand.Rand) {
	paths := s.glob(log + "/*" + d.suffix)
	if len(paths) == 0 {
		return
	}
	path := paths[len(paths)-1]
	data, err := os.ReadFile(path)
	if noError(s.t, err); len(data) == 0 {
		return
	}
	if data = d.change(data, random); data == nil {
		noError(s.t, os.Remove(path))
	} else {
		noError(s.t, os.WriteFile(path, data, 0o644))
	}
}
