package remotelog

import (
	"sync"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// localSegments shares one log.Bookmark among a Lead's goroutines, so that it walks over each record once.
type localSegments struct {
	mu   sync.Mutex
	mark log.Bookmark
}

func (s *localSegments) end(lg *log.Log, from kafkaproto.Offset) (end kafkaproto.Offset, newest kafkaproto.Timestamp, complete bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return log.Carry(lg).SegmentEnd(from, &s.mark)
}

func (s *localSegments) complete(lg *log.Log, from kafkaproto.Offset) (segments int, bytes int64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return log.Carry(lg).Complete(from, &s.mark)
}
