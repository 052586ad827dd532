package compat

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// routineOperation is a row of the table. All applications must make progress after each of its steps.
type routineOperation struct {
	name              string
	steps             []func()
	keepsLeaders      bool // otherwise each step may move each partition and each coordinator once
	unanswered        int  // how often a producer may get no response to a request that the broker executes
	closesConnections bool // in each step
	killsNodes        bool
}

func (c routineCluster) operations() []routineOperation {
	var restarts, pauses []func()
	for _, b := range c.nodes {
		restarts = append(restarts, func() {
			b.stop()
			b.exec()
			b.waitReady(waitTimeout)
		})
	}
	seconds := []time.Duration{6} // just over a broker session
	passwords := 2
	if full {
		seconds = []time.Duration{2, 4, 6, 9, 12, 20}
		passwords = 10
	}
	timeouts := 0
	for _, n := range seconds {
		if full { // otherwise only gateClients run, whose timeouts are longer than the pause
			timeouts += int(n * time.Second / shortestRequestTimeout)
		}
		pauses = append(pauses, func() { c.pause(n * time.Second) })
	}
	pauses = append(pauses, func() { time.Sleep(7 * time.Second) }) // a fencing may take an election and a session
	return []routineOperation{
		{name: "Start", steps: []func(){func() {}}},
		{name: "Rolling restart", steps: restarts},
		{name: "Preferred elections", steps: []func(){c.electPreferredLeaders}},
		{name: "Pauses", steps: pauses, unanswered: timeouts, keepsLeaders: true},
		{name: "Unchanged password", steps: slices.Repeat([]func(){func() { c.addUser(routineUser) }}, passwords), keepsLeaders: true, closesConnections: true},
		{name: "Certificate reload", steps: []func(){c.reloadCertificates}, keepsLeaders: true},
		{name: "Reassignment", steps: []func(){c.reassignLeaders}},
		{name: "Drain", steps: []func(){c.drain}},
	}
}

// TestRoutineOperations runs applications with default settings through planned operations and pauses of the whole cluster,
// and prints their errors, duplicates and losses. At full size, it runs all clients and more pauses. On Apache Kafka it only counts.
// ROUTINE_CLIENTS selects clients by a regular expression, because all of them and four Kafka brokers overload two cores.
func TestRoutineOperations(t *testing.T) {
	needJava(t)
	c := startRoutineCluster(t)
	operations := c.operations()
	var current atomic.Int32
	var loads []*routineLoad
	add := func(a routineApplication) {
		loads = append(loads, &routineLoad{routineApplication: a, current: &current, counts: make([]routineCounts, len(operations)), words: map[string]*routineWord{}})
	}
	selected := regexp.MustCompile(os.Getenv("ROUTINE_CLIENTS"))
	if selected.MatchString("kafka-streams") {
		add(c.streamsApplication(t, func() []string { return []string{"streams"} }))
	}
	for _, of := range allClients(t) {
		if !selected.MatchString(of.Name) {
			continue
		}
		if slices.Contains(gateClients, of.Name) {
			add(c.acksOneApplication(of))
			add(c.transactionalApplication(of))
		} else if !full {
			continue
		}
		add(c.defaultApplication(of))
	}
	if len(loads) == 0 {
		t.Fatal("ROUTINE_CLIENTS matches no client")
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	for _, l := range loads {
		running.Go(func() { l.run(ctx) })
	}
	elections := make([]int, len(operations))
	for i, o := range operations {
		current.Store(int32(i))
		began, epochs := time.Now(), c.leaderEpochs()
		for _, step := range o.steps {
			step()
			c.whole()
			awaitRoutineProgress(loads)
		}
		elections[i] = c.leaderEpochs() - epochs
		t.Logf("%s took %v", o.name, time.Since(began).Round(time.Second))
	}
	cancel()
	running.Wait()
	for _, l := range loads {
		l.countRecords()
	}
	reportRoutine(t, operations, elections, loads)
}

// routineCounts is what an application has seen of one operation.
type routineCounts struct {
	acknowledged int
	lost         int // acknowledged, but not stored or never consumed
	duplicated   int // further stored copies
	hangs        int
	writeErrors  []error
	readErrors   []error       // of the consumer and its commits
	stall        time.Duration // the longest time from a write to its result, or to its consumption
}

func (n *routineCounts) add(other routineCounts) {
	n.acknowledged += other.acknowledged
	n.lost += other.lost
	n.duplicated += other.duplicated
	n.hangs += other.hangs
	n.writeErrors = append(n.writeErrors, other.writeErrors...)
	n.readErrors = append(n.readErrors, other.readErrors...)
	n.stall = max(n.stall, other.stall)
}

type routineWord struct {
	sent                   time.Time
	counts                 *routineCounts // of the operation during which its write ended
	acknowledged, consumed bool
}

// routineLoad runs an application.
type routineLoad struct {
	routineApplication
	current *atomic.Int32 // the index of the operation

	mu        sync.Mutex
	counts    []routineCounts // by operation
	words     map[string]*routineWord
	unread    int       // acknowledged words that the consumer has not received
	completed time.Time // when the latest word was sent that is acknowledged and, if there is a consumer, consumed
	hungAt    time.Time // the start of the last wait in which it made no progress
}

// hangTimeout is how long an application may make no progress on a healthy cluster. It exceeds the clients' request and session timeouts.
const hangTimeout = 50 * time.Second

// run writes and reads until ctx ends, and then reads the rest.
func (l *routineLoad) run(ctx context.Context) {
	for ctx.Err() == nil {
		l.writeWords()
		l.readWords()
		time.Sleep(l.interval) // paces the load
	}
	pollUntil(hangTimeout, func() bool {
		l.readWords()
		return l.unread == 0
	})
}

func (l *routineLoad) writeWords() {
	var words []string
	for i := range routinePartitions {
		words = append(words, strings.Map(func(digit rune) rune { return digit - '0' + 'a' }, strconv.Itoa(len(l.words)+i)))
	}
	sent := time.Now()
	err := l.write(words)
	l.mu.Lock()
	defer l.mu.Unlock()
	n := &l.counts[l.current.Load()]
	n.stall = max(n.stall, time.Since(sent))
	for _, word := range words {
		l.words[word] = &routineWord{sent: sent, counts: n, acknowledged: err == nil}
	}
	switch {
	case err != nil:
		n.writeErrors = append(n.writeErrors, err)
	case l.read == nil:
		l.completed = sent
	default:
		l.unread += len(words)
	}
}

func (l *routineLoad) readWords() {
	if l.read == nil {
		return
	}
	words, err := l.read()
	l.mu.Lock()
	defer l.mu.Unlock()
	n := &l.counts[l.current.Load()]
	if err != nil {
		n.readErrors = append(n.readErrors, err)
	}
	for _, word := range words {
		w := l.words[word]
		if w == nil || !w.acknowledged || w.consumed {
			continue
		}
		w.consumed = true
		n.stall = max(n.stall, time.Since(w.sent))
		l.unread--
		if w.sent.After(l.completed) {
			l.completed = w.sent
		}
	}
}

// awaitRoutineProgress waits until each application has completed a word that it sent after the call, or counts a hang.
// It does not wait for one that still hangs, or count that hang again.
func awaitRoutineProgress(loads []*routineLoad) {
	began := time.Now()
	for _, l := range loads {
		timeout := hangTimeout
		if l.current.Load() == 0 {
			timeout = waitTimeout // the runtimes are starting
		}
		progressed := pollUntil(timeout-time.Since(began), func() bool {
			l.mu.Lock()
			defer l.mu.Unlock()
			return l.completed.After(began) || l.completed.Before(l.hungAt)
		})
		if !progressed {
			l.mu.Lock()
			l.counts[l.current.Load()].hangs++
			l.hungAt = began
			l.mu.Unlock()
		}
	}
}

// countRecords compares the words with what the cluster has stored, after run has returned.
func (l *routineLoad) countRecords() {
	stored := l.stored()
	for word, w := range l.words {
		w.counts.duplicated += max(stored[word]-1, 0)
		if !w.acknowledged {
			continue
		}
		w.counts.acknowledged++
		if stored[word] == 0 || l.read != nil && !w.consumed {
			w.counts.lost++
		}
	}
}

// reportRoutine prints each application's findings, and the table.
func reportRoutine(t *testing.T, operations []routineOperation, elections []int, loads []*routineLoad) {
	fail := t.Errorf
	if againstKafka {
		fail = t.Logf
	}
	table := "| Operation | Records | Lost | Duplicated | Failed writes | Consumer errors | Hangs | Leader epochs | Longest stall |\n|---|--:|--:|--:|--:|--:|--:|--:|--:|\n"
	for i, o := range operations {
		var sum routineCounts
		for _, l := range loads {
			n := l.counts[i]
			sum.add(n)
			finding := fmt.Sprintf("%s: %s: %d lost, %d duplicated, %d hangs, %d failed writes %.300q, %d consumer errors %.300q, stall %v", o.name, l.name,
				n.lost, n.duplicated, n.hangs, len(n.writeErrors), n.writeErrors[:min(1, len(n.writeErrors))],
				len(n.readErrors), n.readErrors[:min(1, len(n.readErrors))], n.stall.Round(time.Second))
			switch {
			case n.blamesCluster(o, l.routineApplication):
				fail("%s; the client explains at most %+v", finding, o.allowance(l.routineApplication))
			case n.lost+n.duplicated+n.hangs+len(n.writeErrors)+len(n.readErrors) > 0:
				t.Log(finding)
			}
		}
		if o.keepsLeaders && elections[i] > 0 {
			fail("%s: %d new leader epochs", o.name, elections[i])
		}
		table += fmt.Sprintf("| %s | %d | %d | %d | %d | %d | %d | %d | %.1f s |\n", o.name,
			sum.acknowledged, sum.lost, sum.duplicated, len(sum.writeErrors), len(sum.readErrors), sum.hangs, elections[i], sum.stall.Seconds())
	}
	t.Log("\n" + table)
}
