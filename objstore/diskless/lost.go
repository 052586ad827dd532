package diskless

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

// maxLostReported limits the partitions in Status.Lost.
const maxLostReported = 100

// errLost marks a download that the store has answered without the batch.
var errLost = errors.New("missing or corrupt")

// isRejection reports whether the store will not serve an object that may exist, because it is archived or access is denied.
func isRejection(err error) bool {
	e, ok := errors.AsType[*objstore.Error](err)
	if !ok || e.Retriable() || env.IsNoDescriptor(err) {
		return false
	}
	return !errors.Is(err, objstore.ErrNotFound) && !errors.Is(err, objstore.ErrRange) && !errors.Is(err, objstore.ErrConflict)
}

// batchError is the error of Download. It names the offsets, which an operator needs to give up lost records.
type batchError struct {
	first, last kafkaproto.Offset
	cause       error
}

func (e *batchError) Error() string {
	return fmt.Sprintf("offsets %d to %d: %v", e.first, e.last, e.cause)
}

func (e *batchError) Unwrap() error { return unavailable(e.cause) }

// Lost is a partition in which a recent read or the last audit has found a missing or corrupt object.
type Lost struct {
	Log kafkaproto.TopicPartition
	Err error
	at  time.Time
}

type lostBatches struct {
	mu      sync.Mutex
	byLog   map[kafkaproto.TopicPartition]Lost
	audited []Lost
}

func isLost(err error) bool {
	e, ok := errors.AsType[*batchError](err)
	return ok && errors.Is(e.cause, errLost)
}

// ReadFailed attributes an error of Download or Await to a partition, for Status.Lost. If a merged object is lost, the next read
// uses the original WAL objects.
func (s *Service) ReadFailed(id kafkaproto.TopicPartition, err error) {
	if !isLost(err) {
		return
	}
	if ps := s.merger.piecesOf(id); ps != nil && ps.discard() {
		return
	}
	l := &s.lost
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, known := l.byLog[id]; known || len(l.byLog) < maxLostReported {
		l.byLog[id] = Lost{id, err, s.o.Env.Clock.Now()}
	}
}

func (l *lostBatches) recent(now time.Time) []Lost {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.byLog, func(_ kafkaproto.TopicPartition, lost Lost) bool { return now.Sub(lost.at) >= reportTime })
	all := maps.Clone(l.byLog)
	for _, lost := range l.audited {
		all[lost.Log] = lost
	}
	return slices.SortedFunc(maps.Values(all), func(a, b Lost) int { return a.Log.Compare(b.Log) })
}
