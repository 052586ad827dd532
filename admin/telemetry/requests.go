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

// Stage is a phase of request processing.
type Stage struct {
	Name string
	Took time.Duration
}

// maxSlowRequests is the number of slow requests that are retained.
const maxSlowRequests = 200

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
	if len(s.last) < maxSlowRequests {
		s.last = append(s.last, r)
		return
	}
	s.last[s.next] = r
	s.next = (s.next + 1) % maxSlowRequests
}

// maxSlowLines limits the log lines per second. When a disk hangs, every request is slow.
const maxSlowLines = 10

// SetSlowRequests sets the latency threshold for logging a request; 0 disables it.
func (m *Metrics) SetSlowRequests(limit time.Duration) { m.slow.limit.Store(int64(limit)) }

// isLongPoll reports whether the client controls how long a request waits: for records, or for the other members of a group.
func isLongPoll(key int16) bool {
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
	if isLongPoll(e.Key) && int64(e.Total-remote) < limit {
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

// requestStage is a phase of request processing, with its start and end times.
type requestStage struct {
	name       string
	begin, end time.Time
}

// requestStages returns the known stages of a request, in order. buf is an empty slice to append them to, or nil.
func requestStages(buf []requestStage, e *broker.RequestEvent) []requestStage {
	responseReady := e.Received.Add(e.Handling)
	list := appendStages(buf, e)
	if list == nil {
		returned := e.Received.Add(e.Local)
		if list = append(buf, requestStage{"handle", e.Received, returned}); responseReady.After(returned) {
			list = append(list, requestStage{"wait", returned, responseReady})
		}
	}
	return append(list, requestStage{"send", responseReady, e.Received.Add(e.Total)})
}

// appendStages returns the stages of an append until its response was ready, or nil if there are none. A timestamp after that ends no
// stage: with acks=1, the response does not wait for other replicas.
func appendStages(list []requestStage, e *broker.RequestEvent) []requestStage {
	if e.Trace == nil || e.Trace.Appended.Load() == 0 {
		return nil
	}
	begin, responseReady := e.Received, e.Received.Add(e.Handling)
	for _, st := range []struct {
		name string
		end  int64
	}{{"queue", e.Trace.Appended.Load()}, {"write", e.Trace.Written.Load()}, {"flush", e.Trace.Flushed.Load()}} {
		if end := time.Unix(0, st.end); st.end > 0 && !end.After(responseReady) && !end.Before(begin) {
			list = append(list, requestStage{st.name, begin, end})
			begin = end
		}
	}
	return append(list, requestStage{"replicate", begin, responseReady})
}
