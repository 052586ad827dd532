package compat

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// orderedQueue is the share group g, which is ordered by key, with its members and the history of their handlers on topic t.
type orderedQueue struct {
	t        testing.TB
	sys      system
	programs []*jvm

	mu       sync.Mutex
	produced map[queuePlace]bool
	runs     []handlerRun // of the franz-go members
}

type queuePlace struct {
	partition int32
	offset    int64
}

// handlerRun is one call of a handler. Its times are in microseconds.
type handlerRun struct {
	queuePlace
	client, key string
	begin, end  int64
	deliveries  int32
}

const (
	handlerTime     = 20 * time.Millisecond
	queueValueBytes = 200
)

func newOrderedQueue(t testing.TB, sys system, groupConfigs ...string) *orderedQueue {
	setGroup(t, sys, "g", append([]string{"share.ordering.mode", "key", "share.auto.offset.reset", "earliest"}, groupConfigs...)...)
	return &orderedQueue{t: t, sys: sys, produced: map[queuePlace]bool{}}
}

// keyedRecord returns an incompressible record for topic t.
func keyedRecord(key int) *kgo.Record {
	var value strings.Builder
	for value.Len() < queueValueBytes {
		value.WriteString(rand.Text())
	}
	return &kgo.Record{Topic: "t", Key: fmt.Appendf(nil, "k%03d", key), Value: []byte(value.String()[:queueValueBytes])}
}

// produce writes records that the group must process. key returns that of each.
func (q *orderedQueue) produce(client *kgo.Client, records int, key func(i int) int) {
	batch := make([]*kgo.Record, records)
	for i := range batch {
		batch[i] = keyedRecord(key(i))
	}
	results := client.ProduceSync(q.t.Context(), batch...)
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, r := range results {
		if r.Err != nil {
			q.t.Errorf("produce: %v", r.Err)
			return
		}
		q.produced[queuePlace{r.Record.Partition, r.Record.Offset}] = true
	}
}

func (q *orderedQueue) startProgram(name string, command []string, members, releasePercent int) *jvm {
	j := newJVM(q.t, name, append(command, q.sys.bootstrap(), strconv.Itoa(members), strconv.Itoa(releasePercent)))
	j.start()
	q.programs = append(q.programs, j)
	return j
}

func (q *orderedQueue) startJava(members, releasePercent int) *jvm {
	needJava(q.t)
	return q.startProgram("java", withSource(q.t, "KeyOrder.java", javaArgs(q.t, "512m", "KeyOrder")), members, releasePercent)
}

func (q *orderedQueue) startLibrdkafka(members, releasePercent int) {
	driverProgram(q.t, clientNamed(q.t, "confluent-kafka"))
	const script = `source drivers/cache.sh && exec "$(python_folder)/bin/python" -B drivers/python/key_order.py "$@"`
	q.startProgram("librdkafka", []string{"bash", "-c", script, "key_order"}, members, releasePercent)
}

func (q *orderedQueue) startFranz(members int, outcome func(*kgo.Record) kgo.AckStatus) {
	ctx, cancel := context.WithCancel(q.t.Context())
	var running sync.WaitGroup
	for range members {
		w := openShareWorker(q.t, q.sys)
		running.Go(func() {
			for ctx.Err() == nil {
				w.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
					run := handlerRun{queuePlace: queuePlace{r.Partition, r.Offset}, client: "franz-go", key: string(r.Key), begin: time.Now().UnixMicro(), deliveries: r.DeliveryCount()}
					time.Sleep(handlerTime)
					run.end = time.Now().UnixMicro()
					q.mu.Lock()
					q.runs = append(q.runs, run)
					q.mu.Unlock()
					r.Ack(outcome(r))
				})
				_ = w.FlushAcks(ctx) // a record whose acknowledgement fails is delivered again
			}
		})
	}
	q.t.Cleanup(func() {
		cancel()
		running.Wait()
	})
}

// releaseSome fails the first delivery of every 50th record.
func releaseSome(r *kgo.Record) kgo.AckStatus {
	if r.DeliveryCount() == 1 {
		return releaseEvery(50)(r)
	}
	return kgo.AckAccept
}

// history returns all runs so far, by their start.
func (q *orderedQueue) history() []handlerRun {
	q.mu.Lock()
	runs := slices.Clone(q.runs)
	q.mu.Unlock()
	for _, j := range q.programs {
		output, err := os.ReadFile(j.logPath)
		noError(q.t, err)
		for line := range strings.Lines(string(output)) {
			r := handlerRun{client: j.name}
			_, err := fmt.Sscanf(line, "run %d %d %d %d %d %s", &r.begin, &r.end, &r.partition, &r.offset, &r.deliveries, &r.key)
			if err == nil && strings.HasSuffix(line, "\n") {
				runs = append(runs, r)
			}
		}
	}
	slices.SortFunc(runs, func(a, b handlerRun) int { return cmp.Compare(a.begin, b.begin) })
	return runs
}

// awaitProduced waits until a handler has run for each record that has been produced so far.
func (q *orderedQueue) awaitProduced(when string) {
	q.t.Helper()
	q.mu.Lock()
	missing := map[queuePlace]bool{}
	for place := range q.produced {
		missing[place] = true
	}
	q.mu.Unlock()
	eventuallySucceeds(q.t, func() error {
		for _, r := range q.history() {
			delete(missing, r.queuePlace)
		}
		if len(missing) == 0 {
			return nil
		}
		time.Sleep(500 * time.Millisecond) // reading the history takes CPU from the members
		return fmt.Errorf("%s, %d records are not processed", when, len(missing))
	})
}

// checkOrder fails if a handler has started while another ran for its key, or after one for a later record of its key.
func (q *orderedQueue) checkOrder() {
	q.t.Helper()
	previous, faults := map[string]handlerRun{}, 0
	for _, r := range q.history() {
		if p, ok := previous[r.key]; ok && (r.begin < p.end || r.offset < p.offset) {
			if faults++; faults <= 5 {
				q.t.Errorf("%+v has started after %+v", r, p)
			}
		}
		previous[r.key] = r
	}
	if faults > 0 || len(previous) == 0 {
		q.t.Errorf("%d runs are out of order, with %d keys", faults, len(previous))
	}
}

// longestPause returns the longest time between two runs of a key, among those that have started after a time.
func (q *orderedQueue) longestPause(since time.Time) time.Duration {
	ends, longest := map[string]int64{}, int64(0)
	for _, r := range q.history() {
		if end, ok := ends[r.key]; ok && r.begin > since.UnixMicro() {
			longest = max(longest, r.begin-end)
		}
		ends[r.key] = r.end
	}
	return time.Duration(longest) * time.Microsecond
}
