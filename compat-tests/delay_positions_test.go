package compat

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The offsets of the topic jobs. Its delay is 10 hours, and the lookups are for 5 hours ago, or for a minute ago.
const (
	dueLongAgo   = 0 // 20 hours ago
	dueRecently  = 1 // 3 hours ago, so it was waiting 5 hours ago
	firstWaiting = 2 // due in 3 hours
	lastWaiting  = 3 // the only record that was appended in the last 5 hours
)

// delayedPositions has a method for each way to choose a position. Each takes the arguments of a row, and returns the resulting offset.
type delayedPositions struct {
	*testing.T
	b     *broker
	admin *kadm.Client
	group string   // a new one for each row
	tools *toolbox // nil for the rows without Java
}

// TestEveryPositionOnADelayedTopic checks that no way to choose a position blocks, or skips a record that was not due at that position.
func TestEveryPositionOnADelayedTopic(t *testing.T) {
	t.Parallel()
	notKafka(t)
	type p = delayedPositions
	rows := []struct {
		java   bool
		choose func(p, string) int64
		args   string
		want   int64
	}{
		{false, p.listOffsets, "-2", dueLongAgo},
		{false, p.listOffsets, "-1", firstWaiting},
		{false, p.listOffsets, "-3", dueRecently},
		{false, p.listOffsets, "-4", dueLongAgo},
		{false, p.listOffsets, "$MILLIS", dueRecently},

		{false, p.shareGroup, "earliest", dueLongAgo},
		{false, p.shareGroup, "latest", firstWaiting},
		{false, p.shareGroup, "by_duration:PT5H", dueRecently},
		{false, p.shareGroup, "by_duration:PT1M", firstWaiting},

		{false, p.consume, "--offset earliest", dueLongAgo},
		{false, p.consume, "--offset -1", dueRecently},
		{false, p.consume, "--timestamp $TIME", dueRecently},
		{false, p.consume, "--group $GROUP --timestamp 5h", dueRecently},
		{false, p.command, "consume jobs --group $GROUP --offset latest --until-end", firstWaiting},

		{false, p.reset, "--to-earliest", dueLongAgo},
		{false, p.reset, "--to-latest", firstWaiting},
		{false, p.resetExisting, "--topic jobs --to-current", dueLongAgo},
		{false, p.reset, "--to-datetime $TIME", dueRecently}, // docs/recovery.md, after the restore of a deleted topic
		{false, p.reset, "--to-datetime $SOON", firstWaiting},
		{false, p.reset, "--to-datetime 2200-01-01T00:00:00Z", firstWaiting},
		{false, p.reset, "--by-duration PT5H", dueRecently},
		{false, p.reset, "--by-duration PT1M", firstWaiting},
		{false, p.reset, "--to-offset 2", firstWaiting},
		{false, p.reset, "--to-offset 3", lastWaiting},
		{false, p.reset, "--to-offset 99", lastWaiting + 1},
		{false, p.resetExisting, "--topic jobs --shift-by 3", lastWaiting},
		{false, p.resetExisting, "--from-file $FILE", lastWaiting},
		{false, p.resetShareGroup, "--to-latest", firstWaiting},
		{false, p.resetShareGroup, "--by-duration PT5H", dueRecently},

		{false, p.builtInTool, "--to-latest", firstWaiting},
		{false, p.builtInTool, "--to-datetime $TIME", dueRecently},
		{false, p.builtInTool, "--by-duration PT1M", firstWaiting},
		{false, p.builtInTool, "--to-offset 3", lastWaiting},

		{false, p.httpRead, "earliest", dueLongAgo},
		{false, p.httpRead, "latest", firstWaiting},
		{false, p.httpRead, "$TIME", dueRecently},
		{false, p.httpRead, "1m", firstWaiting},
		{false, p.httpReset, "latest", firstWaiting},
		{false, p.httpReset, "5h", dueRecently},
		{false, p.httpReset, "3", lastWaiting},
		{false, p.consoleRead, "5h", dueRecently},
		{false, p.consoleReset, "latest", firstWaiting},
		{false, p.consoleReset, "$TIME", dueRecently},
		{false, p.consoleReset, "3", lastWaiting},

		{true, p.javaConsumer, "earliest", dueLongAgo},
		{true, p.javaConsumer, "latest", firstWaiting},
		{true, p.javaConsumer, "by_duration:PT5H", dueRecently},
		{true, p.javaConsumer, "by_duration:PT1M", firstWaiting},
		{true, p.consumerGroupsTool, "--to-earliest", dueLongAgo},
		{true, p.consumerGroupsTool, "--to-latest", firstWaiting},
		{true, p.consumerGroupsTool, "--to-current", firstWaiting},
		{true, p.consumerGroupsTool, "--to-datetime $TIME", dueRecently},
		{true, p.consumerGroupsTool, "--by-duration PT5H", dueRecently},
		{true, p.consumerGroupsTool, "--by-duration PT1M", firstWaiting},
		{true, p.consumerGroupsTool, "--to-offset 3", firstWaiting},
		{true, p.shareGroupsTool, "--to-latest", firstWaiting},
		{true, p.shareGroupsTool, "--to-datetime $TIME", dueRecently},
		{true, p.streamsResetTool, "--to-datetime $TIME", dueRecently},
	}

	b := startBroker(t, "--set", "group.initial.rebalance.delay.ms=0")
	now := time.Now()
	admin := createOldDelayedJobs(t, b, now)
	file := filepath.Join(t.TempDir(), "offsets.csv")
	noError(t, os.WriteFile(file, []byte("jobs,0,3\n"), 0o600))
	const layout = "2006-01-02T15:04:05.000Z"
	past := now.Add(-5 * time.Hour).UTC()
	for name, java := range map[string]bool{"built-in": false, "java": true} {
		t.Run(name, func(t *testing.T) {
			var tools *toolbox
			if java {
				tools = startTools(t, b)
			}
			for i, row := range rows {
				if row.java != java {
					continue
				}
				t.Run(strconv.Itoa(i), func(t *testing.T) {
					group := fmt.Sprint("group-", i)
					args := strings.NewReplacer("$GROUP", group, "$FILE", file, "$TIME", past.Format(layout), "$MILLIS", fmt.Sprint(past.UnixMilli()),
						"$SOON", now.Add(5*time.Hour).UTC().Format(layout)).Replace(row.args)
					if got := row.choose(p{t, b, admin, group, tools}, args); got != row.want {
						t.Errorf("%s: offset %d, want %d", args, got, row.want)
					}
				})
			}
		})
	}
}

// createOldDelayedJobs sets the delay after it has written records with old timestamps, as a restore does, so that the test need not wait.
func createOldDelayedJobs(t *testing.T, b *broker, now time.Time) *kadm.Client {
	createTopic(t, b, "jobs", 1)
	producer := openClient(t, b)
	for _, hours := range []time.Duration{30, 13, 7, 1} {
		record := &kgo.Record{Topic: "jobs", Value: []byte("job"), Timestamp: now.Add(-hours * time.Hour)}
		noError(t, producer.ProduceSync(t.Context(), record).FirstErr())
	}
	_, err := streambus(t, b, "config", "set", "topic", "jobs", "delivery.delay.ms=36000000")
	noError(t, err)
	eventually(t, "the delay applies", func() bool { return endOffsets(t, b, "jobs", 1)[0] == firstWaiting })
	return kadm.NewClient(producer)
}

func (p delayedPositions) offsetIn(text, pattern string) int64 {
	p.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if match == nil {
		p.Fatalf("no %s in:\n%s", pattern, text)
	}
	offset, err := strconv.ParseInt(match[1], 10, 64)
	noError(p.T, err)
	return offset
}

// committed returns the group's offset. If that skips a waiting record, the output of the reset must have a warning.
func (p delayedPositions) committed(output string) int64 {
	p.Helper()
	offsets, err := p.admin.FetchOffsets(p.Context(), p.group)
	noError(p.T, err)
	o, ok := offsets.Lookup("jobs", 0)
	if !ok || strings.Contains(output, "not due yet") != (o.At > firstWaiting) {
		p.Fatalf("committed offsets %+v after:\n%s", offsets, output)
	}
	return o.At
}

func (p delayedPositions) shareStart() (start int64) {
	p.Helper()
	eventually(p.T, "the share group has a start offset", func() bool {
		groups, _ := p.admin.DescribeShareGroupOffsets(p.Context(), p.group)
		o, ok := groups[p.group].Offsets["jobs"][0]
		start = o.StartOffset
		return ok && o.Err == nil && start >= 0
	})
	return start
}

func (p delayedPositions) run(line string) string {
	p.Helper()
	out, err := streambus(p.T, p.b, strings.Fields(line)...)
	noError(p.T, err)
	return out
}

func (p delayedPositions) listOffsets(timestamp string) int64 {
	partition := kmsg.NewListOffsetsRequestTopicPartition()
	partition.Timestamp = p.offsetIn(timestamp, "(.*)")
	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: "jobs", Partitions: []kmsg.ListOffsetsRequestTopicPartition{partition}}}
	resp, err := req.RequestWith(p.Context(), openClient(p.T, p.b))
	noError(p.T, err)
	return resp.Topics[0].Partitions[0].Offset
}

func (p delayedPositions) shareGroup(strategy string) int64 {
	setGroup(p.T, p.b, p.group, "share.auto.offset.reset", strategy)
	openClient(p.T, p.b, kgo.ShareGroup(p.group), kgo.ConsumeTopics("jobs"), kgo.FetchMaxWait(100*time.Millisecond)) // it fetches, but accepts nothing
	return p.shareStart()
}

func (p delayedPositions) consume(args string) int64 {
	return p.offsetIn(p.run(`consume jobs --until-end --format at:%o\n `+args), `at:(\d+)`)
}

func (p delayedPositions) command(line string) int64 { return p.committed(p.run(line)) }

func (p delayedPositions) reset(args string) int64 {
	return p.command("group reset-offsets " + p.group + " --execute --topic jobs " + args)
}

func (p delayedPositions) resetExisting(args string) int64 {
	p.reset("--to-earliest")
	return p.command("group reset-offsets " + p.group + " --execute " + args)
}

func (p delayedPositions) createShareGroup() {
	offsets := kadm.Offsets{}
	offsets.AddOffset("jobs", 0, 0, -1)
	eventuallySucceeds(p.T, func() error {
		results, err := p.admin.AlterShareGroupOffsets(p.Context(), p.group, offsets)
		if err != nil {
			return err
		}
		return results["jobs"][0]
	})
}

func (p delayedPositions) resetShareGroup(args string) int64 {
	p.createShareGroup()
	p.run("group reset-offsets " + p.group + " --execute --topic jobs " + args)
	return p.shareStart()
}

func (p delayedPositions) resetFlags(args string) []string {
	return strings.Fields("--reset-offsets --execute --topic jobs --group " + p.group + " " + args)
}

func (p delayedPositions) output(command ...string) string {
	p.Helper()
	out, err := exec.Command(command[0], command[1:]...).CombinedOutput()
	if err != nil {
		p.Fatalf("%v:\n%s", err, out)
	}
	return string(out)
}

func (p delayedPositions) builtInTool(args string) int64 {
	return p.committed(p.output(append([]string{program, "kafka-consumer-groups", "--bootstrap-server", p.b.addr}, p.resetFlags(args)...)...))
}

func (p delayedPositions) body(resp *http.Response, err error) string {
	p.Helper()
	noError(p.T, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		p.Fatalf("status %d, %v: %s", resp.StatusCode, err, text)
	}
	return string(text)
}

func (p delayedPositions) httpRead(from string) int64 {
	req, err := http.NewRequestWithContext(p.Context(), "GET", "http://"+p.b.admin+"/v1/topics/jobs/records?follow=true&announce=true&from="+from, http.NoBody)
	noError(p.T, err)
	req.Header.Set("Accept", "text/event-stream") // only events include the ranges to be read
	resp, err := (&http.Client{Timeout: waitTimeout}).Do(req)
	noError(p.T, err)
	defer resp.Body.Close()
	announcement, err := bufio.NewReader(resp.Body).ReadString('}')
	noError(p.T, err)
	return p.offsetIn(announcement, `"0:(\d+)-"`)
}

func (p delayedPositions) httpReset(to string) int64 {
	request := strings.NewReader(`{"topics":["jobs"],"to":"` + to + `"}`)
	return p.committed(p.body(http.Post("http://"+p.b.admin+"/v1/groups/"+p.group+"/offsets:reset", "application/json", request)))
}

func (p delayedPositions) consoleRead(from string) int64 {
	return p.offsetIn(p.body(http.Get("http://"+p.b.admin+"/topics/jobs?order=oldest&from="+from)), `(?s)^.*?/topics/jobs/records/0/(\d+)`)
}

func (p delayedPositions) consoleReset(to string) int64 {
	form := url.Values{"name": {p.group}, "topics": {"jobs"}, "to": {to}}
	preview := p.body(http.PostForm("http://"+p.b.admin+"/group:reset", form))
	_, rest, _ := strings.Cut(preview, `name="ticket" value="`)
	ticket, _, _ := strings.Cut(rest, `"`)
	form = url.Values{"ticket": {ticket}}
	p.body(http.PostForm("http://"+p.b.admin+"/group:reset", form))
	return p.committed(preview)
}

func (p delayedPositions) javaConsumer(strategy string) int64 {
	return p.offsetIn(p.output(javaArgs(p.T, "256m", "java/Position.java", p.b.addr, "jobs", strategy)...), `position (\d+)`)
}

func (p delayedPositions) javaTool(class string, args ...string) string {
	p.Helper()
	result := p.tools.call(p.T, "", "org.apache.kafka.tools."+class, args...)
	if result.code != 0 {
		p.Fatalf("%+v", result)
	}
	return result.out + result.err
}

func (p delayedPositions) consumerGroupsTool(args string) int64 {
	return p.committed(p.javaTool("consumer.group.ConsumerGroupCommand", p.resetFlags(args)...))
}

func (p delayedPositions) shareGroupsTool(args string) int64 {
	p.createShareGroup()
	p.javaTool("consumer.group.ShareGroupCommand", p.resetFlags(args)...)
	return p.shareStart()
}

func (p delayedPositions) streamsResetTool(args string) int64 {
	return p.committed(p.javaTool("StreamsResetter", strings.Fields("--input-topics jobs --application-id "+p.group+" "+args)...))
}
