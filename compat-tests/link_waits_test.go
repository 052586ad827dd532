package compat

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"
)

// For how long a switch stops clients. Those of rollingLoad begin a producer for each send, so their times are upper bounds, and say nothing of
// a producer that has been running. The steady clients do.

// backOffForgotten is the time between two switches. librdkafka doubles its pause with each connection that it makes to a broker, until it has made
// none for ten seconds; franz-go asks for metadata once in five.
const backOffForgotten = 10 * time.Second

// restAll keeps loads from sending for a while. Their members stay in their groups.
func restAll(loads []*rollingLoad, d time.Duration) {
	var resting sync.WaitGroup
	for _, l := range loads {
		resting.Go(func() {
			l.rest.Lock()
			defer l.rest.Unlock()
			time.Sleep(d) // the clients' backoff resets with time
		})
	}
	resting.Wait()
}

// awaitProgress returns when each load had written twice more, and read all of it from every partition.
func awaitProgress(loads []*rollingLoad, when string) []time.Time {
	at := make([]time.Time, len(loads))
	var all sync.WaitGroup
	for i, l := range loads {
		all.Go(func() {
			l.waitProgress(when, 2)
			l.waitSeen()
			at[i] = time.Now()
		})
	}
	all.Wait()
	return at
}

const (
	steadyTopic      = "steady"
	steadyPartitions = 3
)

// steadyClient is a producer and a member of one library that run on.
type steadyClient struct {
	*load
	member                 *driver
	producerGaps, readGaps []time.Duration // the longest of each switch

	mu      sync.Mutex
	last    time.Time     // when the member has last read and committed
	longest time.Duration // without that
}

type steadyClients []*steadyClient

func startSteadyClients(ctx context.Context, t *testing.T, c *cluster, running *sync.WaitGroup) (all steadyClients) {
	createTopic(t, c, steadyTopic, steadyPartitions)
	for _, name := range loadClientNames {
		s := &steadyClient{load: startLoad(t, c, name, name, steadyTopic, steadyPartitions, 60, 0), member: startDriver(t, c, clientNamed(t, name))}
		s.member.must("join", fields{"group": name, "topics": []string{steadyTopic}, "instance_id": nil, "assignor": nil, "session_timeout_ms": 10_000, "client_id": nil}, nil)
		running.Go(func() { s.read(ctx) })
		all = append(all, s)
	}
	return all
}

func (s *steadyClient) read(ctx context.Context) {
	for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
		var got struct{ Records []sentRecord }
		if s.member.ask("member", nil, &got) != nil || len(got.Records) == 0 || s.member.ask("member_commit", nil, nil) != nil {
			continue
		}
		s.mu.Lock()
		if !s.last.IsZero() {
			s.longest = max(s.longest, time.Since(s.last))
		}
		s.last = time.Now()
		s.mu.Unlock()
	}
}

// note waits until all go on after a switch that began then.
func (all steadyClients) note(began time.Time) {
	since := time.Now()
	for _, s := range all {
		eventually(s.t, s.name+" writes, reads and commits", func() bool {
			s.mu.Lock()
			defer s.mu.Unlock()
			return s.last.After(since) && s.acked() > 0 && s.longestOfOne(since, time.Now(), steadyPartitions) < time.Since(since)/2
		})
		s.mu.Lock()
		s.producerGaps = append(s.producerGaps, s.longestOfOne(began, s.acks[len(s.acks)-1].at, steadyPartitions))
		s.readGaps, s.longest = append(s.readGaps, s.longest), 0
		s.mu.Unlock()
	}
}

// check ends the producers.
func (all steadyClients) check(c *cluster) {
	var loads []*load
	for _, s := range all {
		s.stop()
		loads = append(loads, s.load)
		slices.Sort(s.producerGaps)
		slices.Sort(s.readGaps)
		produce, read := slices.Max(s.producerGaps), slices.Max(s.readGaps)
		s.t.Logf("%s: a producer waits %v, at most %v; a member %v, at most %v", s.name, middle(s.producerGaps), produce, middle(s.readGaps), read)
		reportLatency(s.t, s.name+": longest wait of a producer", produce, time.Second)
		reportLatency(s.t, s.name+": longest wait of a member", read, 5*time.Second)
	}
	if len(loads) > 0 {
		checkTopic(c.t, c, steadyTopic, make([]int64, steadyPartitions), loads)
	}
}

// checkWaits looks at a load's slowest send, and at how long after the beginning of each switch awaitProgress saw it go on.
func checkWaits(l *rollingLoad, goneOn []time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	slices.Sort(goneOn)
	l.t.Logf("%s has gone on after %v, at most %v", l.client.Name, middle(goneOn), slices.Max(goneOn))
	// A new producer of librdkafka takes up to a second to start, whatever the broker does. Its steady client has the figure.
	slow := l.slowest >= time.Second && l.client.Name != "confluent-kafka"
	reportSpeed(l.t, !slow, "%s: slowest send %v (target 1 s)", l.client.Name, l.slowest)
	reportLatency(l.t, l.client.Name+" resumed", slices.Max(goneOn), 5*time.Second)
}
