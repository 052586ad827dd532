package delivery

import "time"

// A broker enforces a quota by returning a throttle time, and then muting the connection for that long (KIP-219). The producer waits it
// out before it sends more, on any lane. Its buffer then fills, which slows its callers.

// throttleMemory is how long after a throttle time the next response is expected to have one too.
const throttleMemory = time.Second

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
// partition's requests fail: their retries are throttled too, and would never end.
func (q *partitionQueue) timeoutStart() time.Time {
	if q.failures == 0 {
		q.throttledUntil = later(q.throttledUntil, q.writer.producer.throttledUntil[q.leader])
	}
	oldest := q.oldest()
	if oldest.IsZero() {
		return oldest
	}
	return later(oldest, q.throttledUntil)
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
