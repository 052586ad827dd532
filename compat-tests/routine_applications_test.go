package compat

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const routinePartitions = 4

// routineApplication is an application of TestRoutineOperations. Each of its records is a unique word.
type routineApplication struct {
	name       string
	client     string
	idempotent bool          // its producer, which includes every transactional one
	interval   time.Duration // between two writes
	// write returns nil if all words are acknowledged.
	write func(words []string) error
	// read returns the words that the application's consumer has received since the last call. It is nil without a consumer.
	read func() ([]string, error)
	// stored returns how often the cluster has each word, after the last write.
	stored func() map[string]int
	// restart stops the application, and starts it with the cluster's current addresses.
	restart func()
}

func wordRecords(words []string) (records []sentRecord) {
	for _, word := range words {
		records = append(records, sentRecord{Key: []byte(word), Value: []byte(word)})
	}
	return records
}

// newApplication creates the topic of an application, which has its name.
func (c routineCluster) newApplication(of client, kind string, interval time.Duration) routineApplication {
	name := of.Name + "-" + kind
	createTopic(c.t, c, name, routinePartitions)
	return routineApplication{name: name, client: of.Name, interval: interval, stored: func() map[string]int {
		counts := map[string]int{}
		for r := range committed(c.t, c, name, routinePartitions) {
			counts[string(r.Value)]++
		}
		return counts
	}}
}

// routineLogins are the clients whose drivers can use SCRAM over TLS.
var routineLogins = []string{"franz-go", "sarama", "sarama-1.45", "kcat", "confluent-kafka", "kafka-clients-4.4.0", "kafka-clients-3.9.1"}

func (c routineCluster) connect(of client) *driver {
	d := startDriver(c.t, c, of)
	d.within = hangTimeout + 25*time.Second // and the longest pause
	if slices.Contains(routineLogins, of.Name) {
		d.must("log_in", fields{"bootstrap": strings.Join(c.encrypted, ","), "properties": c.properties(routineUser)}, nil)
	}
	return d
}

// routineSessions has the default session timeouts of the clients whose driver needs an explicit one. That of platformatic-kafka
// is shorter than its default, because it is restarted after errors, and then waits for its previous session.
var routineSessions = map[string]any{"franz-go": 45_000, "kcat": 45_000, "kafka-go": 30_000, "sarama": 10_000, "sarama-1.45": 10_000, "platformatic-kafka": 10_000}

// idempotentByDefault are the clients whose default producer is idempotent.
var idempotentByDefault = []string{"franz-go", "kafka-clients-4.4.0", "kafka-clients-3.9.1", "kafka-python"}

// defaultApplication produces with the library's defaults, consumes in a group, and commits.
func (c routineCluster) defaultApplication(of client) routineApplication {
	a := c.newApplication(of, "defaults", 100*time.Millisecond)
	a.idempotent = slices.Contains(idempotentByDefault, of.Name)
	if of.Name == "kcat" {
		a.interval = time.Second // each record takes a process and a login
	}
	var d *driver
	var lastError string
	start := func() {
		lastError = ""
		d = c.connect(of)
		d.must("join", fields{"group": a.name, "topics": []string{a.name}, "session_timeout_ms": routineSessions[of.Name]}, nil)
		if ends[of.Name] != "" {
			d.within = endsWithin
		}
	}
	restartIfEnded := func(err error) error {
		if err != nil && ends[of.Name] != "" {
			d.kill()
			start()
		}
		return err
	}
	start()
	a.restart = func() {
		d.must("leave", nil, nil)
		d.kill()
		start()
	}
	a.write = func(words []string) error {
		return restartIfEnded(d.ask("send", fields{"topic": a.name, "records": wordRecords(words)}, nil))
	}
	a.read = func() (words []string, err error) {
		var got struct {
			Records []sentRecord
			Error   string
		}
		err = d.ask("member", nil, &got)
		for _, r := range got.Records {
			words = append(words, string(r.Value))
		}
		if got.Error != "" && got.Error != lastError {
			err = errors.New(got.Error)
		}
		lastError = got.Error
		if err == nil && len(words) > 0 && !of.lacks("member_commit") {
			err = d.ask("member_commit", nil, nil)
		}
		return words, restartIfEnded(err)
	}
	return a
}

// acksOneApplication only produces, and so often that a change of leader is likely to find an unreplicated record.
func (c routineCluster) acksOneApplication(of client) routineApplication {
	a := c.newApplication(of, "acks-1", 10*time.Millisecond)
	d := c.connect(of)
	a.write = func(words []string) error {
		return d.ask("send", fields{"topic": a.name, "records": wordRecords(words), "acks_one": true}, nil)
	}
	return a
}

// transactionalApplication commits records and an offset in each transaction. After an error it restarts.
func (c routineCluster) transactionalApplication(of client) routineApplication {
	a := c.newApplication(of, "transactions", 200*time.Millisecond)
	d := c.connect(of)
	a.idempotent = true
	var opened struct{ Producer int }
	open := false
	a.restart = func() {
		d.kill()
		d = c.connect(of)
		open = false
	}
	a.write = func(words []string) (err error) {
		if !open {
			err = d.ask("txn_open", fields{"transactional_id": a.name, "timeout_ms": 60_000}, &opened)
		}
		step := func(op string, req fields) {
			if err == nil {
				req["producer"] = opened.Producer
				err = d.ask(op, req, nil)
			}
		}
		records := wordRecords(words)
		for i := range records {
			records[i].Partition = new(int32(i % routinePartitions))
		}
		step("txn_begin", fields{})
		step("txn_produce", fields{"topic": a.name, "records": records})
		step("txn_offsets", fields{"group": a.name, "group_offsets": [][]any{{a.name, 0, 0}}})
		step("txn_commit", fields{})
		open = err == nil
		if !open {
			a.restart()
		}
		return err
	}
	return a
}

// streamsApplication counts the words with Kafka Streams, exactly once. Its input and output use franz-go. args returns the
// protocol and further properties.
func (c routineCluster) streamsApplication(t *testing.T, args func() []string) routineApplication {
	createTopic(t, c, "lines", 1)
	createTopic(t, c, "counts", 1)
	command := withSource(t, "WordCount.java", javaArgs(t, "512m", "WordCount"))
	var app *jvm
	var client *kgo.Client
	var next int64
	start := func() {
		app = newJVM(t, "Kafka Streams", slices.Concat(command, []string{c.bootstrap(), t.TempDir()}, args()))
		app.start()
		client = openClient(t, c, kgo.DefaultProduceTopic("lines"), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.MetadataMinAge(100*time.Millisecond),
			kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"counts": {0: kgo.NewOffset().At(next)}}))
	}
	start()
	counts := map[string]int{}
	a := routineApplication{name: "kafka-streams", client: "kafka-clients-4.4.0", interval: 200 * time.Millisecond, stored: func() map[string]int { return counts }}
	a.idempotent = true
	a.restart = func() {
		app.end(waitTimeout)
		client.Close()
		start()
	}
	a.write = func(words []string) error {
		if !app.process.Running() {
			defer app.start()
			return fmt.Errorf("the application has exited:\n%s", tail(app.logPath, 20))
		}
		ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
		defer cancel()
		return client.ProduceSync(ctx, kgo.StringRecord(strings.Join(words, " "))).FirstErr()
	}
	a.read = func() (words []string, _ error) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		client.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			next = r.Offset + 1
			word := string(r.Key)
			words = append(words, word)
			counts[word] = max(counts[word]+1, int(binary.BigEndian.Uint64(r.Value))) // written twice, or counted twice
		})
		return words, nil
	}
	return a
}
