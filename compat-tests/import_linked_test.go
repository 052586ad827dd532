package compat

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// newSiteOn is a Kafka of one node whose only directory lies on a disk.
func newSiteOn(t *testing.T, disk string, properties ...string) *site {
	t.Helper()
	dir := filepath.Join(disk, "kafka")
	s := newSites(t, kafka4, 1, append(properties, "log.dirs="+dir)...)[0]
	s.dirs, s.bus.dir = []string{dir}, dir+".streambus"
	return s
}

// writeBatches writes so many batches of one record to partition 0.
func writeBatches(t *testing.T, sys system, topic string, n int, value []byte) {
	t.Helper()
	client := openClient(t, sys, kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer client.Close()
	for range n {
		noError(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: value}).FirstErr())
	}
}

func mustFree(t *testing.T, disk string) int64 {
	t.Helper()
	free, err := freeBytes(disk)
	noError(t, err)
	return free
}

func (s *site) doctorSays(words string) {
	s.t.Helper()
	if out, _ := s.command("doctor --timeout 1m -b localhost:9092"); !strings.Contains(strings.Join(strings.Fields(out), " "), words) {
		s.t.Errorf("doctor does not say %q", words)
	}
}

func (s *site) awaitFirstCheck() {
	s.t.Helper()
	eventually(s.t, "all imported segments pass their check", func() bool { return metric(s.t, s.bus, "streambus_log_unchecked_bytes") == 0 })
}

func TestImportHoldsDiskSpaceUntilFinished(t *testing.T) {
	parallel(t)
	const batches, size = 100, 900_000
	disk := smallDisk(t, "tmpfs", 512<<20)
	s := newSiteOn(t, disk, "log.retention.check.interval.ms=200", "log.wal.file.bytes=1048576")
	startKafka(s)
	createTopic(t, s.kafka, "old", 1, "segment.bytes", "4000000")
	createTopic(t, s.kafka, "new", 1)
	writeBatches(t, s.kafka, "old", batches, randomBytes(size))
	writeBatches(t, s.kafka, "new", 3, randomBytes(size))
	s.kafka.stop()
	files := s.filesOfKafka()
	s.must("import server.properties")
	s.bus.flags = []string{"--set", "log.scrub.bytes.per.second=0"}
	s.bus.start()
	s.doctorSays("26 of 26 segments imported from Apache Kafka are not checked yet")
	s.refuses("import finish server.properties --yes", "unchecked")

	before := mustFree(t, disk)
	_, err := kadm.NewClient(openClient(t, s.bus)).AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: "retention.ms", Value: kadm.StringPtr("1")}}, "old")
	noError(t, err)
	eventually(t, "retention removes the links", func() bool {
		links, _ := filepath.Glob(filepath.Join(s.bus.dir, "linked", "*.linked"))
		return len(links) == 1
	})
	retained := mustFree(t, disk) - before
	sameLines(t, "Kafka's files", files, s.filesOfKafka())

	s.bus.stop()
	s.bus.flags = nil
	s.bus.start()
	s.awaitFirstCheck()
	s.doctorSays("retention frees their space after `streambus import finish`")
	noError(t, takeRoom(filepath.Join(disk, "theirs"), 64<<10))
	named := regexp.MustCompile("disk is full.*streambus import finish")
	eventually(t, "the log names the command", func() bool { return named.MatchString(s.bus.logText()) })
	s.must("import finish server.properties --yes")
	finished := mustFree(t, disk)
	t.Logf("of %d bytes, retention freed %d and the finish %d", batches*size, retained, finished)
	if retained > batches*size/10 || finished < batches*size*9/10 {
		t.Error("the room must come with the finish, and not before")
	}
	w := openWire(t, s.bus.addr)
	waitResumed(t, w, "new", recordBatch([]byte("again")))
	readAll(t, w, "new", 4)
	s.bus.verify()
}

// TestCorruptImportedSegmentsAreRepaired: a second broker replicates the imported segments, and bits flip in them before their first
// verification. The corruption must be reported, and no client reads until the segments are replaced.
func TestCorruptImportedSegmentsAreRepaired(t *testing.T) {
	parallel(t)
	const batches, damaged = 30, 5
	flips := map[string]int{"record": 5000, "base-offset": 7} // by topic, the byte of the batch
	s := newSites(t, kafka4, 1)[0]
	startKafka(s)
	var moves kadm.AlterPartitionAssignmentsReq
	for topic := range flips {
		createTopic(t, s.kafka, topic, 1, "segment.bytes", "1048576")
		writeBatches(t, s.kafka, topic, batches, randomBytes(100_000))
		moves.Assign(topic, 0, []int32{1, 2})
	}
	s.kafka.stop()
	s.must("import server.properties")
	s.bus.flags = []string{"--set", "log.scrub.bytes.per.second=0"}
	s.bus.start()
	second := prepareBroker(t, 2, "--set", "node.id=2", "--set", "process.roles=broker", "--set", "controller.quorum.bootstrap.servers="+s.bus.cluster)
	second.start()
	admin := kadm.NewClient(openClient(t, s.bus))
	moved, err := admin.AlterPartitionAssignments(t.Context(), moves)
	noError(t, errors.Join(err, moved.Error()))
	for topic := range flips {
		eventually(t, "the second broker is in sync", func() bool {
			m, err := metadataOf(s.bus.addr, topic)
			return err == nil && len(m.Topics[0].Partitions) == 1 && len(m.Topics[0].Partitions[0].ISR) == 2
		})
	}
	s.bus.stop()

	intact := map[string][]byte{}
	for topic, at := range flips {
		path := s.glob(topic + "-0/*.log")[0]
		data, err := os.ReadFile(path)
		noError(t, err)
		size := 12 + int(readBatches(t, data)[0].Length)
		intact[topic] = bytes.Clone(data[damaged*size:])
		data[damaged*size+at] ^= 2
		noError(t, os.WriteFile(path, data, 0o644))
	}
	s.bus.flags = nil
	s.bus.start()
	s.awaitFirstCheck()
	w := openWire(t, s.bus.addr)
	for topic := range flips {
		line := regexp.MustCompile(fmt.Sprintf("corruption found.*topic %s, .* offsets %d-%[2]d.*", topic, damaged)).FindString(s.bus.logText())
		if t.Log(line); line == "" {
			t.Errorf("the log does not name the damage in %s", topic)
		}
		eventually(t, "the first broker leads again, and serves the replica's copy", func() bool {
			_, _ = admin.ElectLeaders(t.Context(), kadm.ElectPreferredReplica, kadm.TopicsSet{topic: {0: {}}})
			p, err := w.fetch(topic, 0, damaged)
			return err == nil && bytes.HasPrefix(p.RecordBatches, intact[topic])
		})
	}
	second.verify()
	s.bus.verify()
}
