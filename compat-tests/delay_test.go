package compat

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	jobDelay   = 2 * time.Second
	jobBackoff = 400 * time.Millisecond
)

func delayConfigs(delay time.Duration, more ...string) []string {
	return append([]string{"message.timestamp.type", "LogAppendTime", "delivery.delay.ms", fmt.Sprint(delay.Milliseconds())}, more...)
}

// delayedJobs collects the deliveries of the topic jobs. Its checks are lower bounds, so a slow machine cannot fail them.
type delayedJobs struct {
	t       *testing.T
	mu      sync.Mutex
	sentAt  map[string]time.Time // of committed records
	arrived map[string][]string  // by consumer, as value/delivery count
}

func (j *delayedJobs) receive(consumer, value string, count int) {
	now := time.Now()
	j.mu.Lock()
	defer j.mu.Unlock()
	least := jobDelay + jobBackoff*(1<<(count-1)-1)
	if sent, committed := j.sentAt[value]; !committed || now.Sub(sent) < least {
		j.t.Errorf("%s: delivery %d of %q (committed: %t) after %v, want at least %v", consumer, count, value, committed, now.Sub(sent), least)
	}
	j.arrived[consumer] = append(j.arrived[consumer], fmt.Sprint(value, "/", count))
}

func (j *delayedJobs) await(consumers []string, prefix string) {
	for _, consumer := range consumers {
		eventually(j.t, consumer+" receives "+prefix, func() bool {
			j.mu.Lock()
			defer j.mu.Unlock()
			return slices.ContainsFunc(j.arrived[consumer], func(got string) bool { return strings.HasPrefix(got, prefix) })
		})
	}
}

func (j *delayedJobs) transact(producer *kgo.Client, commit kgo.TransactionEndTry, values ...string) {
	noError(j.t, producer.BeginTransaction())
	for _, value := range values {
		if commit {
			j.mu.Lock()
			j.sentAt[value] = time.Now()
			j.mu.Unlock()
		}
		noError(j.t, producer.ProduceSync(j.t.Context(), kgo.StringRecord(value)).FirstErr())
	}
	noError(j.t, producer.EndTransaction(j.t.Context(), commit))
}

func (j *delayedJobs) read(ctx context.Context, name string, d *driver) {
	var opened struct{ Reader int }
	err := d.ask("open_reader", fields{"topic": "jobs", "partition": 0, "from": "start", "isolation": "read_committed"}, &opened)
	for err == nil && ctx.Err() == nil {
		var got struct{ Records []sentRecord }
		err = d.ask("read", fields{"reader": opened.Reader, "max": 1, "timeout_ms": 300}, &got)
		for _, r := range got.Records {
			j.receive(name, string(r.Value), 1)
		}
	}
	if err != nil {
		j.t.Errorf("%s: %v", name, err)
	}
}

func (j *delayedJobs) shareWithGo(ctx context.Context, member *kgo.Client) {
	for ctx.Err() == nil {
		member.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			j.receive("go", string(r.Value), int(r.DeliveryCount()))
			if string(r.Value) == "release" {
				r.Ack(kgo.AckRelease)
			} else {
				r.Ack(kgo.AckAccept)
			}
		})
	}
}

func (j *delayedJobs) shareWithJava(ctx context.Context, args []string) {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.SysProcAttr = dieWithParent()
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		j.t.Error(err)
		return
	}
	for lines := bufio.NewScanner(out); lines.Scan(); {
		var offset, count int
		var value string
		if _, err := fmt.Sscanf(lines.Text(), "0/%d %s %d", &offset, &value, &count); err == nil {
			j.receive("java", value, count)
		}
	}
	_ = cmd.Wait() // the context kills it
}

// TestDelaysWithUnchangedClients writes transactions to a delayed, tiered topic, and kills its leader while records wait.
func TestDelaysWithUnchangedClients(t *testing.T) {
	t.Parallel()
	notKafka(t)
	needJava(t)
	c := startCluster(t, nil, "--set", "remote.log.storage.system.enable=true", "--set", "remote.log.storage.url=file://"+t.TempDir(),
		"--set", "log.retention.check.interval.ms=100")
	createTopic(t, c, "jobs", 1, delayConfigs(jobDelay, "remote.storage.enable", "true", "local.retention.ms", "1")...)
	createTopic(t, c, "dlq.jobs", 1, "errors.deadletterqueue.group.enable", "true")
	readers, groups := []string{"franz-go", "confluent-kafka", "kafka-clients-4.4.0"}, []string{"go", "java"}
	for _, group := range groups {
		setGroup(t, c, group, "share.auto.offset.reset", "earliest", "share.isolation.level", "read_committed", "share.delivery.count.limit", "3",
			"share.redelivery.backoff.ms", fmt.Sprint(jobBackoff.Milliseconds()), "errors.deadletterqueue.topic.name", "dlq.jobs")
	}
	j := &delayedJobs{t: t, sentAt: map[string]time.Time{}, arrived: map[string][]string{}}
	producer := openClient(t, c, append([]kgo.Opt{kgo.TransactionalID("jobs"), kgo.DefaultProduceTopic("jobs")}, backSoon...)...)
	j.transact(producer, kgo.TryCommit, "ready")

	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	member := openClient(t, c, append([]kgo.Opt{kgo.ShareGroup("go"), kgo.ConsumeTopics("jobs"), kgo.FetchMaxWait(200 * time.Millisecond)}, backSoon...)...)
	java := append(withSource(t, "ShareWork.java", javaArgs(t, "256m", "ShareWork")), c.bootstrap(), "java", "jobs", "1000")
	running.Go(func() { j.shareWithGo(ctx, member) })
	running.Go(func() { j.shareWithJava(ctx, java) })
	for _, name := range readers {
		d := startDriver(t, c, clientNamed(t, name))
		running.Go(func() { j.read(ctx, name, d) })
	}
	all := slices.Concat(readers, groups)
	j.await(all, "ready/")

	leaders, _ := c.healthy("jobs")
	j.transact(producer, kgo.TryCommit, "a", "b")
	j.transact(producer, kgo.TryAbort, "aborted")
	eventually(t, "a and b are only in the store", func() bool {
		listed, _ := kadm.NewClient(producer).ListLocalLogStartOffsets(ctx, "jobs")
		return listed["jobs"][0].Offset > 3
	})
	j.transact(producer, kgo.TryCommit, "c")
	c.node(leaders[0]).kill9()
	c.node(leaders[0]).start()
	j.transact(producer, kgo.TryCommit, "release", "d")
	for _, value := range []string{"a/", "b/", "c/", "d/"} {
		j.await(all, value)
	}
	j.await(groups, "release/3")
	eventually(t, "both groups write a dead letter", func() bool { return endOffsets(t, c, "dlq.jobs", 1)[0] >= 2 })
	cancel()
	running.Wait()
	for _, name := range readers {
		if got := strings.Join(j.arrived[name], " "); got != "ready/1 a/1 b/1 c/1 release/1 d/1" {
			t.Errorf("%s received %s", name, got)
		}
	}
}

// TestWaitingRecordsInToolsAndLinks uses delays that outlast the test.
func TestWaitingRecordsInToolsAndLinks(t *testing.T) {
	t.Parallel()
	notKafka(t)
	b, mirror := startBroker(t), startBroker(t)
	expect := func(sys system, command string, ok bool, want string) {
		t.Helper()
		out, err := streambus(t, sys, strings.Fields(command)...)
		if (err == nil) != ok || !strings.Contains(strings.Join(strings.Fields(out), " "), want) || strings.Contains(out, "undue") {
			t.Fatalf("%s: %v, want %q in:\n%s", command, err, want, out)
		}
	}
	shows := func(sys system, command, want string) {
		t.Helper()
		eventually(t, command+" shows "+want, func() bool {
			out, _ := streambus(t, sys, strings.Fields(command)...)
			return strings.Contains(strings.Join(strings.Fields(out), " "), want)
		})
	}
	expect(b, "topic create jobs --config delivery.delay.ms=1000 --config message.timestamp.type=CreateTime", false, "requires message.timestamp.type=LogAppendTime")
	createTopic(t, b, "jobs", 1, delayConfigs(time.Hour)...)
	expect(b, "config set topic jobs retention.ms=3600000", false, "before they are due")
	expect(b, "config set topic jobs message.timestamp.type=CreateTime", false, "requires message.timestamp.type=LogAppendTime")
	expect(b, "config set group g share.redelivery.backoff.ms=2 share.redelivery.backoff.max.ms=1", false, "must not be less")
	producer := openClient(t, b, kgo.DefaultProduceTopic("jobs"))
	noError(t, producer.ProduceSync(t.Context(), kgo.StringRecord("undue"), kgo.StringRecord("undue")).FirstErr())
	expect(b, "consume jobs --until-end", true, "")
	expect(b, "topic describe jobs", true, "END WAITING NEXT-DUE 0 1 0 1 1 0 0 2 2")
	consoleShowsWaiting(t, b, "/topics/jobs", 2)
	if got := metric(t, b, `streambus_topic_delayed_records{topic="jobs"}`); got != 2 {
		t.Errorf("the metric counts %v records", got)
	}

	expect(b, "consume jobs --offset 2 --until-end", true, "")
	expect(b, "consume jobs --offset 3 --until-end", false, "out of range")
	expect(b, "group reset-offsets ahead --topic jobs --to-offset 3 --execute", true, "using 2")
	expect(b, "group reset-offsets ahead --topic jobs --shift-by -1 --execute", true, "")
	expect(b, "group describe ahead", true, "jobs 0 1 0 0 ")

	expect(mirror, "link create l --mode standby --from "+b.addr, true, "")
	shows(mirror, "topic describe jobs -o json", `"records": 2`)
	expect(mirror, "link switch l --idle 1s", true, "")
	expect(mirror, "topic describe jobs -o json", true, `"end": 0, "waiting": { "records": 2`)

	expect(b, "topic delete-records jobs --offset 0:1", true, "")
	expect(b, "config set topic jobs delivery.delay.ms=0", true, "")
	setGroup(t, b, "g", "share.auto.offset.reset", "earliest", "share.redelivery.backoff.ms", "3600000")
	member := openClient(t, b, kgo.ShareGroup("g"), kgo.ConsumeTopics("jobs"), kgo.FetchMaxWait(100*time.Millisecond))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	member.PollFetches(ctx).EachRecord(func(r *kgo.Record) { r.Ack(kgo.AckRelease) })
	noError(t, member.FlushAcks(ctx)) // a release that Close sends is not a failure
	member.Close()
	shows(b, "group describe g", "BACKOFF NEXT-DUE jobs 0 1 2 1 - - - 1 2")
	consoleShowsWaiting(t, b, "/group?name=g", 1)
}

// TestAcquiredRecordBacksOffAfterACrash kills the broker before a member releases its record. The backoff outlasts the test.
func TestAcquiredRecordBacksOffAfterACrash(t *testing.T) {
	t.Parallel()
	notKafka(t)
	b := startBroker(t)
	createTopic(t, b, "jobs", 1)
	setGroup(t, b, "g", "share.auto.offset.reset", "earliest", "share.redelivery.backoff.ms", "3600000")
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	producer := openClient(t, b, append([]kgo.Opt{kgo.DefaultProduceTopic("jobs")}, backSoon...)...)
	noError(t, producer.ProduceSync(ctx, kgo.StringRecord("accepted"), kgo.StringRecord("held")).FirstErr())
	member := openClient(t, b, append([]kgo.Opt{kgo.ShareGroup("g"), kgo.ConsumeTopics("jobs"), kgo.FetchMaxWait(100 * time.Millisecond)}, backSoon...)...)
	poll := func() (records []*kgo.Record) {
		for len(records) == 0 {
			noError(t, ctx.Err())
			records = member.PollFetches(ctx).Records()
		}
		return records
	}
	records := poll()
	if len(records) != 2 {
		t.Fatalf("acquired %d records, want 2", len(records))
	}
	records[0].Ack(kgo.AckAccept)
	noError(t, member.FlushAcks(ctx)) // the state is written in order, so the acquisition is stored too
	b.kill9()
	records[1].Ack(kgo.AckRelease)
	b.start()
	noError(t, producer.ProduceSync(ctx, kgo.StringRecord("new")).FirstErr())
	if got := string(poll()[0].Value); got != "new" {
		t.Errorf("%q was delivered before its backoff ended", got)
	}
}

func consoleShowsWaiting(t *testing.T, b *broker, path string, records int) {
	t.Helper()
	resp, err := http.Get("http://" + b.admin + path)
	noError(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	noError(t, err)
	page := string(body)
	if !strings.Contains(page, fmt.Sprintf(`Waiting</dt><dd class="number">%d<`, records)) || !strings.Contains(page, "Next due") || strings.Contains(page, "undue") {
		t.Errorf("%s does not show %d waiting records:\n%s", path, records, page)
	}
}
