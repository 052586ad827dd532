package copyback

// The marks are stored in a compacted topic with one partition, as the groups' offsets are, so that they cost the metadata nothing. Its
// leader keeps them in memory, and serves reads and conditional writes. It responds once everything that it has appended is committed.

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/copying"
	"github.com/streambus/streambus/migration/link/internal/offsetmap"
	"github.com/streambus/streambus/partition"
)

// The bytes of a batch that the store appends, and of one read.
const (
	storeBatchBytes = 512 << 10
	storeReadBytes  = 16 << 20
)

// MarkKey identifies a mark by the source's partition, whose sequence numbers it counts.
func MarkKey(producer int64, there kafkaproto.TopicID, partition int32) string {
	return fmt.Sprintf("%d/%s/%d", producer, there, partition)
}

// Entry is an element of a request to the Store, and of its response. Without its key, it is the value of a record.
//
// A request without Value reads it. One with Value replaces that version, and gets the new version, or a conflict.
type Entry struct {
	Key     string          `json:"key,omitempty"`
	Version int64           `json:"version,omitempty"` // 0 if there is no value
	Value   json.RawMessage `json:"mark,omitempty"`
}

// versionConflict encodes a conflict in a response.
const versionConflict = -1

// IsConflict reports whether the store has rejected a write, because it has another version.
func (e Entry) IsConflict() bool { return e.Version == versionConflict }

// Exchange sends a request to the Store of the topic's leader. The result has an element for each of the request.
type Exchange func(context.Context, []Entry) ([]Entry, error)

// Read returns the entries of keys.
func (exchange Exchange) Read(ctx context.Context, keys []string) ([]Entry, error) {
	list := make([]Entry, len(keys))
	for i, key := range keys {
		list[i].Key = key
	}
	return exchange(ctx, list)
}

// ReadMarks returns the marks of keys, with nil for those that have none.
func ReadMarks(ctx context.Context, exchange Exchange, keys []string) ([]*Mark, error) {
	entries, err := exchange.Read(ctx, keys)
	marks := make([]*Mark, len(keys))
	for i, e := range entries {
		marks[i] = e.mark()
	}
	return marks, err
}

// mark returns nil if there is no value. Release 0.9.0 has stored a descending offset map after the source had lost copies.
func (e Entry) mark() *Mark {
	if e.Value == nil {
		return nil
	}
	m := &Mark{}
	err := json.Unmarshal(e.Value, m)
	if err != nil || len(m.Map) == 0 {
		return &Mark{Lost: true, Map: offsetmap.Map{{}}}
	}
	return m
}

// Store is the state of the topic's leader. It does not interpret keys or values.
type Store struct {
	mu     sync.Mutex
	leader partition.Mirror // the log and the epoch that marks reflect; zero if they must be loaded
	marks  map[string]Entry // without their keys
}

// Apply returns the results of a request, which hold once the log is committed up to end.
func (s *Store) Apply(leader partition.Mirror, list []Entry, now kafkaproto.Timestamp) (results []Entry, end kafkaproto.Offset, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leader != leader {
		err = s.load(leader)
	}
	batch := kafkaproto.NewBuilder()
	batch.Codec = kafkaproto.CodecLZ4
	for i := 0; i < len(list) && err == nil; i++ {
		results = append(results, s.applyOne(list[i], batch, now))
		if batch.Len() >= storeBatchBytes || (i == len(list)-1 && batch.Count() > 0) {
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

func (s *Store) applyOne(given Entry, batch *kafkaproto.Builder, now kafkaproto.Timestamp) Entry {
	stored := s.marks[given.Key]
	switch {
	case given.Value == nil:
		stored.Key = given.Key
		return stored
	case given.Version != stored.Version:
		return Entry{Version: versionConflict}
	}
	stored = Entry{Version: stored.Version + 1, Value: given.Value}
	s.marks[given.Key] = stored
	value := fmt.Appendf(nil, `{"version":%d,"mark":%s}`, stored.Version, stored.Value)
	batch.Append(kafkaproto.Record{Timestamp: now, Key: []byte(given.Key), Value: value})
	return Entry{Version: stored.Version}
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
func (s *Store) load(leader partition.Mirror) error {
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
		read, err := leader.P.ReadLog(leader.Epoch, from, storeReadBytes, nil)
		if err != nil {
			return err
		}
		batches, err := read.Append(nil)
		read.Release()
		if err == nil && len(batches) == 0 {
			err = copying.ErrLoading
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
	s.marks = make(map[string]Entry, len(values))
	for key, value := range values {
		var stored Entry
		err := json.Unmarshal(value, &stored)
		if err != nil || stored.Value == nil {
			stored = Entry{Version: 1, Value: json.RawMessage("{}")} // which stops only its partition
		}
		s.marks[key] = stored
	}
	s.leader = leader
	return nil
}
