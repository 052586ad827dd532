package compat

import (
	"errors"
	"slices"
	"testing"
	"time"
)

const (
	// wordsInFlight is the size of one write. An application waits for its result before it sends the next.
	wordsInFlight = routinePartitions
	// shortestRequestTimeout is the default of platformatic-kafka.
	shortestRequestTimeout = 5 * time.Second
	// maxRetries is the default of KafkaJS. That of platformatic-kafka is 3.
	maxRetries = 5
	// errorsPerMove covers the call in flight, and the next one, which may precede the client's metadata refresh.
	errorsPerMove = 2
)

// routineAllowance is the most that a client's own behaviour explains in one operation.
type routineAllowance struct {
	lost, duplicated, hangs, writeErrors, readErrors int
}

// allowance derives each bound from the number of events that can cause it.
func (o routineOperation) allowance(a routineApplication) (most routineAllowance) {
	var coordinatorMoves, leaderMoves, closed int
	if !o.keepsLeaders {
		coordinatorMoves = len(o.steps)
		leaderMoves = len(o.steps) * routinePartitions
	}
	if o.closesConnections {
		closed = len(o.steps) * (spareBroker + 1) // one connection to each broker, and one to the coordinator
	}
	dropsWrites := silentOf[a.client] != ""
	restarts := ends[a.client] != ""

	if dropsWrites { // at most the write in flight
		most.lost = leaderMoves * wordsInFlight
	}
	if !a.idempotent {
		most.duplicated = o.unanswered * wordsInFlight
		if dropsWrites || restarts { // each retry for the partition that has moved also repeats the write's other words
			most.duplicated += leaderMoves * maxRetries * (wordsInFlight - 1)
		}
	}
	if restarts && leaderMoves+o.unanswered > 0 { // a send that never returns, and the restart after it, can exceed hangTimeout
		most.hangs = 1
	}
	if !slices.Contains(gateClients, a.client) { // its defaults may allow few retries or none
		most.writeErrors = leaderMoves*errorsPerMove + o.unanswered + closed
	}
	// Libraries also report retriable errors of consumers. A timeout can fail both a fetch and a commit.
	most.readErrors = (leaderMoves+coordinatorMoves)*errorsPerMove + 2*o.unanswered + closed
	return most
}

// blamesCluster reports whether the counts show more than the client's own behaviour.
func (n *routineCounts) blamesCluster(o routineOperation, a routineApplication) bool {
	most := o.allowance(a)
	return n.lost > most.lost ||
		n.duplicated > most.duplicated ||
		n.hangs > most.hangs ||
		len(n.writeErrors) > most.writeErrors && !(o.killsNodes && n.isCoordinatorLookupRace()) ||
		len(n.readErrors) > most.readErrors
}

// isCoordinatorLookupRace reports whether the only failed write is due to a race within franz-go. To send AddPartitionsToTxn, it looks
// up the coordinator in its broker list twice, and does not retry if a Metadata response has removed that broker in between. The race is
// rare, so a second such error counts against the cluster, whose broker list may be unstable.
func (n *routineCounts) isCoordinatorLookupRace() bool {
	return len(n.writeErrors) == 1 && n.writeErrors[0].Error() == "franz-go: txn_produce: unknown broker"
}

func TestRoutineExcusesAreBounded(t *testing.T) {
	step := make([]func(), 1)
	election := routineOperation{name: "election", steps: step}
	pause := routineOperation{name: "pause", steps: step, keepsLeaders: true, unanswered: 2}
	password := routineOperation{name: "password", steps: step, keepsLeaders: true, closesConnections: true}
	reload := routineOperation{name: "reload", steps: step, keepsLeaders: true}
	kill := routineOperation{name: "kill", steps: step, unanswered: 1, killsNodes: true}
	errs := func(n int, text string) []error { return slices.Repeat([]error{errors.New(text)}, n) }
	counts := map[string]func(n int) routineCounts{
		"lost":          func(n int) routineCounts { return routineCounts{lost: n} },
		"duplicated":    func(n int) routineCounts { return routineCounts{duplicated: n} },
		"hangs":         func(n int) routineCounts { return routineCounts{hangs: n} },
		"failed writes": func(n int) routineCounts { return routineCounts{writeErrors: errs(n, "failed")} },
		"lookup races": func(n int) routineCounts {
			return routineCounts{writeErrors: errs(n, "franz-go: txn_produce: unknown broker")}
		},
		"consumer errors": func(n int) routineCounts { return routineCounts{readErrors: errs(n, "failed")} },
	}
	for _, c := range []struct {
		operation routineOperation
		client    string
		count     string
		excused   int
	}{
		{pause, "franz-go", "duplicated", 0},
		{kill, "kafka-clients-3.9.1", "duplicated", 0},
		{pause, "confluent-kafka", "duplicated", 8},
		{election, "confluent-kafka", "duplicated", 0},
		{election, "kafkajs", "duplicated", 60},
		{election, "kafkajs", "lost", 16},
		{pause, "kafkajs", "lost", 0},
		{election, "sarama", "lost", 0},
		{election, "platformatic-kafka", "hangs", 1},
		{reload, "platformatic-kafka", "hangs", 0},
		{election, "kafka-go", "failed writes", 8},
		{reload, "kafka-go", "failed writes", 0},
		{kill, "franz-go", "failed writes", 0},
		{kill, "franz-go", "lookup races", 1},
		{election, "franz-go", "lookup races", 0},
		{election, "sarama", "consumer errors", 10},
		{password, "sarama", "consumer errors", 5},
		{reload, "sarama", "consumer errors", 0},
	} {
		a := routineApplication{client: c.client, idempotent: slices.Contains(idempotentByDefault, c.client)}
		for _, n := range []int{c.excused, c.excused + 1} {
			got := counts[c.count](n)
			if blamed := got.blamesCluster(c.operation, a); blamed != (n > c.excused) {
				t.Errorf("%s, %s, %d %s: the cluster is blamed: %v", c.operation.name, c.client, n, c.count, blamed)
			}
		}
	}
}
