package operations

// In a compacted topic, a record that is sent back would replace any newer value of its key. Such a dead letter is unsendable.

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

var errSuperseded = errors.New("it would replace a newer value of its key, and the topic is compacted or its configs may not be described (--to sends it elsewhere)")

// keyOffsets has the highest offset of each key, by its hash.
type keyOffsets map[[sha256.Size]byte]int64

// compactedSource follows the end of a compacted partition, for the keys of its dead letters.
type compactedSource struct {
	start, next int64 // the log start offset, and the offset to scan next
	committed   keyOffsets
	open        map[kafkaproto.ProducerID]keyOffsets // of the transactions that have not ended
}

func (s *compactedSource) hasNewer(key []byte, than int64) bool {
	return s.committed[sha256.Sum256(key)] > than
}

// mayGetNewer reports whether an open transaction has a newer value.
func (s *compactedSource) mayGetNewer(key []byte, than int64) bool {
	hash := sha256.Sum256(key)
	for _, open := range s.open {
		if open[hash] > than {
			return true
		}
	}
	return false
}

// findCompactedSources prepares r.compacted. It reads the dead letters only if one could return to a compacted topic.
func (r *redriver) findCompactedSources(ctx context.Context, unsent map[topicPartition]OffsetRange) error {
	compacted := map[string]bool{}
	destinations := topicsOf(sortedKeys(r.sources))
	if r.o.To != "" {
		destinations = []string{r.o.To}
	}
	for _, topic := range destinations {
		limited, cancel := context.WithTimeout(ctx, r.target.timeout())
		configs, err := effectiveTopicConfigs(limited, r.admin, topic)
		cancel()
		switch {
		case errors.Is(err, kerr.TopicAuthorizationFailed), err == nil && strings.Contains(configs["cleanup.policy"], "compact"):
			compacted[topic] = true
		case err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition):
			return fmt.Errorf("read the configs of topic %s: %w", topic, err)
		}
	}
	if compacted[r.o.To] {
		r.result.Warnings = append(r.result.Warnings, fmt.Sprintf("if %s is compacted, records from other topics replace its values for their keys, even newer ones", r.o.To))
	}
	if len(compacted) == 0 {
		return nil
	}
	sources := map[topicPartition]*compactedSource{}
	err := r.newReader().read(ctx, unsent, func(l *deadLetter) error {
		if !compacted[l.source.topic] || l.unsendable != nil || l.recordKey() == nil {
			return nil
		}
		s := sources[l.source.topicPartition]
		if s == nil {
			s = &compactedSource{next: l.source.offset, committed: keyOffsets{}, open: map[kafkaproto.ProducerID]keyOffsets{}}
			sources[l.source.topicPartition] = s
		}
		s.next = min(s.next, l.source.offset)
		s.committed[sha256.Sum256(l.recordKey())] = -1
		return nil
	})
	r.compacted = sources
	return err
}

func (l *deadLetter) recordKey() []byte {
	if l.original != nil {
		return l.original.Key
	}
	return l.key
}

// markSuperseded first reads what the sources have received since the last chunk.
func (r *deadLetterReader) markSuperseded(ctx context.Context, chunk []*deadLetter) error {
	current := map[*compactedSource]bool{}
	for _, l := range chunk {
		s := r.compacted[l.source.topicPartition]
		if s == nil || l.duplicate || l.unsendable != nil || l.recordKey() == nil {
			continue
		}
		if !current[s] {
			current[s] = true
			if err := r.catchUp(ctx, l.source.topicPartition, s); err != nil {
				return fmt.Errorf("look for newer values in %v: %w", l.source.topicPartition, err)
			}
		}
		removedByCompaction := l.original == nil && l.source.offset >= s.start && l.source.offset < s.next // its tombstone may be gone too
		if removedByCompaction || s.hasNewer(l.recordKey(), l.source.offset) {
			l.unsendable = errSuperseded
		} else if r.executing && s.mayGetNewer(l.recordKey(), l.source.offset) { // not in the plan: the writer first aborts that of an earlier redrive
			return fmt.Errorf("an open transaction has a newer value for the key of record %v: wait until it has ended", l.source)
		}
	}
	return nil
}

func (r *deadLetterReader) catchUp(ctx context.Context, p topicPartition, s *compactedSource) error {
	log, err := r.undelayedRange(ctx, p)
	if err != nil {
		return err
	}
	s.start = log.Start
	unread := OffsetRange{s.next, log.End}
	s.next = unread.End
	if unread.Start >= unread.End {
		return nil
	}
	scanner := *r.scanner
	scanner.ended = func(producer kafkaproto.ProducerID, outcome kafkaproto.ControlType) {
		for key, offset := range s.open[producer] {
			if outcome == kafkaproto.ControlCommit {
				s.committed[key] = max(s.committed[key], offset)
			}
		}
		delete(s.open, producer)
	}
	return scanner.scan(ctx, p, []OffsetRange{unread}, func(b kafkaproto.Batch, record kafkaproto.Record) error {
		key := sha256.Sum256(record.Key)
		switch _, wanted := s.committed[key]; {
		case !wanted:
		case !b.IsTransactional():
			s.committed[key] = int64(record.Offset)
		case s.open[b.ProducerID()] == nil:
			s.open[b.ProducerID()] = keyOffsets{key: int64(record.Offset)}
		default:
			s.open[b.ProducerID()][key] = int64(record.Offset)
		}
		return nil
	})
}

// undelayedRange returns the offsets of a log, including those of records that are not due.
func (r *deadLetterReader) undelayedRange(ctx context.Context, p topicPartition) (log OffsetRange, err error) {
	ctx, cancel := context.WithTimeout(ctx, r.scanner.timeout)
	defer cancel()
	log.Start, err = r.scanner.logStart(ctx, p)
	if err != nil {
		return log, err
	}
	failed := queryLeaders(ctx, r.scanner.client, map[topicPartition]bool{p: true}, func(_ bool, req *kmsg.ListOffsetsRequestTopicPartition) {
		req.Timestamp = -1
		req.UnknownTags.Set(kafkaproto.TagUndelayed, nil)
	}, func(_ bool, resp *kmsg.ListOffsetsResponseTopicPartition) { log.End = resp.Offset })
	return log, failed[p]
}
