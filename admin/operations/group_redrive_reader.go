package operations

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

const (
	deadLetterHeaderPrefix = "__dlq.errors." // KIP-1191
	// deadLetterChunk is the number of dead letters whose originals are read together, and held in memory.
	deadLetterChunk = 200
)

// Reasons why a dead letter cannot be sent.
var (
	errNoSource           = errors.New("its headers name no record")
	errForeignSource      = errors.New("the group does not read that partition")
	errOriginalDeleted    = errors.New("the record is deleted, and the dead letter has no copy")
	errOriginalNewer      = errors.New("the record is newer than the dead letter, so the topic may have been recreated (--ignore-timestamps sends it)")
	errOriginalUnreadable = errors.New("the record is in an unreadable batch, and the dead letter has no copy")
)

// deadLetter is a record of the dead-letter topic.
type deadLetter struct {
	at, source recordPosition
	written    kafkaproto.Timestamp
	key, value []byte // the copy; both are nil if there is none

	original   *kafkaproto.Record // nil if only the copy remains
	duplicate  bool
	unsendable error
}

func (l *deadLetter) hasCopy() bool { return l.key != nil || l.value != nil }

func (l *deadLetter) err() error {
	return fmt.Errorf("%v for record %v: %w", l.at, l.source, l.unsendable)
}

// deadLetterID recognizes a dead letter that was written again after a leader change. The content distinguishes records of a recreated topic.
type deadLetterID struct {
	source     recordPosition
	key, value uint64 // hashes
}

// deadLetterReader reads one group's dead letters, and the records that they refer to. A copy has no headers, so it prefers the original.
type deadLetterReader struct {
	o         RedriveOptions
	sources   map[topicPartition]kadm.ShareOffset
	compacted map[topicPartition]*compactedSource
	executing bool
	scanner   *recordScanner
	seed      maphash.Seed
	seen      map[deadLetterID]bool
	warn      func(string)
}

func (r *redriver) newReader() *deadLetterReader {
	warn := func(warning string) { r.result.Warnings = Distinct(append(r.result.Warnings, warning)) }
	scanner := newRecordScanner(r.client, r.target.timeout())
	scanner.deleted = func(p topicPartition, offsets OffsetRange) {
		if p.topic == r.o.From { // a deleted original is counted with its dead letter
			warn(deletedUnread(p, offsets))
		}
	}
	return &deadLetterReader{
		o: r.o, sources: r.sources, compacted: r.compacted, executing: r.result.Executed, scanner: scanner, seed: maphash.MakeSeed(), seen: map[deadLetterID]bool{}, warn: warn,
	}
}

// deletedUnread is the warning about dead letters that retention or DeleteRecords has removed.
func deletedUnread(p topicPartition, offsets OffsetRange) string {
	return fmt.Sprintf("%v: offsets %d to %d were deleted before a redrive read them", p, offsets.Start, offsets.End-1)
}

// read visits the group's dead letters in ranges of the dead-letter topic, in offset order.
func (r *deadLetterReader) read(ctx context.Context, ranges map[topicPartition]OffsetRange, visit func(*deadLetter) error) error {
	for _, p := range sortedKeys(ranges) {
		for rest := ranges[p]; rest.Start < rest.End; {
			chunk, next, err := r.readChunk(ctx, p, rest)
			if err == nil {
				err = r.findOriginals(ctx, chunk)
			}
			if err == nil {
				for _, l := range chunk {
					r.markDuplicate(l)
				}
				err = r.markSuperseded(ctx, chunk)
			}
			for i := 0; err == nil && i < len(chunk); i++ {
				err = visit(chunk[i])
			}
			if err != nil {
				return err
			}
			rest.Start = next
		}
	}
	return nil
}

// readChunk returns the first dead letters in a range, and the offset at which to continue.
func (r *deadLetterReader) readChunk(ctx context.Context, p topicPartition, offsets OffsetRange) (chunk []*deadLetter, next int64, err error) {
	err = r.scanner.scan(ctx, p, []OffsetRange{offsets}, func(_ kafkaproto.Batch, record kafkaproto.Record) error {
		if l := r.parse(p, record); l != nil {
			chunk = append(chunk, l)
		}
		if len(chunk) == deadLetterChunk {
			return errPageFull
		}
		return nil
	})
	switch {
	case errors.Is(err, errPageFull):
		return chunk, chunk[len(chunk)-1].at.offset + 1, nil
	case err != nil:
		return nil, 0, fmt.Errorf("read %v: %w", p, err)
	}
	return chunk, offsets.End, nil
}

// parse returns nil for a record that is not a dead letter of the group.
func (r *deadLetterReader) parse(p topicPartition, record kafkaproto.Record) *deadLetter {
	header := func(name string) string {
		for _, h := range record.Headers {
			if h.Key == deadLetterHeaderPrefix+name {
				return string(h.Value)
			}
		}
		return ""
	}
	if header("group") != r.o.Group {
		return nil
	}
	l := &deadLetter{at: recordPosition{p, int64(record.Offset)}, written: record.Timestamp, key: bytes.Clone(record.Key), value: bytes.Clone(record.Value)}
	var valid bool
	l.source, valid = parseRecordPosition(header("topic"), header("partition"), header("offset"))
	switch _, read := r.sources[l.source.topicPartition]; {
	case !valid:
		l.unsendable = errNoSource
	case !read: // otherwise a producer to the dead-letter topic could have records sent to any topic
		l.unsendable = errForeignSource
	}
	return l
}

// markDuplicate compares only sendable dead letters. One from before a topic was recreated must not hide a later one with the same offset.
func (r *deadLetterReader) markDuplicate(l *deadLetter) {
	if l.unsendable != nil {
		return
	}
	key, value := l.key, l.value
	if l.original != nil { // a leader that has just been replaced writes no copy
		key, value = l.original.Key, l.original.Value
	}
	id := deadLetterID{l.source, maphash.Bytes(r.seed, key), maphash.Bytes(r.seed, value)}
	l.duplicate = r.seen[id]
	r.seen[id] = true
}

func (r *deadLetterReader) findOriginals(ctx context.Context, chunk []*deadLetter) error {
	chunk = slices.DeleteFunc(slices.Clone(chunk), func(l *deadLetter) bool { return l.unsendable != nil })
	originals := map[topicPartition]map[int64]*kafkaproto.Record{}
	for _, l := range chunk {
		if originals[l.source.topicPartition] == nil {
			originals[l.source.topicPartition] = map[int64]*kafkaproto.Record{}
		}
		originals[l.source.topicPartition][l.source.offset] = nil
	}
	unreadable := map[recordPosition]bool{}
	for p, records := range originals {
		if err := r.readOriginals(ctx, p, records, unreadable); err != nil && !errors.Is(err, errPastEnd) { // as after the topic was recreated
			return fmt.Errorf("read %v: %w", p, err)
		}
	}
	for _, l := range chunk {
		l.match(originals[l.source.topicPartition][l.source.offset], r.o.IgnoreTimestamps)
		if errors.Is(l.unsendable, errOriginalDeleted) && unreadable[l.source] {
			l.unsendable = errOriginalUnreadable
		}
	}
	return nil
}

// readOriginals reads the records at the offsets that are the keys of records. It adds the offsets in unreadable batches to unreadable.
func (r *deadLetterReader) readOriginals(ctx context.Context, p topicPartition, records map[int64]*kafkaproto.Record, unreadable map[recordPosition]bool) error {
	var ranges []OffsetRange
	for _, offset := range slices.Sorted(maps.Keys(records)) {
		ranges = append(ranges, OffsetRange{offset, offset + 1})
	}
	for {
		err := r.scanner.scan(ctx, p, ranges, func(_ kafkaproto.Batch, record kafkaproto.Record) error {
			records[int64(record.Offset)] = cloneRecord(record)
			return nil
		})
		batch, ok := errors.AsType[*unreadableBatchError](err)
		if !ok {
			return err
		}
		// If the batch has more records than it declares, each dead letter finds its original, and only this reports the others.
		r.warn(fmt.Sprintf("%v: %v; it may hold records that a redrive cannot send", p, batch))
		for ; len(ranges) > 0 && ranges[0].Start < batch.offsets.End; ranges = ranges[1:] {
			unreadable[recordPosition{p, ranges[0].Start}] = ranges[0].Start >= batch.offsets.Start
		}
	}
}

// match decides whether the record that is now at the dead letter's source offset is its original. found may be nil.
func (l *deadLetter) match(found *kafkaproto.Record, ignoreTimestamps bool) {
	switch {
	case l.hasCopy():
		if found != nil && bytes.Equal(found.Key, l.key) && bytes.Equal(found.Value, l.value) {
			l.original = found
		}
	case found == nil:
		l.unsendable = errOriginalDeleted
	case found.Timestamp > l.written && !ignoreTimestamps:
		l.unsendable = errOriginalNewer
	default:
		l.original = found
	}
}

func cloneRecord(r kafkaproto.Record) *kafkaproto.Record {
	clone := &kafkaproto.Record{Timestamp: r.Timestamp, Key: bytes.Clone(r.Key), Value: bytes.Clone(r.Value)}
	for _, h := range r.Headers {
		clone.Headers = append(clone.Headers, kafkaproto.Header{Key: strings.Clone(h.Key), Value: bytes.Clone(h.Value)})
	}
	return clone
}

// deadLetterTopicOf reads the dead-letter topic from a group's configs.
func deadLetterTopicOf(ctx context.Context, client *kgo.Client, group string) (string, error) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group}}
	resp, err := req.RequestWith(ctx, client)
	if err != nil || len(resp.Resources) != 1 {
		return "", orMissing(err)
	}
	resource := resp.Resources[0]
	if err := kafkaError(resource.ErrorCode, resource.ErrorMessage); err != nil {
		return "", fmt.Errorf("read the group's configs: %w", err)
	}
	for _, c := range resource.Configs {
		if c.Name == deadLetterTopicKey && value(c.Value) != "" {
			return *c.Value, nil
		}
	}
	return "", errors.New("the group has no " + deadLetterTopicKey)
}
