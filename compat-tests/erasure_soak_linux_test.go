package compat

// A soak test of deletion on three nodes with volatile disks. Every live record must stay intact, and no deleted record may be in any file
// after log.deletion.deadline.ms. `make soak-erasure` runs it.
//
// After a fill to SIZE, the test runs rounds for DURATION. Producers, consumers and removals never stop. A round begins with power cuts.
// A calm period follows, because the deadline restarts with a node. The round ends with a power cut of one node and a search of its files,
// which therefore sees what was durable.

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	erasureReplicas       = 2 // of three nodes, so that a reassignment removes a replica
	erasureBulkPartitions = 32
	erasureRetention      = 20 * time.Second
	erasureRecovery       = 15 * time.Minute // bounds an index rebuild or a reassignment

	// The deadline begins when a replica removes a record, which the test cannot see. These bound the time until then.
	erasureRequestGrace    = 2 * time.Second  // from the response to an admin request
	erasureBackgroundGrace = 20 * time.Second // from a record's replacement by key, or its expiry on the leader

	erasedBytesMetric = "streambus_log_erased_bytes_total"
)

var erasureProperties = []string{
	"min.insync.replicas=2", "log.wal.file.bytes=16777216", "log.wal.recycle.bytes=67108864", "node.memory.bytes=2147483648",
	"log.retention.check.interval.ms=1000", "log.cleaner.backoff.ms=1000", "transaction.state.log.num.partitions=3",
	"log.scrub.interval.ms=10000", "log.scrub.bytes.per.second=4194304", "log.dir.slow.sync.ms=0",
	"log.deletion.expiry.delay.ms=0", "log.quarantine.ms=1000", // both would extend the deadline
	"replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector", // followers serve consumers too
}

// erasureEvidence is like powerEvidence.
var erasureEvidence = map[string]string{
	"bytes copied to sorted files": "streambus_log_compacted_bytes_total",
	"bytes removed by compaction":  "streambus_log_cleaned_away_bytes_total",
	"bytes saved by packing":       "streambus_topic_packing_saved_bytes_total",
	"bytes scrubbed":               "streambus_log_scrubbed_bytes_total",
}

var (
	erasureLogFailure = regexp.MustCompile(`(?i)corrupt|checksum|panic:|fatal error:|storage maintenance failed|data directory (failed|is offline)|disk is full`)
	// A node reports a requested or interrupted rebuild as a corrupt index, followed by the contents of index.rebuild.
	erasureLogRebuild = regexp.MustCompile(`reason="the index is corrupt: (the last rebuild was interrupted(\\n)?)?"`)
)

// erasureSoak is one run. Only the test's goroutine removes records and injects faults.
type erasureSoak struct {
	*powerChaos
	size     int64 // of the live records of all replicas, at least
	deadline time.Duration
	metrics  map[string]string

	logs      []*erasureLog            // of all generations
	topics    map[string][]*erasureLog // of the current generations
	moving    *erasureLog              // the partition that is being reassigned
	steps     int
	checked   [clusterNodes + 1]int // bytes of each node's log
	consumers sync.WaitGroup
	consumed  atomic.Int64 // records
}

func TestErasureSoak(t *testing.T) {
	if os.Getenv("POWER") == "" {
		t.Skip("make soak-erasure runs it")
	}
	number, hasUnit := strings.CutSuffix(cmp.Or(os.Getenv("SIZE"), "20GB"), "GB")
	gigabytes, err := strconv.ParseFloat(number, 64)
	if err != nil || !hasUnit {
		t.Fatalf("SIZE=%s: want gigabytes, such as 20GB or 0.5GB", os.Getenv("SIZE"))
	}
	length := runTime(t, time.Hour)
	s := &erasureSoak{powerChaos: newPowerChaos(t), size: int64(gigabytes * 1e9), metrics: maps.Clone(erasureEvidence), topics: map[string][]*erasureLog{}}
	s.deadline = min(max(length/10, 20*time.Second), 3*time.Minute)
	s.start()
	s.fill()
	faults := chooseFaults(t, []fault{
		{"power cut of one", func() { s.outage(1) }},
		{"power cut of two", func() { s.outage(2) }},
		{"power cut of all", func() { s.outage(3) }},
		{"power cuts during recovery", s.cutDuringRecovery},
	})
	calm := s.deadline*4/3 + erasureBackgroundGrace
	rounds, began := max(1, int(length/(2*calm+s.deadline/3))), time.Now()
	for round := range rounds {
		end := began.Add(length * time.Duration(round+1) / time.Duration(rounds))
		s.step(fault{"index rebuild", s.rebuildIndex})
		for time.Until(end) > calm {
			s.step(faults[s.rand.IntN(len(faults))])
		}
		for since := time.Now(); time.Since(since) < calm; {
			s.step()
		}
		s.cutAndSearch(int32(round%clusterNodes + 1))
	}
	s.finish()
}

func (s *erasureSoak) start() {
	// The disks' capacity limits the test to 2.1 times SIZE.
	diskBytes := max(volatileDiskBytes, s.size*7/10&^(1<<20-1))
	fileSystems := strings.Split(cmp.Or(os.Getenv("FILE_SYSTEMS"), "ext4,xfs"), ",")
	s.startOnDisks(fileSystems, diskBytes, append(slices.Clone(erasureProperties), fmt.Sprint("log.deletion.deadline.ms=", s.deadline.Milliseconds())))
	if strings.Contains(s.c.node(1).metricsPage(), erasedBytesMetric) {
		s.metrics["bytes erased in place"] = erasedBytesMetric
	}
	s.t.Cleanup(s.report)
	s.t.Logf("deletion deadline %v, disks of %d MB with %v", s.deadline, diskBytes/1e6, fileSystems)
}

// fill writes the bulk topic at full speed, and then starts the other topics.
func (s *erasureSoak) fill() {
	began := time.Now()
	s.create("bulk", erasureBulkPartitions)
	// Few partitions at a time, or every reassignment would leave dead records in every file.
	for logs := range slices.Chunk(s.topics["bulk"], 8) {
		for _, l := range logs {
			l.startProducer(s.quota())
		}
		eventuallyWithin(s.t, erasureRecovery, "the partitions are filled", func() bool {
			return !s.found.none() || !slices.ContainsFunc(logs, func(l *erasureLog) bool { return l.liveBytes() < s.quota() })
		})
		s.check()
		stopProducers(logs)
	}
	s.t.Logf("%s filled in %.0f s", time.Now().Format(time.TimeOnly), time.Since(began).Seconds())
	s.create("recreated-0", 4)
	s.create("recreated-1", 4)
	s.create("expiring", 2, "retention.ms", fmt.Sprint(erasureRetention.Milliseconds()), "segment.ms", "3000")
	s.create("compacted", 2, "cleanup.policy", "compact", "segment.ms", "5000", "min.cleanable.dirty.ratio", "0")
	for _, l := range s.logs {
		l.startProducer(0)
	}
}

// quota is the size to which a partition of the bulk topic is filled and trimmed.
func (s *erasureSoak) quota() int64 { return s.size/erasureReplicas/erasureBulkPartitions + 1 }

// create creates the next generation of a topic.
func (s *erasureSoak) create(topic string, partitions int32, configs ...string) {
	settings := map[string]*string{}
	for i := 0; i < len(configs); i += 2 {
		settings[configs[i]] = &configs[i+1]
	}
	eventuallySucceeds(s.t, func() error {
		_, err := s.c.admin.CreateTopic(s.t.Context(), partitions, erasureReplicas, settings, topic)
		return ignoreError(err, kerr.TopicAlreadyExists) // a response was lost
	})
	settle(s.t, s.c, topic)
	resp, err := askOnce(s.c.node(1).addr, &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}, waitTimeout)
	noError(s.t, err)
	m := resp.(*kmsg.MetadataResponse)
	generation := uint32(len(s.logs)) // also the index of partition 0
	logs := make([]*erasureLog, partitions)
	for _, p := range m.Topics[0].Partitions {
		logs[p.Partition] = &erasureLog{c: s.c, found: &s.found, seed: s.seed, topic: topic, topicID: m.Topics[0].TopicID,
			generation: generation, partition: p.Partition, replicas: p.Replicas}
	}
	s.topics[topic] = logs
	s.logs = append(s.logs, logs...)
}

func ignoreError(err, ignored error) error {
	if errors.Is(err, ignored) {
		return nil
	}
	return err
}

// step removes records in each way that is due. It then injects the faults, while the nodes are still busy with the removals.
func (s *erasureSoak) step(faults ...fault) {
	bulk := s.topics["bulk"]
	s.lag(s.topics["expiring"][s.rand.IntN(2)])
	s.lag(s.topics["compacted"][s.rand.IntN(2)])
	time.Sleep(s.between(2000, 10_000))
	s.noteExpiry()
	for range 3 {
		s.deleteRecords(bulk[s.rand.IntN(len(bulk))])
	}
	if s.steps%3 == 1 {
		s.recreate(fmt.Sprint("recreated-", s.steps%2))
	}
	if s.steps%8 == 0 {
		// In turn, so that searches see the former node before the partition returns to it. The stride alternates between the groups of the fill.
		s.startMove(bulk[s.steps/8*9%len(bulk)])
	}
	s.steps++
	for _, f := range faults {
		time.Sleep(s.between(0, 2000))
		s.collectEvidence(s.metrics)
		s.counts[f.name]++
		s.seen.note("--- %s", f.name)
		f.do()
		s.awaitRecovery()
	}
	s.finishMove()
	s.check()
}

func (s *erasureSoak) awaitRecovery() {
	for _, b := range s.c.nodes {
		b.waitReady(erasureRecovery)
	}
	s.check()
	s.c.whole()
}

// check ends the test if it has found anything, in the nodes' logs or elsewhere.
func (s *erasureSoak) check() {
	for _, b := range s.c.nodes {
		for line := range strings.Lines(b.logText()[s.checked[b.id]:]) {
			if erasureLogFailure.MatchString(line) && !erasureLogRebuild.MatchString(line) {
				s.found.add("node %d logged: %s", b.id, strings.TrimSpace(line))
			}
			if strings.HasSuffix(line, "\n") {
				s.checked[b.id] += len(line)
			}
		}
	}
	if !s.found.none() || s.t.Failed() {
		s.t.FailNow() // report prints the findings
	}
}

// lag starts a consumer at the log start offset of each replica. A consumer delays reading its first response for up to one deadline,
// so that the broker removes records that it is still sending.
func (s *erasureSoak) lag(l *erasureLog) {
	for _, id := range l.replicas {
		reader := l.newReader(id)
		stall := time.Duration(s.rand.Int64N(int64(s.deadline) >> s.rand.IntN(8)))
		s.consumers.Go(func() {
			defer func() { s.consumed.Add(reader.count) }()
			for i := 0; i < 2 && reader.fetch(s.t.Context(), stall) == nil; i++ {
				stall = min(stall, time.Second)
			}
		})
	}
	time.Sleep(s.between(0, 100)) // the removal may also overtake the fetch
}

func (s *erasureSoak) deleteRecords(l *erasureLog) {
	offset := l.trimOffset(s.quota())
	s.lag(l)
	var offsets kadm.Offsets
	offsets.AddOffset(l.topic, l.partition, offset, -1)
	eventuallySucceeds(s.t, func() error {
		deleted, err := s.c.admin.DeleteRecords(s.t.Context(), offsets)
		return errors.Join(err, deleted.Error())
	})
	if l.advanceStart(offset, "DeleteRecords", erasureRequestGrace) {
		s.evidence["DeleteRecords requests"]++
	}
	s.seen.note("%v: deleted the records before offset %d", l, offset)
}

// noteExpiry learns which records retention has removed.
func (s *erasureSoak) noteExpiry() {
	eventuallySucceeds(s.t, func() error {
		starts, err := s.c.admin.ListStartOffsets(s.t.Context(), "expiring")
		if err = errors.Join(err, starts.Error()); err == nil {
			starts.Each(func(o kadm.ListedOffset) {
				s.topics["expiring"][o.Partition].advanceStart(o.Offset, "retention", erasureBackgroundGrace)
			})
		}
		return err
	})
}

func (s *erasureSoak) recreate(topic string) {
	logs := s.topics[topic]
	stopProducers(logs) // or they would write to the next generation
	s.lag(logs[s.rand.IntN(len(logs))])
	eventuallySucceeds(s.t, func() error {
		_, err := s.c.admin.DeleteTopic(s.t.Context(), topic)
		return ignoreError(err, kerr.UnknownTopicOrPartition) // a response was lost
	})
	s.seen.note("deleted %s", topic)
	s.evidence["topic deletions"]++
	for _, l := range logs {
		for _, id := range l.replicas {
			l.dropped[id] = erasureRemoval{"topic deletion", time.Now().Add(erasureRequestGrace)}
		}
		l.replicas = nil
	}
	s.c.awaitTopic("the deletion of "+topic, topic, func(seen sight) bool { return seen.err == nil && len(seen.leader) == 0 })
	s.create(topic, int32(len(logs)))
	for _, l := range s.topics[topic] {
		l.startProducer(0)
	}
}

// startMove reassigns the replica of the fuller node to the node that has none.
func (s *erasureSoak) startMove(l *erasureLog) {
	s.lag(l)
	held := map[int32]int{}
	for _, other := range s.topics[l.topic] {
		held[other.replicas[0]]++
		held[other.replicas[1]]++
	}
	stays := slices.MinFunc(l.replicas, func(a, b int32) int { return held[a] - held[b] })
	l.replicas = []int32{stays, thirdNode(l.replicas)}
	l.dropped[l.replicas[1]] = erasureRemoval{}
	var moves kadm.AlterPartitionAssignmentsReq
	moves.Assign(l.topic, l.partition, l.replicas)
	eventuallySucceeds(s.t, func() error {
		moved, err := s.c.admin.AlterPartitionAssignments(s.t.Context(), moves)
		return errors.Join(err, moved.Error())
	})
	s.moving = l
	s.seen.note("%v: moving to %v", l, l.replicas)
}

func thirdNode(two []int32) int32 { return 1 + 2 + 3 - two[0] - two[1] }

func (s *erasureSoak) finishMove() {
	l := s.moving
	if l == nil {
		return
	}
	former := thirdNode(l.replicas)
	eventuallyWithin(s.t, erasureRecovery, "the reassignment is complete", func() bool {
		m, err := metadataOf(s.c.node(former).addr, l.topic)
		if err != nil || len(m.Topics) == 0 {
			return false
		}
		for _, p := range m.Topics[0].Partitions {
			if p.Partition == l.partition {
				return slices.Equal(p.Replicas, l.replicas)
			}
		}
		return false
	})
	l.dropped[former] = erasureRemoval{"reassignment", time.Now().Add(erasureRequestGrace)}
	s.moving = nil
	s.evidence["reassignments"]++
}

// rebuildIndex cuts the power of a node, and makes it rebuild its index. Half of the rebuilds are interrupted by another cut.
func (s *erasureSoak) rebuildIndex() {
	id := s.some(1)[0]
	b := s.c.node(id)
	s.cut(s.moment(id), id)
	s.powerOn(id)
	if s.rand.IntN(2) == 0 {
		s.ns.run("rm", "-r", filepath.Join(b.dir, "index"))
	} else {
		s.ns.run("touch", filepath.Join(b.dir, "index.rebuild"))
	}
	s.ns.run("sync", "--file-system", b.dir)
	b.exec()
	if s.rand.IntN(2) == 0 {
		s.cut(s.flush(id, 1+s.rand.IntN(32), 0), id)
		s.boot(id)
	}
}

// cutAndSearch cuts the power of nodes, and searches their files before they start again. All nodes must have been up for the deadline
// plus erasureBackgroundGrace.
func (s *erasureSoak) cutAndSearch(ids ...int32) {
	s.collectEvidence(s.metrics)
	var live int64
	for _, b := range s.c.nodes {
		live += sumSamples(s.t, b.metricsPage(), "streambus_log_live_bytes")
	}
	s.t.Logf("%s the nodes store %d MB of live records, after %d power cuts of a node", time.Now().Format(time.TimeOnly), live/1e6, s.cuts)
	if live < s.size {
		s.found.add("the nodes store %d bytes, want at least %d", live, s.size)
	}
	at := time.Now()
	s.cut(func() {}, ids...)
	for _, id := range ids {
		s.powerOn(id)
	}
	for _, id := range ids {
		s.search(id, at)
	}
	s.check()
	for _, id := range ids {
		s.c.node(id).exec()
	}
	s.awaitRecovery()
}

// finish lets the last deadline pass, searches all nodes, and reads every replica.
func (s *erasureSoak) finish() {
	stopProducers(s.logs)
	s.noteExpiry()
	time.Sleep(s.deadline + erasureBackgroundGrace)
	s.consumers.Wait()
	s.cutAndSearch(1, 2, 3)
	s.noteExpiry()
	for _, l := range s.logs {
		for _, id := range l.replicas {
			s.evidence["records read back"] += l.readBack(id)
		}
		s.evidence["aborted records"] += l.aborted
		s.check()
	}
	s.t.Logf("%s read all replicas", time.Now().Format(time.TimeOnly))
	s.collectEvidence(s.metrics)
	for _, b := range s.c.nodes {
		b.stop()
	}
	for i, b := range s.c.nodes {
		mustRun(s.t, exec.Command(b.program, "verify", b.dir))
		lostBlocks, _ := s.disks[i].losses()
		s.evidence["blocks lost from caches"] += lostBlocks
	}
	s.check()
	s.evidence["records read by lagging consumers"] = s.consumed.Load()
	for _, cause := range []string{"DeleteRecords", "topic deletion", "reassignment", "retention", "compaction"} {
		s.evidence["records searched for after "+cause] += 0
	}
	for name, n := range s.evidence {
		if n == 0 {
			s.t.Errorf("the run had no %s; is DURATION too short?", name)
		}
	}
}

// report logs the figures and findings, and keeps the disks of a failed run.
func (s *erasureSoak) report() {
	s.t.Logf("%d power cuts of a node; faults %v", s.cuts, s.counts)
	for _, name := range slices.Sorted(maps.Keys(s.evidence)) {
		s.t.Logf("%14d %s", s.evidence[name], name)
	}
	if !s.found.none() {
		s.t.Errorf("%v", &s.found)
	}
	if s.t.Failed() {
		for _, disk := range s.disks {
			s.t.Logf("keeping the disk image %s.disk: error %v", disk.dir, disk.keep(disk.dir+".disk"))
		}
	}
}
