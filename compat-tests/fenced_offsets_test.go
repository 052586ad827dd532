package compat

import (
	"fmt"
	"testing"
	"time"
)

// A fenced producer's offset commit fails immediately with a fencing error, regardless of its successor's state.
func TestFencedProducerCannotCommitOffsets(t *testing.T) {
	parallel(t)
	for _, version := range []int{2, 1} {
		b := startBroker(t, scenarioFlags...)
		if version == 1 {
			if out, err := newCommands(t, b).run("feature downgrade transaction.version=1"); err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
		}
		for _, name := range []string{"franz-go", "kafka-clients-4.4.0", "confluent-kafka"} {
			t.Run(fmt.Sprintf("%s/transaction.version=%d", name, version), func(t *testing.T) {
				topic := "fenced-" + name
				createTopic(t, b, topic, 1)
				old, next := startDriver(t, b, clientNamed(t, name)), startDriver(t, b, clientNamed(t, name))
				record := []sentRecord{{Partition: new(int32), Value: []byte("value")}}
				open := func(d *driver) int {
					var opened struct{ Producer int }
					d.must("txn_open", fields{"transactional_id": name, "timeout_ms": 60_000}, &opened)
					return opened.Producer
				}
				offsets := func(producer int) fields {
					return fields{"producer": producer, "group": "g", "group_offsets": [][3]any{{topic, 0, 1}}}
				}
				first := open(old)
				old.must("txn_begin", fields{"producer": first}, nil)
				old.must("txn_produce", fields{"producer": first, "topic": topic, "records": record}, nil)
				second := open(next)
				next.must("txn_begin", fields{"producer": second}, nil)
				next.must("txn_produce", fields{"producer": second, "topic": topic, "records": record}, nil)
				next.must("txn_offsets", offsets(second), nil)
				began := time.Now()
				if err := old.ask("txn_offsets", offsets(first), nil); err == nil {
					err = old.ask("txn_commit", fields{"producer": first}, nil)
					if err == nil {
						t.Error("a fenced producer commits")
					}
				}
				reportLatency(t, "fencing error", time.Since(began), 10*time.Second)
				// The successor's transaction is still open, so the error did not wait for its end.
				next.must("txn_commit", fields{"producer": second}, nil)
			})
		}
	}
}
