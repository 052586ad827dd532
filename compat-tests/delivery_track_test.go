package compat

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

const deliveryPartitions = 3

// deliveryTrack is one subtest: a topic, a group of the same name, and their history. Its methods are the steps of the scenarios.
type deliveryTrack struct {
	t        *testing.T
	site     *deliverySite
	topic    string
	configs  map[string]*string
	consumer consumerInterface // zero if the track only produces
	rng      *rand.Rand        // for the subtest's goroutine
	ids      atomic.Int64
	workers  []*deliveryWorker

	mu      sync.Mutex
	history []deliveryEvent
	created time.Time // of the topic's current incarnation
	// The offsets after the last stored, processed and committed record of each partition.
	reached map[deliveryKind]*[deliveryPartitions]int64
}

// newTrack returns a track whose history is checked at the end of the subtest.
func (s *deliverySite) newTrack(t *testing.T, consumer consumerInterface) *deliveryTrack {
	_, name, _ := strings.Cut(t.Name(), "/")
	hash := fnv.New64a()
	hash.Write([]byte(name))
	k := &deliveryTrack{t: t, site: s, topic: strings.ReplaceAll(name, "/", "."), consumer: consumer, rng: rand.New(rand.NewPCG(s.seed, hash.Sum64()))}
	k.record(deliveryEvent{kind: topicRecreated})
	k.history = nil
	s.tracks.Store(k.topic, k)
	t.Cleanup(k.check)
	return k
}

func (k *deliveryTrack) check() {
	k.mu.Lock()
	end := len(k.history)
	k.mu.Unlock()
	var leaving sync.WaitGroup
	for _, w := range k.workers {
		leaving.Go(w.leave)
	}
	leaving.Wait()
	k.site.tracks.Delete(k.topic)
	k.mu.Lock()
	defer k.mu.Unlock()
	// Some members can only leave by disconnecting, which must not excuse what happened before.
	teardown := slices.DeleteFunc(k.history[end:], func(e deliveryEvent) bool { return e.kind == memberCrashed })
	k.history = k.history[:end+len(teardown)]
	for _, line := range checkDelivery(k.history, k.consumer.deliveryTraits).summary() {
		k.t.Error(line)
	}
	counts := map[deliveryKind]int{}
	for _, e := range k.history {
		counts[e.kind]++
	}
	k.t.Log(counts)
	if keepsArtifacts() {
		var text strings.Builder
		for _, e := range k.history {
			fmt.Fprintln(&text, e)
		}
		noError(k.t, os.WriteFile(filepath.Join(k.t.ArtifactDir(), "history.txt"), []byte(text.String()), 0o644))
	}
}

func keepsArtifacts() bool { return flag.Lookup("test.artifacts").Value.String() == "true" }

func (k *deliveryTrack) record(e deliveryEvent) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.recordLocked(e)
}

func (k *deliveryTrack) recordLocked(e deliveryEvent) {
	e.at = time.Since(k.site.started)
	k.history = append(k.history, e)
	switch e.kind {
	case topicRecreated:
		k.created = time.Now()
		k.reached = map[deliveryKind]*[deliveryPartitions]int64{recordStored: {}, memberProcessed: {}, groupCommitted: {}}
	case recordStored, memberProcessed:
		k.reached[e.kind][e.partition] = max(k.reached[e.kind][e.partition], e.offset+1)
	case groupCommitted:
		k.reached[e.kind][e.partition] = max(k.reached[e.kind][e.partition], e.offset)
	}
}

// recordCommit drops a commit for an earlier incarnation of the topic, which may be read late.
func (k *deliveryTrack) recordCommit(partition int32, offset int64, written time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !written.Before(k.created) {
		k.recordLocked(deliveryEvent{kind: groupCommitted, actor: "group", partition: partition, offset: offset})
	}
}

func (k *deliveryTrack) offsets(kind deliveryKind) [deliveryPartitions]int64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	return *k.reached[kind]
}

// hasReached reports whether the offsets of that kind are at or after the given ones.
func (k *deliveryTrack) hasReached(kind deliveryKind, offsets [deliveryPartitions]int64) bool {
	for p, offset := range k.offsets(kind) {
		if offset < offsets[p] {
			return false
		}
	}
	return true
}

func (k *deliveryTrack) newID(prefix string) string {
	return fmt.Sprintf("%s-%d", prefix, k.ids.Add(1))
}

func (k *deliveryTrack) newRand() *rand.Rand { return rand.New(rand.NewPCG(k.rng.Uint64(), 0)) }

// await is eventually for the progress of the interface under test: a timeout is a violation, and ends the scenario.
func (k *deliveryTrack) await(what string, condition func() bool) {
	if !pollUntil(waitTimeout, condition) {
		detail := fmt.Sprintf("waiting until %s; stored %v, processed %v, committed %v",
			what, k.offsets(recordStored), k.offsets(memberProcessed), k.offsets(groupCommitted))
		k.record(deliveryEvent{kind: progressEnded, detail: detail})
		k.t.FailNow()
	}
}

func (k *deliveryTrack) awaitRecords(w *deliveryWorker, more int64) {
	want := w.processed.Load() + more
	k.await(w.name+" processes records", func() bool { return w.processed.Load() >= want })
}

// drain waits until the group has committed all records. The checker decides whether it was entitled to.
func (k *deliveryTrack) drain() {
	for _, w := range k.workers {
		w.resume()
	}
	ends := k.offsets(recordStored)
	k.await("the group has committed all records", func() bool {
		return k.hasReached(groupCommitted, ends) && (!k.consumer.piped || k.hasReached(memberProcessed, ends))
	})
}

// start starts a slow application. A static one is expected back: its group does not rebalance when it leaves.
func (k *deliveryTrack) start(name, from string, static bool) *deliveryWorker {
	w := &deliveryWorker{track: k, name: name, from: from, rng: k.newRand(), leaving: make(chan struct{}), done: make(chan struct{})}
	if static {
		w.instanceID = name
	}
	w.slow.Store(true)
	k.workers = append(k.workers, w)
	go w.run()
	return w
}

// createTopic takes configs as name=value.
func (k *deliveryTrack) createTopic(configs ...string) {
	if k.configs == nil {
		k.configs = map[string]*string{}
	}
	for _, config := range configs {
		name, value, _ := strings.Cut(config, "=")
		k.configs[name] = &value
	}
	eventuallySucceeds(k.t, func() error {
		_, err := k.site.admin.CreateTopic(k.t.Context(), deliveryPartitions, clusterNodes, k.configs, k.topic)
		if errors.Is(err, kerr.TopicAlreadyExists) { // an earlier attempt timed out
			return nil
		}
		return err
	})
	settle(k.t, k.site, k.topic)
}

// compactedSoon are the configs of a topic that is compacted within seconds, and allows DeleteRecords.
var compactedSoon = []string{"cleanup.policy=compact,delete", "segment.ms=1000", "min.cleanable.dirty.ratio=0.01"}

func (k *deliveryTrack) recreateTopic() {
	_, err := k.site.admin.DeleteTopic(k.t.Context(), k.topic)
	noError(k.t, err)
	for _, addr := range k.site.addrs() {
		eventually(k.t, addr+" has deleted the topic", func() bool {
			m, err := metadataOf(addr, k.topic)
			return err == nil && m.Topics[0].ErrorCode == kerr.UnknownTopicOrPartition.Code
		})
	}
	k.site.writer.PurgeTopicsFromClient(k.topic)
	k.record(deliveryEvent{kind: topicRecreated})
	k.createTopic()
}

// write adds records to the given partitions, or to all, over the Kafka protocol. Every third record has the same key.
func (k *deliveryTrack) write(each int, partitions ...int32) {
	if partitions == nil {
		partitions = []int32{0, 1, 2}
	}
	var records []*kgo.Record
	for _, p := range partitions {
		for i := range each {
			id := k.newID("r")
			r := &kgo.Record{Topic: k.topic, Partition: p, Key: []byte(id), Value: []byte(paddedValue(id, deliveryValueBytes))}
			if i%3 == 1 && k.configs["cleanup.policy"] != nil {
				r.Key = []byte(repeatedKey)
			}
			records = append(records, r)
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	if err := k.site.writer.ProduceSync(ctx, records...).FirstErr(); err != nil {
		k.t.Errorf("writing the input: %v", err)
		return
	}
	for _, r := range records {
		k.recordStored(r)
	}
}

const repeatedKey = "repeated"

func (k *deliveryTrack) recordStored(r *kgo.Record) {
	k.record(deliveryEvent{kind: recordStored, id: idOfValue(string(r.Value)), partition: r.Partition, offset: r.Offset, compactable: string(r.Key) == repeatedKey})
}

// repeat calls step in the background, with a pause after each call, until the returned function is called or the subtest ends.
func (k *deliveryTrack) repeat(pause time.Duration, step func()) (stop func()) {
	ctx, cancel := context.WithCancel(k.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			step()
			select {
			case <-ctx.Done():
			case <-time.After(pause):
			}
		}
	})
	stop = func() {
		cancel()
		running.Wait()
	}
	k.t.Cleanup(stop)
	return stop
}

// feed writes about as fast as one slow application processes.
func (k *deliveryTrack) feed(partitions ...int32) (stop func()) {
	return k.repeat(400*time.Millisecond, func() { k.write(6, partitions...) })
}

// trim deletes the records of a partition before an offset. It may fail while a node is down.
func (k *deliveryTrack) trim(partition int32, offset int64) error {
	k.record(deliveryEvent{kind: topicTrimmed, partition: partition, offset: offset})
	var offsets kadm.Offsets
	offsets.AddOffset(k.topic, partition, offset, -1)
	deleted, err := k.site.admin.DeleteRecords(k.t.Context(), offsets)
	return errors.Join(err, deleted.Error())
}

// readLog returns the topic's records.
func (k *deliveryTrack) readLog() []*kgo.Record {
	return slices.Collect(records(k.t, k.site, k.topic, endOffsets(k.t, k.site, k.topic, deliveryPartitions)))
}

// recordLog adds the topic's records to the history, for the comparison with the producers' results.
func (k *deliveryTrack) recordLog() {
	for _, r := range k.readLog() {
		k.recordStored(r)
	}
}

// newRecords returns valid records with unique keys, which compaction keeps.
func (k *deliveryTrack) newRecords(count int) []outgoingRecord {
	records := make([]outgoingRecord, count)
	for i := range records {
		id := k.newID("r")
		records[i] = outgoingRecord{key: id, value: paddedValue(id, deliveryValueBytes)}
	}
	return records
}

// send produces the records once, and reports whether any was acknowledged. If required, all must be.
func (k *deliveryTrack) send(p producerInterface, node deliveryNode, records []outgoingRecord, required bool) bool {
	if p.single {
		records = records[:1]
	}
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	r := &produceCall{site: k.site, node: node, topic: k.topic, records: records, results: map[int]deliveryEvent{}}
	err := p.produce(ctx, r)
	if ctx.Err() != nil {
		k.record(deliveryEvent{kind: progressEnded, actor: p.name, detail: "waiting for the response to a produce request"})
	}
	for i, record := range records {
		if _, ok := r.results[i]; !ok {
			r.fail(i, err)
		}
		e := r.results[i]
		e.actor, e.id, e.invalid, e.required = p.name, idOfValue(record.value), record.invalid, required
		k.record(e)
	}
	return slices.ContainsFunc(slices.Collect(maps.Values(r.results)), func(e deliveryEvent) bool { return e.kind == recordAcknowledged })
}
