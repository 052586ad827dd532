package compat

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// beginEarliest has share groups begin at the first record.
func beginEarliest(t testing.TB, sys system, groups ...string) {
	t.Helper()
	for _, group := range groups {
		setGroup(t, sys, group, "share.auto.offset.reset", "earliest")
	}
}

// setGroup sets properties of a group (key, value, key, value...).
func setGroup(t testing.TB, sys system, group string, configs ...string) {
	t.Helper()
	req, r := kmsg.NewPtrIncrementalAlterConfigsRequest(), kmsg.NewIncrementalAlterConfigsRequestResource()
	r.ResourceType, r.ResourceName = kmsg.ConfigResourceTypeGroupConfig, group
	for i := 0; i+1 < len(configs); i += 2 {
		r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: configs[i], Value: &configs[i+1]})
	}
	req.Resources = append(req.Resources, r)
	resp, err := req.RequestWith(t.Context(), openClient(t, sys))
	if err != nil {
		t.Fatal(err)
	}
	if code := resp.Resources[0].ErrorCode; code != 0 {
		t.Fatalf("%s: code %d", group, code)
	}
}

// TestJavaShareConsumer: each record is delivered according to its acknowledgements, in both acknowledgement modes and both acquire modes.
func TestJavaShareConsumer(t *testing.T) {
	t.Parallel()
	needJava(t)
	shareWithJava(t, startBroker(t))
}

func shareWithJava(t *testing.T, b system) {
	createTopic(t, b, "work", b.replicas()) // one on each node; the first gets the records
	beginEarliest(t, b, "batches", "exact", "implicit")
	client := openClient(t, b, kgo.DefaultProduceTopic("work"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for _, value := range []string{"a", "release", "reject", "twice", "slow", "b"} {
		if err := client.ProduceSync(t.Context(), kgo.StringRecord(value)).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	all := []string{
		"0/0 a 1 accept", "0/1 release 1 release", "0/1 release 2 release", "0/1 release 3 release", "0/1 release 4 release", "0/1 release 5 release",
		"0/2 reject 1 reject", "0/3 twice 1 release", "0/3 twice 2 accept", "0/4 slow 1 accept", "0/4 slow 1 renew", "0/5 b 1 accept", "closed",
	}
	once := []string{"0/0 a 1 -", "0/1 release 1 -", "0/2 reject 1 -", "0/3 twice 1 -", "0/4 slow 1 -", "0/5 b 1 -", "closed"}
	program := withSource(t, "ShareWork.java", javaArgs(t, "256m", "ShareWork"))
	for _, run := range []struct {
		group string
		more  []string
		want  []string
	}{
		{"batches", nil, all},
		{"exact", []string{"share.acquire.mode=record_limit", "max.poll.records=2"}, all},
		{"implicit", []string{"share.acknowledgement.mode=implicit"}, once},
	} {
		out := runClient(t, "", append(slices.Concat(program, []string{b.bootstrap(), run.group, "work", strconv.Itoa(len(run.want) - 1)}), run.more...)...)
		got := strings.Split(strings.TrimSpace(string(out)), "\n")
		if slices.Sort(got); !slices.Equal(got, run.want) {
			t.Errorf("%s got\n%s\nwant\n%s", run.group, strings.Join(got, "\n"), strings.Join(run.want, "\n"))
		}
	}
}

const shareCommand = "org.apache.kafka.tools.consumer.group.ShareGroupCommand "

func toolsOfShareGroups(t *testing.T, x *toolbox) {
	createTopic(t, x.sys, "shared", 2)
	beginEarliest(t, x.sys, "sharers")
	x.send(t, "shared", 2, "a", "b", "c", "d", "e")
	member := openClient(t, x.sys, kgo.ShareGroup("sharers"), kgo.ConsumeTopics("shared"), kgo.ClientID("share-member"))
	for n := 0; n < 5; {
		fetches := member.PollFetches(t.Context())
		fetches.EachRecord(func(r *kgo.Record) {
			r.Ack(kgo.AckAccept)
			n++
		})
		if err := fetches.Err0(); err != nil {
			t.Fatal(err)
		}
	}
	x.run(t, tool(shareCommand+"--list"), "sharers")
	x.run(t, tool(shareCommand+"--list --state stable"), "sharers Stable")
	if out := x.run(t, tool(shareCommand+"--describe --group sharers --members --verbose")); !strings.Contains(out, "share-member") || !strings.Contains(out, "shared:0,1") {
		t.Errorf("the member does not show as it is:\n%s", out)
	}
	remove := tool(shareCommand + "--delete --group sharers")
	if said := x.call(t, "", remove[0], remove[1:]...); !strings.Contains(said.out+said.err, "Share group 'sharers' is not EMPTY.") { // its exit code is 0 all the same
		t.Errorf("a group with a member is deleted:\n%s%s", said.out, said.err)
	}
	member.Close()
	if !againstKafka { // it tells where the group stood before its last answers
		x.soon(t, tool(shareCommand+"--describe --group sharers"), "sharers shared 0 3 0", "sharers shared 1 2 0")
	}
	x.run(t, tool(shareCommand+"--reset-offsets --group sharers --topic shared --to-earliest --execute"), "sharers shared 0 0", "sharers shared 1 0")
	x.run(t, tool(shareCommand+"--describe --group sharers"), "sharers shared 0 0 3", "sharers shared 1 0 2")
	x.run(t, tool(shareCommand+"--delete-offsets --group sharers --topic shared"), "shared Successful")
	x.run(t, tool(shareCommand+"--delete --group sharers"), "Deletion of requested share groups ('sharers') was successful.")
	if out := x.run(t, tool(shareCommand+"--list")); hasLine(out, "sharers") {
		t.Error("the group is still there")
	}
}

// TestShareGroupCommands covers streambus consume and streambus group.
func TestShareGroupCommands(t *testing.T) {
	if againstKafka {
		t.Skip("Kafka tells where a group stood before its last answers")
	}
	t.Parallel()
	b := startBroker(t)
	createTopic(t, b, "jobs", 1)
	beginEarliest(t, b, "workers")
	client := openClient(t, b, kgo.DefaultProduceTopic("jobs"))
	for i := range 5 {
		if err := client.ProduceSync(t.Context(), kgo.StringRecord(fmt.Sprint(i))).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	c := newCommands(t, b)
	for _, step := range []struct{ line, want string }{
		{"consume jobs --group workers --share --count 2", "0 1"},
		{"group list --type share", "workers share Empty share 1"},
		{"group describe workers", "jobs 0 2 5 3 - - -"},
		{"consume jobs --group workers --share --count 3", "2 3 4"},
		{"group reset-offsets workers --all-topics --to-offset 4 --execute", "workers jobs 0 5 4"},
		{"group describe --all", "jobs 0 4 5 1 - - -"},
		{"group delete-offsets workers --topic jobs", "jobs 0 deleted"},
		{"group describe workers", "no offsets and no assignments"},
		{"group delete workers", "deleted group workers"},
	} {
		out, err := c.run(step.line)
		if err != nil || !strings.Contains(squeeze(out), step.want) {
			t.Errorf("%s: %v\n%s\nwant %s", step.line, err, out, step.want)
		}
	}
}
