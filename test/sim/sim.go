package sim

import (
	"container/heap"
	"fmt"
	"runtime"
	"runtime/metrics"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// Sim is one run. The goroutine that calls Run owns all its fields but those behind mu.
type Sim struct {
	plan             plan
	clock            atomic.Int64 // nanoseconds of simulated time since the start; Run's goroutine alone moves it
	schedulerMetrics []metrics.Sample
	// outside is how many goroutines are always in a call outside of Go, as one is that waits for signals.
	outside uint64

	mu     sync.Mutex // guards what goroutines of the product reach: events, trace and the streams of randomness
	events eventHeap
	seq    uint64
	trace  trace
	counts map[streamKey]uint64

	nodes     []*node // the brokers by id; the first is nil
	net       network
	quorum    quorum
	store     *store // nil: no topic is tiered
	topics    []*topic
	producers []*producer
	members   []*member
	groups    []*group
	check     checks
	operator  operator
	steps     int
	slowest   time.Duration // real time of one step
	armed     armed
	internalTopics
	cleanups    []*cleanupWriter
	stranded    *strandedWriter // nil without that topic
	sharers     []*sharer
	movers      []*mover
	moverOf     map[kafkaproto.ProducerID]*mover
	producerIDs int64 // the last that a mover was given
	stopping    bool  // the workload makes nothing new
	over        bool
}

// internalTopics are those that are no clients' topics.
type internalTopics struct {
	offsets, transactions kafkaproto.TopicID // __consumer_offsets, __transaction_state
	moved, doomed         kafkaproto.TopicID // of movers
	shared                kafkaproto.TopicID // __share_group_state, where there is a share group
}

// armed are faults that wait for the moment when they do the most harm.
type armed struct {
	atAck     func(*node)                    // the next acknowledgement
	afterAck  func()                         // a client has received it
	atMarkers func(from, to *node, m *mover) // markers that one node sends to another
	atStable  func(*node)                    // a node reports a last stable offset while its log extends beyond the high watermark
	// maxVerificationDelay is the longest time that a coordinator takes to verify a transaction for another node.
	maxVerificationDelay time.Duration
	atAcks               func(*process, *sharer, kafkaproto.TopicPartition) // a member's acknowledgements reach the leader of their partition
	atShared             func(*process, kafkaproto.TopicPartition)          // a leader has given records to a member of the share group
}

// event is something that happens at a time. An event of a node waits while the node is paused. An event of a process does not happen any more
// when that process has ended.
type event struct {
	at      time.Duration
	seq     uint64
	owner   *node    // nil if the event belongs to none
	process *process // nil: the event happens whatever process runs
	what    string
	do      func()
	pos     int // in the heap; -1: not there
}

type eventHeap []*event

func (h eventHeap) Len() int { return len(h) }
func (h eventHeap) Less(i, j int) bool {
	if h[i].at != h[j].at {
		return h[i].at < h[j].at
	}
	return h[i].seq < h[j].seq
}
func (h eventHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].pos, h[j].pos = i, j
}
func (h *eventHeap) Push(x any) {
	e := x.(*event)
	e.pos = len(*h)
	*h = append(*h, e)
}
func (h *eventHeap) Pop() any {
	old := *h
	e := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	e.pos = -1
	return e
}

func (s *Sim) now() time.Duration { return time.Duration(s.clock.Load()) }

// after schedules an event in d. It may be called from any goroutine.
func (s *Sim) after(d time.Duration, e *event) *event {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.add(s.now()+max(d, 0), e)
}

// add is called with mu held.
func (s *Sim) add(at time.Duration, e *event) *event {
	s.seq++
	e.at, e.seq = at, s.seq
	heap.Push(&s.events, e)
	return e
}

// cancel removes an event, and reports whether it was still pending.
func (s *Sim) cancel(e *event) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e.pos < 0 {
		return e.owner != nil && e.owner.unstash(e)
	}
	heap.Remove(&s.events, e.pos)
	return true
}

// later calls a function in d, whatever the nodes do.
func (s *Sim) later(d time.Duration, what string, do func()) *event {
	return s.after(d, &event{what: what, do: do})
}

// next removes the first event, if it is due by then.
func (s *Sim) next(by time.Duration) *event {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.events) == 0 || s.events[0].at > by {
		return nil
	}
	e := heap.Pop(&s.events).(*event)
	s.clock.Store(int64(max(e.at, s.now())))
	return e
}

// runUntil runs all events that are due by then, or until the condition holds.
func (s *Sim) runUntil(by time.Duration, done func() bool) bool {
	const maxEventsAtOnce = 100_000
	instant, events := s.now(), 0
	for !s.check.failed() {
		if done != nil && done() {
			return true
		}
		e := s.next(by)
		if e == nil {
			break
		}
		if s.now() != instant {
			instant, events = s.now(), 0
		} else if events++; events > maxEventsAtOnce {
			s.check.fail("livelock: %d events without time passing, the last is %q", events, e.what)
		}
		s.fire(e)
	}
	if s.now() < by {
		s.clock.Store(int64(by))
	}
	return done != nil && done()
}

func (s *Sim) fire(e *event) {
	if e.process != nil && !e.process.alive {
		return
	}
	if e.owner != nil && e.owner.paused {
		s.mu.Lock()
		e.owner.stash = append(e.owner.stash, e)
		s.mu.Unlock()
		return
	}
	s.steps++
	s.mu.Lock()
	s.trace.step(s.now(), e)
	s.mu.Unlock()
	began := time.Now()
	e.do()
	s.settle()
	s.slowest = max(s.slowest, time.Since(began))
}

// settle returns when no other goroutine can go on. There is one processor, so while this goroutine runs all the others
// either wait for something, or are in the scheduler's queues, or in a call outside of Go (Pebble takes memory from C).
func (s *Sim) settle() {
	for {
		runtime.Gosched()
		metrics.Read(s.schedulerMetrics)
		switch {
		case s.schedulerMetrics[0].Value.Uint64() > 0:
		case s.schedulerMetrics[1].Value.Uint64() > s.outside:
			time.Sleep(10 * time.Microsecond)
		default:
			return
		}
	}
}

// countOutside counts the goroutines that are always in a call outside of Go.
func (s *Sim) countOutside() {
	s.schedulerMetrics = []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}, {Name: "/sched/goroutines/not-in-go:goroutines"}}
	metrics.Read(s.schedulerMetrics)
	s.outside = s.schedulerMetrics[1].Value.Uint64()
}

// node finds a node by its id; nil where the metadata names none.
func (s *Sim) node(id int32) *node {
	if id >= firstControllerID {
		return s.quorum.voters[id-firstControllerID]
	}
	if id < 1 || int(id) >= len(s.nodes) {
		return nil
	}
	return s.nodes[id]
}

// note adds a line to the event log.
func (s *Sim) note(who, format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.trace.line(s.now(), who, fmt.Sprintf(format, args...))
}

// topic is one that the clients use.
type topic struct {
	name       string
	id         kafkaproto.TopicID
	partitions int
	rules      topicRules
}

func (t *topic) partition(n int) kafkaproto.TopicPartition {
	return kafkaproto.TopicPartition{Topic: t.id, Partition: kafkaproto.PartitionID(n)}
}

// known is a partition in the committed metadata; nil if it is not there.
func (s *Sim) known(id kafkaproto.TopicPartition) *controller.Partition {
	p, _ := s.quorum.image.Partition(id)
	return p
}

// name is a partition as the event log has it.
func (s *Sim) name(id kafkaproto.TopicPartition) string {
	for _, t := range s.topics {
		if t.id == id.Topic {
			return fmt.Sprintf("%s-%d", t.name, id.Partition)
		}
	}
	if t, ok := s.quorum.image.TopicByID(id.Topic); ok {
		return fmt.Sprintf("%s-%d", t.Name, id.Partition)
	}
	return id.String()
}
