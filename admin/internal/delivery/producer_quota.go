package delivery

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// A broker enforces a quota by returning a throttle time, and then muting the connection for that long (KIP-219). The producer waits it
// out before it sends more, on any lane. Its buffer then fills, which slows its callers.

// throttleMemory is how long after a throttle time the next response is expected to have one too.
const throttleMemory = time.Second

// throttledRetries is how many retries, as after a change of leader, may wait for a quota without timing out.
const throttledRetries = 3

func (p *Producer) throttle(broker int32, d time.Duration) {
	if d > 0 {
		p.throttledUntil[broker] = later(p.throttledUntil[broker], time.Now().Add(d))
	}
}

// requestLimit returns how many of a topic's requests may be in flight to a broker. Near the quota it is one, because a second could time
// out on the muted connection.
func (p *Producer) requestLimit(broker int32, now time.Time) int {
	switch until := p.throttledUntil[broker]; {
	case now.Before(until):
		return 0
	case now.Before(until.Add(throttleMemory)):
		return 1
	}
	return maxInFlight
}

// timeoutStart returns when the timeout of the oldest record began, or the zero time. It begins again after each throttle time, unless the
// partition's requests keep failing: their retries are throttled too, and would never end.
func (q *partitionQueue) timeoutStart() time.Time {
	if q.failures <= throttledRetries {
		q.throttledUntil = later(q.throttledUntil, q.writer.producer.throttledUntil[q.leader])
	}
	oldest := q.oldest()
	if oldest.IsZero() {
		return oldest
	}
	return later(oldest, q.throttledUntil)
}

// withdrawThrottled fails a caller's unsent records that wait for a quota. No timeout bounds that wait, so a client that gives up and
// retries would otherwise pile up copies.
func (p *Producer) withdrawThrottled(c *caller) {
	p.mu.Lock()
	defer p.mu.Unlock()
	cause := &ProduceError{Code: kerr.ThrottlingQuotaExceeded, Message: "the request ended while the record waited for a quota"}
	for _, t := range p.topics {
		for _, q := range t.active {
			if p.requestLimit(q.leader, time.Now()) == maxInFlight {
				continue
			}
			q.waiting = slices.DeleteFunc(q.waiting, func(e *entry) bool {
				if e.caller == c {
					e.fail(cause, false)
					q.waitingBytes -= e.size
				}
				return e.caller == c
			})
		}
	}
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
