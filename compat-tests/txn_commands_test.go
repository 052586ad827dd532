package compat

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// commands runs streambus on a cluster, which may be of Apache Kafka.
type commands struct {
	program   string
	bootstrap string
}

func newCommands(t testing.TB, sys system) commands {
	t.Helper()
	c := commands{program, sys.bootstrap()}
	if c.program == "" { // Apache Kafka is tested, and nothing was built
		c.program = filepath.Join(t.TempDir(), "streambus")
		if err := buildProgram(c.program); err != nil {
			t.Fatal(err)
		}
	}
	return c
}

// run gives what the command prints, and its complaint if it fails.
func (c commands) run(line string) (string, error) {
	cmd := exec.Command(c.program, append(strings.Fields(line), "-b", c.bootstrap)...)
	var errs bytes.Buffer
	cmd.Stderr = &errs
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%w: %s", err, errs.String())
	}
	return string(out), err
}

// rows runs a command with -o json and gives the rows of its list.
func (c commands) rows(t testing.TB, line string) []map[string]any {
	t.Helper()
	out, err := c.run(line + " -o json")
	if err != nil {
		t.Fatalf("%s: %v", line, err)
	}
	var rows []map[string]any
	if err := json.Unmarshal([]byte(out), &rows); err != nil || rows == nil {
		t.Fatalf("%s: %v\n%s", line, err, out)
	}
	return rows
}

// hang writes a transactional batch of some age that no coordinator knows of, and gives its offset. The broker takes it only if it does not
// verify transactions.
func hang(t testing.TB, sys *broker, topic string, age time.Duration) int64 {
	t.Helper()
	w := openWire(t, sys.addr)
	b := plainBatch([]byte("hangs"))
	b.producerID, b.epoch = initProducer(t, w)
	b.sequence, b.codec, b.first = 0, transactional, b.first-age.Milliseconds()
	req := produceRequest(topic, 0, b.bytes())
	req.TransactionID = kmsg.StringPtr("nobody's")
	p := w.must(t, req).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
	if p.ErrorCode != 0 {
		t.Fatalf("produce: code %d", p.ErrorCode)
	}
	return p.BaseOffset
}

// transactional is the bit of a batch's attributes.
const transactional = 1 << 4

// leaveOpen has a transaction with one record, open, and returns its producer.
func leaveOpen(t testing.TB, sys system, id, topic string) *kgo.Client {
	t.Helper()
	producer := openClient(t, sys, kgo.TransactionalID(id), kgo.DefaultProduceTopic(topic), kgo.TransactionTimeout(10*time.Minute))
	if err := producer.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	if err := producer.ProduceSync(t.Context(), kgo.StringRecord("open")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	return producer
}

// TestHangingTransactionsAreFoundAndAborted has one transaction that its producer goes on with, and one that nobody will end.
func TestHangingTransactionsAreFoundAndAborted(t *testing.T) {
	parallel(t)
	b := startBroker(t, "--set", "transaction.partition.verification.enable=false")
	createTopic(t, b, "orders", 1)
	producer := leaveOpen(t, b, "billing-1", "orders")
	c := newCommands(t, b)
	for filter, want := range map[string]int{
		"": 1, "--state ongoing": 1, "--state empty,completecommit": 0, "--longer-than 1h": 0, "--longer-than 1ms": 1,
		"--transactional-id bill.*": 1, "--transactional-id bill": 0, "--producer-id 987654": 0,
	} {
		if list := c.rows(t, "txn list "+filter); len(list) != want {
			t.Errorf("txn list %s: %v, want %d rows", filter, list, want)
		}
	}
	described := c.rows(t, "txn describe billing-1")[0]
	if described["state"] != "Ongoing" || fmt.Sprint(described["topics"]) != "[map[partitions:[0] topic:orders]]" || described["start"] == nil {
		t.Errorf("described: %v", described)
	}
	if _, err := c.run("txn describe nobody"); err == nil || !strings.Contains(err.Error(), "describe transaction nobody: TRANSACTIONAL_ID_NOT_FOUND") {
		t.Errorf("describe what is not there: %v", err)
	}

	find := "txn find-hanging --max-transaction-timeout 0s"
	if found := c.rows(t, find); len(found) != 0 {
		t.Errorf("nothing hangs, but found %v", found)
	}
	offset := hang(t, b, "orders", 0)
	found := c.rows(t, find)
	if len(found) != 1 || found[0]["transactionStart"] != float64(offset) || found[0]["topic"] != "orders" {
		t.Fatalf("found %v", found)
	}
	if young := c.rows(t, "txn find-hanging orders:0"); len(young) != 0 {
		t.Errorf("younger than the default timeout, but found %v", young)
	}
	if _, err := c.run("txn abort orders:0 --start-offset 12345"); err == nil || !strings.Contains(err.Error(), "starts at offset 12345") {
		t.Errorf("abort what is not there: %v", err)
	}
	out, err := c.run(fmt.Sprintf("txn abort orders:0 --start-offset %d", offset))
	if err != nil || !strings.HasPrefix(out, "aborted the transaction of producer ") {
		t.Errorf("abort: %s, %v", out, err)
	}
	if found := c.rows(t, find); len(found) != 0 {
		t.Errorf("aborted, but found %v", found)
	}
	leaveOpen(t, b, "dead", "orders")
	if out, err := c.run("txn terminate dead"); err != nil || !strings.HasPrefix(out, "dead: aborted its transaction, and fenced producer ") {
		t.Errorf("terminate: %s, %v", out, err)
	}
	if err := producer.EndTransaction(t.Context(), kgo.TryCommit); err != nil {
		t.Errorf("the other transaction can't be committed: %v", err)
	}
	mustReadCommitted(t, b, "orders", "open")
}

// mustReadCommitted fails the test unless a consumer of committed records reads these values, and the end of the partition.
func mustReadCommitted(t testing.TB, sys system, topic string, want ...string) {
	t.Helper()
	end := endOffsets(t, sys, topic, 1)[0]
	client := openClient(t, sys, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	var got []string
	for last := int64(-1); last < end-1; {
		client.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			if last = r.Offset; !r.Attrs.IsControl() {
				got = append(got, string(r.Value))
			}
		})
		if ctx.Err() != nil {
			t.Fatalf("a consumer of committed records stops at offset %d of %d; it read %q", last, end, got)
		}
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("read %q, want %q", got, want)
	}
}
