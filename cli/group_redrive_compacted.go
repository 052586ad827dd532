package cli

// In a compacted topic, a record that is sent back would replace any newer value of its key. Such a dead letter is unsendable.

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streambus/streambus/kafkaproto"
)

var errSuperseded = errors.New("it would replace a newer value of its key, and the topic is compacted or its configs may not be described (--to sends it elsewhere)")

// compactedSource follows the end of a compacted partition, for the keys of its dead letters.
type compactedSource struct {
	start, next int64                       // the log start offset, and the offset to scan next
	latest      map[[sha256.Size]byte]int64 // the highest offset of each key
}

// findCompactedSources prepares r.compacted. It reads the dead letters only if one could return to a compacted topic.
func (r *redriver) findCompactedSources(ctx context.Context, unsent map[topicPartition]OffsetRange) error {
	compacted := map[string]bool{}
	for _, topic := range topicsOf(sortedKeys(r.sources)) {
		if r.o.To != "" && r.o.To != topic {
			continue
		}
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
			s = &compactedSource{next: l.source.offset, latest: map[[sha256.Size]byte]int64{}}
			sources[l.source.topicPartition] = s
		}
		s.next = min(s.next, l.source.offset)
		s.latest[sha256.Sum256(l.recordKey())] = -1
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
		if s == nil || l.unsendable != nil || l.recordKey() == nil {
			continue
		}
		if !current[s] {
			current[s] = true
			if err := r.catchUp(ctx, l.source.topicPartition, s); err != nil {
				return fmt.Errorf("look for newer values in %v: %w", l.source.topicPartition, err)
			}
		}
		removedByCompaction := l.original == nil && l.source.offset >= s.start && l.source.offset < s.next // its tombstone may be gone too
		if removedByCompaction || s.latest[sha256.Sum256(l.recordKey())] > l.source.offset {
			l.unsendable = errSuperseded
		}
	}
	return nil
}

func (r *deadLetterReader) catchUp(ctx context.Context, p topicPartition, s *compactedSource) error {
	limited, cancel := context.WithTimeout(ctx, r.scanner.timeout)
	defer cancel()
	bounds, err := fetchOffsetBounds(limited, r.admin, []topicPartition{p}, &resetScenario{kind: resetToEarliest})
	if err != nil {
		return err
	}
	s.start = bounds[p].start
	unread := OffsetRange{s.next, bounds[p].end}
	s.next = unread.End
	if unread.Start >= unread.End {
		return nil
	}
	return r.scanner.scan(ctx, p, []OffsetRange{unread}, func(_ kafkaproto.Batch, record kafkaproto.Record) error {
		key := sha256.Sum256(record.Key)
		if latest, wanted := s.latest[key]; wanted {
			s.latest[key] = max(latest, firstOffsetOf(p, record))
		}
		return nil
	})
}

// firstOffsetOf returns the offset at which a record's value was written. The copy of an aborted redrive must not supersede its original.
func firstOffsetOf(p topicPartition, record kafkaproto.Record) int64 {
	for _, h := range record.Headers {
		if text, ok := strings.CutPrefix(string(h.Value), p.String()+":"); ok && h.Key == redriveHeaderPrefix+"source" {
			if offset, err := strconv.ParseInt(text, 10, 64); err == nil {
				return min(offset, int64(record.Offset))
			}
		}
	}
	return int64(record.Offset)
}
