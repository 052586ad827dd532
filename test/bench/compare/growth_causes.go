package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/bench"
)

var causes = []cause{
	{"partitions", 1000, streambusCommand(), []step{
		{"create them in 10 topics", createPartitions}, {"write to and read each", usePartitions}, startAfterKill, {"delete them", deleteTopics(10)},
	}},
	{"topics", 1000, streambusCommand(), []step{{"create them, 1,000 a request", createTopics(1000)}, {"Metadata of all", describeTopics}, startAfterKill}},
	{"topics in one request", 100, streambusCommand(), []step{
		{"CreateTopics", createTopics(0)}, {"Metadata", describeTopics}, {"DescribeConfigs", describeConfigs}, {"ListOffsets", listOffsets}, {"DeleteTopics", deleteTopics(0)},
	}},
	{"connections", 100, streambusCommand(), []step{{"connect, and send a request on each", openConnections}}},
	{"groups", 1000, streambusCommand(), []step{
		{"commit an offset for each", onGroups(bench.CommitOffsets)}, {"ListGroups", listGroups}, startAfterKill, {"fetch the offset of each", onGroups(bench.FetchOffsets)},
	}},
	{"members of a classic group", 50, streambusCommand("--set", "group.initial.rebalance.delay.ms=500"), []step{{"join and leave", joinClassicGroup}}},
	{"members of a consumer group", 50, streambusCommand(), []step{{"join one after the other", joinConsumerGroup}}},
	{"ACLs", 1000, authorizingCommand, []step{{"create them, 1,000 a request", createACLs}, {"DescribeAcls", describeACLs}, startAfterKill}},
	{"MB stored", 50, streambusCommand(), []step{{"write", writeMegabytes}, {readFromDisk, readMegabytes}, startAfterKill}},
}

func causeNames() (names []string) {
	for _, c := range causes {
		names = append(names, c.name)
	}
	return names
}

// numbered returns names with the numbers from first on.
func numbered(prefix string, first, count int) []string {
	names := make([]string, count)
	for i := range names {
		names[i] = fmt.Sprint(prefix, first+i)
	}
	return names
}

func topicNames(count int) []string { return numbered("topic-", 0, count) }

func (t *trial) create(ctx context.Context, partitions int, topics ...string) error {
	made, err := t.admin.CreateTopics(ctx, int32(partitions), 1, nil, topics...)
	return cmp.Or(err, made.Error())
}

// has is an error unless a response has so many as the trial.
func (t *trial) has(count int, err error) error {
	if err == nil && count != t.count {
		return fmt.Errorf("the response has %d of %d", count, t.count)
	}
	return err
}

func createPartitions(ctx context.Context, t *trial) (err error) {
	for _, name := range topicNames(10) {
		err = errors.Join(err, t.create(ctx, t.count/10, name))
	}
	return err
}

func usePartitions(ctx context.Context, t *trial) error {
	for _, name := range topicNames(10) {
		for range 2 { // each time reads the last record, and writes one
			if _, err := bench.Ready(ctx, bench.ReadyOptions{Bootstrap: []string{t.place.address(0)}, Topic: name}); err != nil {
				return err
			}
		}
	}
	return nil
}

// createTopics creates so many with each request, 0: all.
func createTopics(atOnce int) func(context.Context, *trial) error {
	return func(ctx context.Context, t *trial) (err error) {
		for some := range slices.Chunk(topicNames(t.count), cmp.Or(atOnce, t.count)) {
			err = errors.Join(err, t.create(ctx, 1, some...))
		}
		return err
	}
}

// deleteTopics deletes so many, 0: as many as the trial has.
func deleteTopics(count int) func(context.Context, *trial) error {
	return func(ctx context.Context, t *trial) error {
		deleted, err := t.admin.DeleteTopics(ctx, topicNames(cmp.Or(count, t.count))...)
		return cmp.Or(err, deleted.Error())
	}
}

func describeTopics(ctx context.Context, t *trial) error {
	req := kmsg.NewPtrMetadataRequest()
	for _, name := range topicNames(t.count) {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	resp, err := t.ask(ctx, req)
	if err != nil {
		return err
	}
	return t.has(len(resp.(*kmsg.MetadataResponse).Topics), nil)
}

func describeConfigs(ctx context.Context, t *trial) error {
	configs, err := t.admin.DescribeTopicConfigs(ctx, topicNames(t.count)...)
	return t.has(len(configs), err)
}

func listOffsets(ctx context.Context, t *trial) error {
	ends, err := t.admin.ListEndOffsets(ctx, topicNames(t.count)...)
	return t.has(len(ends), cmp.Or(err, ends.Error()))
}

func openConnections(ctx context.Context, t *trial) error {
	request := kmsg.NewRequestFormatter().AppendRequest(nil, kmsg.NewPtrApiVersionsRequest(), 1)
	for range t.count {
		c, err := new(net.Dialer).DialContext(ctx, "tcp", t.place.address(0))
		if err != nil {
			return err
		}
		t.open = append(t.open, c)
		if _, err := c.Write(request); err != nil {
			return err
		}
		if _, err := io.ReadFull(c, make([]byte, 4)); err != nil {
			return err
		}
	}
	return nil
}

func onGroups(do func(context.Context, bench.OffsetsOptions) (*bench.OffsetsResult, error)) func(context.Context, *trial) error {
	return func(ctx context.Context, t *trial) error {
		r, err := do(ctx, bench.OffsetsOptions{Target: t.target("read", 1), Groups: t.count, Timeout: 5 * time.Minute})
		if err != nil {
			return err
		}
		return t.has(r.Done, nil)
	}
}

func listGroups(ctx context.Context, t *trial) error {
	groups, err := t.admin.ListGroups(ctx)
	return t.has(len(groups), err)
}

func joinClassicGroup(ctx context.Context, t *trial) error {
	return joinAndLeave(ctx, t.running, t.count)
}

// joinAndLeave has so many members join a classic group, get their assignments, and leave.
func joinAndLeave(ctx context.Context, b *running, members int) error {
	r, err := bench.Groups(ctx, bench.GroupsOptions{Target: b.target("shared", 1000), Groups: 1, Members: members, Duration: time.Millisecond})
	if err == nil && r.Errors > 0 {
		err = errors.New(r.FirstError)
	}
	return err
}

// joinConsumerGroup has a partition for each member.
func joinConsumerGroup(ctx context.Context, t *trial) error {
	if err := t.create(ctx, t.count, "shared"); err != nil {
		return err
	}
	for _, id := range numbered("member-", 0, t.count) {
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Group, req.MemberID, req.RebalanceTimeoutMillis = "crowd", id, 60_000
		req.SubscribedTopicNames, req.Topics = []string{"shared"}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		resp, err := req.RequestWith(ctx, t.client)
		if err != nil {
			return err
		}
		if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
			return err
		}
	}
	return nil
}

// createACLs gives ten users rights on each prefix.
func createACLs(ctx context.Context, t *trial) (err error) {
	for prefixes := range slices.Chunk(numbered("team-", 0, t.count/10), 100) {
		err = errors.Join(err, allow(ctx, t.admin, numbered("User:", 0, 10), prefixes))
	}
	return err
}

func describeACLs(ctx context.Context, t *trial) error {
	found, err := t.admin.DescribeACLs(ctx, kadm.NewACLs().AnyResource().ResourcePatternType(kadm.ACLPatternAny).Allow().AllowHosts().Operations(kadm.OpAny))
	count := 0
	for _, r := range found {
		count, err = count+len(r.Described), cmp.Or(err, r.Err)
	}
	return t.has(count, err)
}

func writeMegabytes(ctx context.Context, t *trial) error {
	_, err := t.load(ctx, "stored", bulkPartitions, write(bulk(-1), int64(t.count)*1e6))
	return err
}

func readMegabytes(ctx context.Context, t *trial) error {
	_, err := t.load(ctx, "stored", 0, readOnce)
	return err
}

// readOnce is the load of one consumer that reads a topic from its start to its end.
func readOnce(ctx context.Context, t bench.Target) (*bench.Result, error) {
	return bench.Consume(ctx, bench.ConsumeOptions{Target: t})
}
