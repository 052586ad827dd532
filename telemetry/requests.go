package telemetry

import (
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker"
)

// slowRequests logs requests that took too long (slow.request.ms).
type slowRequests struct {
	log     *slog.Logger
	limit   atomic.Int64 // nanoseconds; 0: none
	second  atomic.Int64 // in which lines were counted
	lines   atomic.Int64
	skipped atomic.Uint64

	mu   sync.Mutex
	last []SlowRequest // a ring when it is full
	next int           // index in last
}

// SlowRequest is a request that took longer than slow.request.ms.
type SlowRequest struct {
	broker.RequestEvent // without Trace
	Topic               string
	Stages              []Stage
}

// Client returns the client id; "" if the client has none.
func (r *SlowRequest) Client() string { return clientID(&r.RequestEvent) }

// Stage is a part of the way of a request.
type Stage struct {
	Name string
	Took time.Duration
}

// keptSlowRequests is how many slow requests are remembered.
const keptSlowRequests = 200

// SlowRequests returns the last slow requests that were logged, in any order.
func (m *Metrics) SlowRequests() []SlowRequest {
	m.slow.mu.Lock()
	defer m.slow.mu.Unlock()
	return slices.Clone(m.slow.last)
}

func (s *slowRequests) keep(e *broker.RequestEvent) {
	r := SlowRequest{RequestEvent: *e}
	if e.Trace != nil {
		r.Topic, r.Trace = e.Trace.Topic, nil
	}
	for _, st := range requestStages(nil, e) {
		r.Stages = append(r.Stages, Stage{st.name, st.end.Sub(st.begin)})
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.last) < keptSlowRequests {
		s.last = append(s.last, r)
		return
	}
	s.last[s.next] = r
	s.next = (s.next + 1) % keptSlowRequests
}

// maxSlowLines is how many lines a second are logged. When a disk hangs, every request is slow.
const maxSlowLines = 10

// SetSlowRequests sets the time from which a request is logged; 0: none.
func (m *Metrics) SetSlowRequests(limit time.Duration) { m.slow.limit.Store(int64(limit)) }

// waits says whether an API lets clients wait as long as they like: for records, or for the other members of a group.
func waits(key int16) bool {
	switch key {
	case 1, 11, 14, 78: // Fetch, JoinGroup, SyncGroup, ShareFetch
		return true
	}
	return false
}

func (s *slowRequests) observe(e *broker.RequestEvent) {
	limit := s.limit.Load()
	if limit == 0 || int64(e.Total) < limit {
		return
	}
	remote := e.Handling - e.Local
	if waits(e.Key) && int64(e.Total-remote) < limit {
		return
	}
	now := e.Received.Add(e.Total)
	if second := now.Unix(); s.second.Swap(second) != second {
		s.lines.Store(0)
	}
	if s.lines.Add(1) > maxSlowLines {
		s.skipped.Add(1)
		return
	}
	s.keep(e)
	attrs := []any{
		"api", kmsg.NameForKey(e.Key), "took", e.Total, "handled", e.Local, "waited", remote, "sent", e.Total - e.Handling,
		"client", clientID(e), "peer", e.Remote, "listener", e.Listener, "bytesIn", e.BytesIn, "bytesOut", e.BytesOut,
	}
	if t := e.Trace; t != nil {
		attrs = append(attrs, "topic", t.Topic)
		for _, st := range appendStages(nil, e) {
			attrs = append(attrs, st.name, st.end.Sub(st.begin))
		}
	}
	if n := s.skipped.Swap(0); n > 0 {
		attrs = append(attrs, "notLogged", n)
	}
	s.log.Warn("slow request", attrs...)
}

func clientID(e *broker.RequestEvent) string {
	if e.ClientID == nil {
		return ""
	}
	return *e.ClientID
}

// requestStage is a part of the way of a request.
type requestStage struct {
	name       string
	begin, end time.Time
}

// requestStages are the parts of a request, one after the other, as far as they are known. room is an empty list to put them in, or nil.
func requestStages(room []requestStage, e *broker.RequestEvent) []requestStage {
	answered := e.Received.Add(e.Handling)
	list := appendStages(room, e)
	if list == nil {
		returned := e.Received.Add(e.Local)
		if list = append(room, requestStage{"handle", e.Received, returned}); answered.After(returned) {
			list = append(list, requestStage{"wait", returned, answered})
		}
	}
	return append(list, requestStage{"send", answered, e.Received.Add(e.Total)})
}

// appendStages are those of an append until it was answered; nil if there are none. A moment that came after the answer ends no stage: with acks=1
// an answer does not wait for other replicas.
func appendStages(list []requestStage, e *broker.RequestEvent) []requestStage {
	if e.Trace == nil || e.Trace.Appended.Load() == 0 {
		return nil
	}
	begin, answered := e.Received, e.Received.Add(e.Handling)
	for _, st := range []struct {
		name string
		end  int64
	}{{"queue", e.Trace.Appended.Load()}, {"write", e.Trace.Written.Load()}, {"flush", e.Trace.Flushed.Load()}} {
		if end := time.Unix(0, st.end); st.end > 0 && !end.After(answered) && !end.Before(begin) {
			list = append(list, requestStage{st.name, begin, end})
			begin = end
		}
	}
	return append(list, requestStage{"replicate", begin, answered})
}
