package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// redriveCluster is a node with the topic jobs, the share group workers, and its dead-letter topic dlq.jobs.
type redriveCluster struct {
	t        *testing.T
	address  string
	producer *kgo.Client
}

func startRedriveCluster(t *testing.T) redriveCluster {
	return startLoggedRedriveCluster(t, slog.DiscardHandler)
}

func startLoggedRedriveCluster(t *testing.T, log slog.Handler) redriveCluster {
	cfg, _, err := config.Load(config.Sources{Flags: map[string]string{
		"log.dirs": filepath.Join(t.TempDir(), "data"), "log.flush.policy": "never", "listeners": "PLAINTEXT://127.0.0.1:0", "cluster.listener": "127.0.0.1:0",
		"admin.listener": "127.0.0.1:0", "offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1",
		"share.coordinator.state.topic.num.partitions": "1",
	}})
	if err != nil {
		t.Fatal(err)
	}
	n, err := startNode(t.Context(), cfg, slog.New(log))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Stop(t.Context()) })
	c := redriveCluster{t: t, address: n.Addr()}
	c.producer = c.client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchMaxBytes(2<<20))
	c.expect("topic create jobs --partitions=2", exitClean)
	c.expect("topic create dlq.jobs --config=errors.deadletterqueue.group.enable=true", exitClean)
	c.expect("config set group workers share.auto.offset.reset=earliest errors.deadletterqueue.topic.name=dlq.jobs", exitClean)
	return c
}

func (c redriveCluster) client(opts ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(c.address))...)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(client.Close)
	return client
}

// expect runs a command, and checks its exit code and that its output has each text, whatever the spacing.
func (c redriveCluster) expect(line string, code int, texts ...string) string {
	c.t.Helper()
	got, stdout, stderr := call(c.t, "", append(strings.Fields(line), "-b="+c.address)...)
	output := strings.Join(strings.Fields(stdout+stderr), " ")
	if got != code || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(output, text) }) {
		c.t.Fatalf("%s: exit code %d, want %d and %q:\n%s%s", line, got, code, texts, stdout, stderr)
	}
	return stdout
}

func (c redriveCluster) produce(records ...*kgo.Record) {
	c.t.Helper()
	if err := c.producer.ProduceSync(c.t.Context(), records...).FirstErr(); err != nil {
		c.t.Fatal(err)
	}
}

// fail writes jobs to partition 1, and has the group reject those that are not "ok". It returns when they have dead letters.
func (c redriveCluster) fail(values ...string) {
	c.t.Helper()
	letters := func() int {
		return strings.Count(c.expect(`consume dlq.jobs --until-end --format=\n`, exitClean), "\n")
	}
	want := letters()
	var records []*kgo.Record
	for _, value := range values {
		records = append(records, &kgo.Record{Topic: "jobs", Partition: 1, Key: []byte("k"), Value: []byte(value), Headers: []kgo.RecordHeader{{Key: "h", Value: []byte("x")}}})
	}
	c.produce(records...)
	member := c.client(kgo.ShareGroup("workers"), kgo.ConsumeTopics("jobs"), kgo.FetchMaxWait(100*time.Millisecond))
	defer member.Close()
	ctx, cancel := context.WithTimeout(c.t.Context(), 2*time.Minute)
	defer cancel()
	for last := int64(-1); last < records[len(records)-1].Offset && ctx.Err() == nil; {
		member.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			last = r.Offset
			if r.Offset < records[0].Offset || string(r.Value) == "ok" {
				r.Ack(kgo.AckAccept)
			} else {
				r.Ack(kgo.AckReject)
				want++
			}
		})
	}
	if err := member.FlushAcks(ctx); err != nil {
		c.t.Fatal(err)
	}
	testwait.Until(c.t, "the dead letters are written", func() bool { return letters() >= want })
}

// deadLetter makes a dead letter as a broker does. source is TOPIC PARTITION OFFSET.
func deadLetter(group, source string, value []byte) *kgo.Record {
	r := &kgo.Record{Topic: "dlq.jobs", Value: value}
	for i, text := range append(strings.Fields(source), group) {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: "__dlq.errors." + []string{"topic", "partition", "offset", "group"}[i], Value: []byte(text)})
	}
	return r
}

// expectResent waits until the committed records that redrives have written to a topic are want, in any order.
func (c redriveCluster) expectResent(topic, format string, want ...string) {
	c.t.Helper()
	var got []string
	testwait.Until(c.t, "the transactions are complete", func() bool {
		got = nil
		for line := range strings.Lines(c.expect("consume "+topic+" --until-end --isolation-level=read_committed --format="+format+`|%h\n`, exitClean)) {
			if before, _, resent := strings.Cut(line, "__dlq.redrive.group=workers"); resent {
				got = append(got, before)
			}
		}
		return len(got) >= len(want)
	})
	slices.Sort(got)
	if !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		c.t.Fatalf("resent %.2000q, want %.2000q", got, want)
	}
}

func TestRedriveSendsEachDeadLetterOnce(t *testing.T) {
	t.Parallel()
	c := startRedriveCluster(t)
	c.fail("a", "ok", "b")
	c.produce(deadLetter("others", "jobs 1 1", nil), deadLetter("workers", "jobs 1 0", nil))
	c.expect("group redrive workers", exitClean, "jobs jobs 2 0 1 0 -", "add --execute")
	c.expect("group redrive nosuch", exitFailed, "GROUP_ID_NOT_FOUND")
	c.expectResent("jobs", "%s")

	c.expect("group redrive workers --execute", exitClean, "records sent: 2")
	c.expect("group redrive workers --execute", exitClean, "no unsent dead letters")
	c.expectResent("jobs", "%p/%k/%s", "1/k/a|h=x,", "1/k/b|h=x,")

	c.fail("c")
	c.expect("group reset-offsets billing --topic=jobs --to-earliest --execute", exitClean)
	c.expect("group redrive workers --execute", exitFailed, "nothing was sent", "other groups read jobs", "billing")
	c.expect("topic create retries", exitClean)
	c.expect("group redrive workers --execute --to=retries", exitClean, "records sent: 1")
	c.expectResent("retries", "%p/%s", "0/c|h=x,")
	c.fail("d")
	c.expect("group redrive workers --execute --allow-other-groups", exitClean, "records sent: 1")
	c.expectResent("jobs", "%s", "a|h=x,", "b|h=x,", "d|h=x,")
}

func TestRedriveWithoutTheOriginalRecord(t *testing.T) {
	t.Parallel()
	c := startRedriveCluster(t)
	c.fail("lost")
	c.expect("config set group workers errors.deadletterqueue.copy.record.enable=true", exitClean)
	c.fail("copied", "kept")
	c.expect("topic delete-records jobs --offset=1:2", exitClean)
	c.expect("group redrive workers --execute", exitFailed, "jobs jobs 2 1 0 1 -", "nothing was sent", "has no copy", "--skip-unsendable")
	c.expect("group redrive workers --execute --skip-unsendable", exitClean, "records sent: 2")
	c.expectResent("jobs", "%s", "copied|", "kept|h=x,")

	// In a recreated topic, other records have the offsets.
	stale := deadLetter("workers", "jobs 1 2", nil)
	stale.Timestamp = time.Now().Add(-time.Hour)
	c.produce(stale, deadLetter("workers", "jobs 1 2", []byte("earlier")))
	c.expect("group redrive workers --execute", exitFailed, "may have been recreated")
	c.expect("group redrive workers --ignore-timestamps", exitClean, "jobs jobs 2 1 0 0 -")
	c.expect("group redrive workers --execute --skip-unsendable", exitClean, "records sent: 1")
	c.expectResent("jobs", "%s", "copied|", "kept|h=x,", "earlier|")

	c.expect("topic create payments", exitClean)
	c.produce(deadLetter("workers", "payments 0 0", []byte("forged")), deadLetter("workers", "jobs 1 999", nil), deadLetter("workers", "jobs x y", nil))
	c.expect("group redrive workers --execute", exitFailed, "3 dead letters cannot be sent", "does not read that partition")
	c.expect("group redrive workers --execute --skip-unsendable", exitClean, "records sent: 0")
	c.expect("group redrive workers --execute", exitClean, "no unsent dead letters")
}

func TestRedriveReplacesNoNewerValueOfACompactedTopic(t *testing.T) {
	t.Parallel()
	c := startRedriveCluster(t)
	c.expect("config set topic jobs cleanup.policy=compact", exitClean)
	c.fail("old", "latest")
	writer := c.client(kgo.TransactionalID("writer"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	err := writer.BeginTransaction()
	if err == nil {
		err = writer.ProduceSync(t.Context(), &kgo.Record{Topic: "jobs", Partition: 1, Key: []byte("k"), Value: []byte("aborted")}).FirstErr()
	}
	if err != nil {
		t.Fatal(err)
	}
	c.expect("group redrive workers --execute --skip-unsendable", exitFailed, "an open transaction has a newer value")
	if err := writer.EndTransaction(t.Context(), kgo.TryAbort); err != nil {
		t.Fatal(err)
	}
	c.produce(&kgo.Record{Topic: "jobs", Partition: 1, Key: []byte("other"), Value: []byte("ok")})
	c.expect("group redrive workers --execute", exitFailed, "jobs jobs 1 0 0 1 -", "nothing was sent", "would replace a newer value")
	c.expect("topic create retries", exitClean)
	c.expect("group redrive workers --to=retries", exitClean, "jobs retries 2 0 0 0 -")
	c.expect("group redrive workers --execute --skip-unsendable", exitClean, "records sent: 1")
	c.expectResent("jobs", "%s", "latest|h=x,")

	// Compaction has removed the original of this copy, and then the tombstone.
	removed := deadLetter("workers", "jobs 1 2", []byte("deleted"))
	removed.Key = []byte("gone")
	c.produce(removed)
	c.expect("group redrive workers --execute", exitFailed, "would replace a newer value")
}

func TestRecordTooLargeForItsDeadLetterIsLoggedAndRedriven(t *testing.T) {
	t.Parallel()
	var warnings atomic.Int32
	c := startLoggedRedriveCluster(t, slog.NewTextHandler(writerFunc(func(line []byte) (int, error) {
		if bytes.Contains(line, []byte("too large for the dead-letter topic")) && bytes.Contains(line, []byte("first=1 records=1 dead_letter_topic=dlq.jobs")) {
			warnings.Add(1)
		}
		return len(line), nil
	}), nil))
	c.expect("config set topic jobs max.message.bytes=2000000", exitClean)
	c.expect("config set group workers errors.deadletterqueue.copy.record.enable=true", exitClean)
	noise := make([]byte, 750_000)
	_, _ = rand.Read(noise)
	large := hex.EncodeToString(noise)
	c.fail("small", large)
	if warnings.Load() != 1 {
		t.Errorf("%d warnings", warnings.Load())
	}
	c.expect("group redrive workers --execute", exitClean, "records sent: 2")
	c.expectResent("jobs", "%s", "small|h=x,", large+"|h=x,")
}

func TestRedriveOfARecordAtTheLimitNamesTheRemedy(t *testing.T) {
	t.Parallel()
	c := startRedriveCluster(t)
	c.expect("config set topic jobs max.message.bytes=2000", exitClean)
	noise := make([]byte, 1900)
	_, _ = rand.Read(noise)
	c.fail(string(noise))
	c.expect("group redrive workers --execute", exitFailed, "MESSAGE_TOO_LARGE", "raise the topic's max.message.bytes")
	c.expect("config set topic jobs max.message.bytes=3000", exitClean)
	c.expect("group redrive workers --execute", exitClean, "records sent: 1")
}

func TestRedriveSeesANewerValueThatIsNotDue(t *testing.T) {
	t.Parallel()
	c := startRedriveCluster(t)
	c.expect("config set topic jobs cleanup.policy=compact", exitClean)
	c.fail("old")
	c.expect("config set topic jobs delivery.delay.ms=600000", exitClean)
	copied := []kgo.RecordHeader{{Key: "__dlq.redrive.source", Value: []byte("jobs:1:0")}}
	c.produce(&kgo.Record{Topic: "jobs", Partition: 1, Key: []byte("k"), Value: []byte("corrected"), Headers: copied})
	c.expect("group redrive workers --execute", exitFailed, "would replace a newer value")
}

func TestDeadLetterOfADeletedTopicDoesNotHideOneOfItsSuccessor(t *testing.T) {
	t.Parallel()
	c := startRedriveCluster(t)
	stale := deadLetter("workers", "jobs 1 0", nil)
	stale.Timestamp = time.Now().Add(-time.Hour)
	c.produce(stale)
	c.fail("a")
	copied := deadLetter("workers", "jobs 1 0", []byte("a")) // a duplicate, although the first has no copy
	copied.Key = []byte("k")
	c.produce(copied)
	c.expect("group redrive workers --execute --skip-unsendable", exitClean, "jobs jobs 1 0 1 1 -", "records sent: 1")
	c.expectResent("jobs", "%s", "a|h=x,")
}

// interceptedConn passes each request to intercept first, which may reject it.
type interceptedConn struct {
	net.Conn
	intercept func(kmsg.Key) error
}

func (c interceptedConn) Write(request []byte) (int, error) {
	if err := c.intercept(kmsg.Key(request[5])); err != nil { // after the size, and the key's high byte
		return 0, err
	}
	return c.Conn.Write(request)
}

func TestInterruptedRedriveLosesNothing(t *testing.T) {
	t.Parallel()
	// Each disturbance begins at the third transaction of four, before a request.
	for name, row := range map[string]struct {
		before  kmsg.Key
		disturb func(c redriveCluster, interrupt func()) (disconnect bool)
	}{
		"signal":                  {kmsg.AddOffsetsToTxn, func(_ redriveCluster, interrupt func()) bool { interrupt(); return false }},
		"crash after the records": {kmsg.AddOffsetsToTxn, func(redriveCluster, func()) bool { return true }},
		"crash before the commit": {kmsg.EndTxn, func(redriveCluster, func()) bool { return true }},
		"another redrive has started": {kmsg.EndTxn, func(c redriveCluster, _ func()) bool {
			if _, err := operations.RedriveDeadLetters(c.t.Context(), operations.Target{Bootstrap: []string{c.address}}, operations.RedriveOptions{Group: "workers", Execute: true}); err != nil {
				c.t.Error(err)
			}
			return false
		}},
	} {
		t.Run(name, func(t *testing.T) {
			c := startRedriveCluster(t)
			c.expect("config set topic jobs max.message.bytes=2000", exitClean) // so that each record has a transaction
			var want []string
			c.fail("first")
			c.expect("group redrive workers --execute", exitClean)
			for i := range 4 {
				value := fmt.Sprint(i, strings.Repeat("x", 600))
				c.produce(deadLetter("workers", fmt.Sprint("jobs 0 ", i), []byte(value)))
				want = append(want, value+"|")
			}
			ctx, interrupt := context.WithCancel(t.Context())
			defer interrupt()
			var requests atomic.Int32
			var disconnected atomic.Bool
			intercept := func(key kmsg.Key) error {
				if key == row.before && requests.Add(1) == 3 {
					disconnected.Store(row.disturb(c, interrupt))
				}
				if disconnected.Load() {
					return errCrashed
				}
				return nil
			}
			target := operations.Target{Bootstrap: []string{c.address}, Options: []kgo.Opt{kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
				conn, err := new(net.Dialer).DialContext(ctx, network, address)
				return interceptedConn{conn, intercept}, err
			})}}
			result, err := operations.RedriveDeadLetters(ctx, target, operations.RedriveOptions{Group: "workers", Execute: true})
			if err == nil || result == nil || result.Sent == 4 || requests.Load() < 3 {
				t.Fatalf("%+v, %v after %d requests", result, err, requests.Load())
			}
			c.expect("group redrive workers --execute", exitClean)
			c.expectResent("jobs", "%s", append(want, "first|h=x,")...)
		})
	}
}

// unconfirmedConn reports UNKNOWN_SERVER_ERROR for an EndTxn request that the broker has executed, if fail returns true.
type unconfirmedConn struct {
	net.Conn
	fail     func() bool
	failing  atomic.Bool
	response bytes.Buffer
}

func (c *unconfirmedConn) Write(request []byte) (int, error) {
	c.failing.Store(kmsg.Key(request[5]) == kmsg.EndTxn && c.fail())
	return c.Conn.Write(request)
}

func (c *unconfirmedConn) Read(p []byte) (int, error) {
	if c.response.Len() == 0 {
		if _, err := io.CopyN(&c.response, c.Conn, 4); err != nil {
			return 0, err
		}
		if _, err := io.CopyN(&c.response, c.Conn, int64(binary.BigEndian.Uint32(c.response.Bytes()))); err != nil {
			return 0, err
		}
		if c.failing.Load() {
			const errorCodeAt = 13 // after the size, the correlation id, the tags and the throttle time
			binary.BigEndian.PutUint16(c.response.Bytes()[errorCodeAt:], uint16(kerr.UnknownServerError.Code))
		}
	}
	return c.response.Read(p)
}

func TestRedriveRepeatsAnUnconfirmedCommit(t *testing.T) {
	t.Parallel()
	c := startRedriveCluster(t)
	redrive := func(failures int32) (*operations.Redrive, error) {
		var requests atomic.Int32
		target := operations.Target{Bootstrap: []string{c.address}, Options: []kgo.Opt{kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, address)
			return &unconfirmedConn{Conn: conn, fail: func() bool { return requests.Add(1) <= failures }}, err
		})}}
		return operations.RedriveDeadLetters(t.Context(), target, operations.RedriveOptions{Group: "workers", Execute: true})
	}
	c.fail("first")
	result, err := redrive(2)
	if err != nil || result.Sent != 1 {
		t.Errorf("with a late confirmation: %+v, %v", result, err)
	}
	c.fail("second")
	result, err = redrive(math.MaxInt32)
	if err == nil || !strings.Contains(err.Error(), "may have been committed") || result.Sent != 0 {
		t.Errorf("without a confirmation: %+v, %v", result, err)
	}
	c.expect("group redrive workers --execute", exitClean, "no unsent dead letters")
	c.expectResent("jobs", "%s", "first|h=x,", "second|h=x,")
}

func TestRedriveReportsDeadLettersDeletedAfterItsPlan(t *testing.T) {
	t.Parallel()
	c := startRedriveCluster(t)
	c.fail("first", "second", "third")
	var deleted atomic.Bool
	intercept := func(key kmsg.Key) error {
		if key == kmsg.InitProducerID && !deleted.Swap(true) {
			if code, _, stderr := call(t, "", "topic", "delete-records", "dlq.jobs", "--offset=0:2", "-b="+c.address); code != exitClean {
				t.Error(stderr)
			}
		}
		return nil
	}
	target := operations.Target{Bootstrap: []string{c.address}, Options: []kgo.Opt{kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		return interceptedConn{conn, intercept}, err
	})}}
	result, err := operations.RedriveDeadLetters(t.Context(), target, operations.RedriveOptions{Group: "workers", Execute: true})
	if err != nil || result.Sent != 1 || len(result.Warnings) != 1 || !strings.Contains(result.Warnings[0], "offsets 0 to 1 were deleted") {
		t.Errorf("%+v, %v", result, err)
	}
}

var errCrashed = errors.New("the process has crashed")

func TestFencedRedriveWithoutRecordsDoesNotRewindTheProgress(t *testing.T) {
	t.Parallel()
	c := startRedriveCluster(t)
	c.fail("first")
	c.expect("group redrive workers --execute", exitClean, "records sent: 1")
	committing := make(chan struct{})
	overtaken, resume := context.WithCancel(t.Context())
	defer resume()
	var paused atomic.Bool
	intercept := func(key kmsg.Key) error {
		if (key == kmsg.OffsetCommit || key == kmsg.TxnOffsetCommit) && !paused.Swap(true) {
			close(committing)
			<-overtaken.Done()
		}
		return nil
	}
	target := operations.Target{Bootstrap: []string{c.address}, Options: []kgo.Opt{kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		return interceptedConn{conn, intercept}, err
	})}}
	result := make(chan error, 1)
	go func() {
		_, err := operations.RedriveDeadLetters(t.Context(), target, operations.RedriveOptions{Group: "workers", Execute: true})
		result <- err
	}()
	select {
	case <-committing:
	case err := <-result:
		t.Fatalf("the redrive has committed nothing: %v", err)
	}
	c.produce(deadLetter("workers", "jobs 0 0", []byte("second")))
	c.expect("group redrive workers --execute", exitClean, "records sent: 1")
	resume()
	if err := <-result; err == nil {
		t.Error("the fenced redrive has succeeded")
	}
	c.expect("group redrive workers --execute", exitClean, "no unsent dead letters")
}
