package link

// The marks are stored in a compacted topic with one partition, as the groups' offsets are, so that they cost the metadata nothing. Its
// leader keeps them in memory, and serves reads and conditional writes. It responds once everything that it has appended is committed.

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

const (
	marksTopic         = controller.LinkBackTopic
	maxMarksPerRequest = 2000
	marksBatchBytes    = 512 << 10
	marksReplicas      = 3
)

// markKey identifies a mark by the source's partition, whose sequence numbers it counts.
func markKey(producer int64, there kafkaproto.TopicID, partition int32) string {
	return fmt.Sprintf("%d/%s/%d", producer, there, partition)
}

// storedMark is an element of the request and of the response of opBackMarks. Without its key, it is the value of a record.
//
// A request without Mark reads it. One with Mark replaces that version, and gets the new version, or versionConflict.
type storedMark struct {
	Key     string          `json:"key,omitempty"`
	Version int64           `json:"version,omitempty"` // 0 if there is no mark
	Mark    json.RawMessage `json:"mark,omitempty"`
}

const versionConflict = -1

// decode returns nil if there is no mark.
func (s storedMark) decode() (*copyMark, error) {
	if s.Mark == nil {
		return nil, nil
	}
	m := &copyMark{}
	err := json.Unmarshal(s.Mark, m)
	if err != nil || len(m.Map) == 0 {
		return nil, stoppedError{fmt.Errorf("the record %s of %s is malformed", s.Key, marksTopic)}
	}
	return m, nil
}

// marksTopicOf returns nil if the topic does not exist.
func marksTopicOf(image *controller.Image) *controller.Topic {
	if t, ok := image.Topic(marksTopic); ok && t.KeepsLinkProgress() {
		return t
	}
	return nil
}

func (s *source) createMarksTopic(ctx context.Context) error {
	image := s.Quorum.Image()
	if marksTopicOf(image) != nil {
		return nil
	}
	if _, exists := image.Topic(marksTopic); exists {
		return stoppedError{fmt.Errorf("the link needs the name of the topic %s: delete it", marksTopic)}
	}
	replicas := min(marksReplicas, len(slices.Collect(image.Brokers())))
	configs := map[string]string{
		"cleanup.policy": "compact", "segment.bytes": strconv.Itoa(16 << 20), "min.compaction.lag.ms": "0", "remote.storage.enable": "false",
		"min.insync.replicas": strconv.Itoa(max(1, replicas-1)), "unclean.leader.election.enable": "false",
	}
	if image.Features()[controller.StreambusVersion] >= controller.DisklessLevel {
		configs[config.DisklessKey] = "false"
	}
	if image.Features()[controller.StreambusVersion] >= controller.FlushPolicyLevel {
		configs["flush.policy"] = "always" // the source must never have a batch whose mark is lost
	}
	want := controller.MirrorTopic{
		Name: marksTopic, Origin: controller.Origin{Lost: true}, Epochs: []int32{0}, Replicas: s.cappedReplicas(marksReplicas, replicas), Configs: configChanges(nil, configs),
	}
	s.Env.Rand.Read(want.ID[1:])
	err := s.mirrorTopics(ctx, []controller.MirrorTopic{want})
	if marksTopicOf(s.Quorum.Image()) != nil { // another broker may have created it
		return nil
	}
	return errors.Join(fmt.Errorf("cannot create %s", marksTopic), err)
}

// deleteMarksTopic follows the deletion of a link.
func (s *Service) deleteMarksTopic(ctx context.Context) error {
	image := s.Quorum.Image()
	t := marksTopicOf(image)
	if t == nil || image.SwitchedLink() != nil {
		return nil
	}
	results, err := submit[[]controller.DeleteTopicResult](ctx, s, controller.DeleteTopics{Topics: []controller.DeleteTopic{{ID: t.ID}}})
	for _, result := range results {
		err = errors.Join(err, result.Err)
	}
	return wrapError(marksTopic, err)
}

// exchangeMarks sends opBackMarks. The result has an element for each of list.
func (s *source) exchangeMarks(ctx context.Context, list []storedMark) (results []storedMark, _ error) {
	for chunk := range slices.Chunk(list, maxMarksPerRequest) {
		t := marksTopicOf(s.Quorum.Image())
		if t == nil || t.Partitions[0].Leader == controller.NoLeader {
			return nil, fmt.Errorf("%s-0 has no leader", marksTopic)
		}
		got, err := callNode[[]storedMark](ctx, s, t.Partitions[0].Leader, opBackMarks, request{Marks: chunk})
		if err == nil && len(got) != len(chunk) {
			err = errMalformed
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %v", marksTopic, err) // never a stoppedError
		}
		results = append(results, got...)
	}
	return results, nil
}

// readMarks returns the marks of keys, with nil for those that have none. There are none before the topic is created.
func (s *source) readMarks(ctx context.Context, keys []string) ([]*copyMark, error) {
	marks := make([]*copyMark, len(keys))
	if marksTopicOf(s.Quorum.Image()) == nil {
		return marks, nil
	}
	list := make([]storedMark, len(keys))
	for i, key := range keys {
		list[i].Key = key
	}
	list, err := s.exchangeMarks(ctx, list)
	for i := 0; i < len(list) && err == nil; i++ {
		marks[i], err = list[i].decode()
	}
	return marks, err
}

// markStore is the state of the topic's leader.
type markStore struct {
	mu     sync.Mutex
	leader partition.Mirror      // the log and the epoch that marks reflect; zero if they must be loaded
	marks  map[string]storedMark // without their keys
}

// serveMarks serves opBackMarks.
func (s *Service) serveMarks(ctx context.Context, r *request) (any, error) {
	t := marksTopicOf(s.Quorum.Image())
	if t == nil {
		return nil, kafkaproto.ErrUnknownTopicOrPartition
	}
	p, err := s.Partitions.Partition(kafkaproto.TopicPartition{Topic: t.ID})
	if err != nil {
		return nil, err
	}
	epoch, err := p.Epoch()
	if err != nil {
		return nil, err
	}
	results, end, err := s.marks.apply(partition.Mirror{P: p, Epoch: epoch}, r.Marks, kafkaproto.Timestamp(s.now().UnixMilli()))
	if err != nil {
		return nil, err
	}
	var lostLeadership error
	err = s.retry(ctx, nodeTimeout/2, func() error {
		var high kafkaproto.Offset
		high, lostLeadership = p.Committed(epoch)
		if lostLeadership == nil && high < end {
			return kafkaproto.ErrNotEnoughReplicasAfterAppend
		}
		return nil
	})
	return results, errors.Join(err, lostLeadership)
}

// apply returns the results of a request, which hold once the log is committed up to end.
func (s *markStore) apply(leader partition.Mirror, list []storedMark, now kafkaproto.Timestamp) (results []storedMark, end kafkaproto.Offset, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leader != leader {
		err = s.load(leader)
	}
	batch := kafkaproto.NewBuilder()
	batch.Codec = kafkaproto.CodecLZ4
	for i := 0; i < len(list) && err == nil; i++ {
		results = append(results, s.applyOne(list[i], batch, now))
		if batch.Len() >= marksBatchBytes || (i == len(list)-1 && batch.Count() > 0) {
			err = appendMarks(leader, batch)
		}
	}
	if err != nil {
		s.leader = partition.Mirror{}
		return nil, 0, err
	}
	ends, err := leader.P.LogEnds(leader.Epoch)
	return results, ends.Next, err
}

func (s *markStore) applyOne(given storedMark, batch *kafkaproto.Builder, now kafkaproto.Timestamp) storedMark {
	stored := s.marks[given.Key]
	switch {
	case given.Mark == nil:
		stored.Key = given.Key
		return stored
	case given.Version != stored.Version:
		return storedMark{Version: versionConflict}
	}
	stored = storedMark{Version: stored.Version + 1, Mark: given.Mark}
	s.marks[given.Key] = stored
	value := fmt.Appendf(nil, `{"version":%d,"mark":%s}`, stored.Version, stored.Mark)
	batch.Append(kafkaproto.Record{Timestamp: now, Key: []byte(given.Key), Value: value})
	return storedMark{Version: stored.Version}
}

// appendMarks empties the batch, and returns when it is written.
func appendMarks(leader partition.Mirror, batch *kafkaproto.Builder) error {
	records, err := batch.AppendBatch(nil)
	if err != nil {
		return err
	}
	batch.Reset()
	written := make(chan error, 1)
	_, _, err = leader.P.AppendRecords(partition.CoordinatorAppend{Records: records, Epoch: leader.Epoch, Written: func(err error) { written <- err }})
	if err != nil {
		return err
	}
	return <-written
}

// load reads the log to its end. A leader never truncates that.
func (s *markStore) load(leader partition.Mirror) error {
	ends, err := leader.Ends()
	if err != nil {
		return err
	}
	values := map[string][]byte{}
	keep := func(r kafkaproto.Record) error {
		values[string(r.Key)] = append(values[string(r.Key)][:0], r.Value...)
		return nil
	}
	for from := ends.Start; from < ends.Next; {
		batches, _, err := (&mirror{Mirror: leader}).read(from, fetchBytes)
		if err == nil && len(batches) == 0 {
			err = errLoading
		}
		for len(batches) > 0 && err == nil {
			var batch kafkaproto.Batch
			batch, batches, err = kafkaproto.NextBatch(batches)
			if err == nil {
				from = batch.NextOffset()
				err = kafkaproto.Records(batch, keep)
			}
		}
		if err != nil {
			return err
		}
	}
	s.marks = make(map[string]storedMark, len(values))
	for key, value := range values {
		var stored storedMark
		err := json.Unmarshal(value, &stored)
		if err != nil || stored.Mark == nil {
			stored = storedMark{Version: 1, Mark: json.RawMessage("{}")} // which decode rejects, for this partition only
		}
		s.marks[key] = stored
	}
	s.leader = leader
	return nil
}
