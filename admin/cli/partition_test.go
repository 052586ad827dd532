package cli

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/streambus/streambus/admin/operations"
)

func TestPartitionsAreListedWithOffsetsAndSizes(t *testing.T) {
	target := fake(t, kfake.SeedTopics(2, "b"), kfake.SeedTopics(1, "a"))
	numbered(t, target, "b", 1, 5)
	list, err := operations.DescribePartitions(t.Context(), target, nil)
	if err != nil {
		t.Fatal(err)
	}
	var rows []string
	for _, p := range list {
		rows = append(rows, fmt.Sprintf("%s:%d %d..%d..%d", p.Topic, p.Partition, *p.Start, *p.Stable, *p.End))
	}
	if got := strings.Join(rows, ", "); got != "a:0 0..0..0, b:0 0..0..0, b:1 0..5..5" {
		t.Errorf("got %s", got)
	}
	if list[2].Size == nil || *list[2].Size == 0 || len(list[2].States) != 1 {
		t.Errorf("size: %+v", list[2])
	}
	some, err := operations.DescribePartitions(t.Context(), target, []operations.PartitionSelection{{Topic: "b", Partitions: []int32{1, 7}}, {Topic: "nope"}})
	if len(some) != 1 || !errors.Is(err, kerr.UnknownTopicOrPartition) || !strings.Contains(err.Error(), "describe partitions: topic b has no partition 7") {
		t.Errorf("%+v, %v", some, err)
	}
	if got := table(t, WithTable(some, WritePartitionDetails)); !strings.HasPrefix(got, "partition           b:1\nleader              0\n") ||
		!strings.Contains(got, "\nlast stable offset  5\nhigh watermark      5\nREPLICA  STATE            LAG  WRITTEN  FLUSHED  SIZE  DIRECTORY\n0        leader, in sync  0    -        -        ") {
		t.Errorf("got\n%s", got)
	}
}

func TestProducersOfAPartitionAreListed(t *testing.T) {
	target := fake(t, kfake.SeedTopics(1, "a"))
	numbered(t, target, "a", 0, 3)
	list, err := operations.ListProducers(t.Context(), target, []operations.PartitionSelection{{Topic: "a"}, {Topic: "nope"}})
	if !errors.Is(err, kerr.UnknownTopicOrPartition) {
		t.Errorf("the topic that is not there: %v", err)
	}
	if got := table(t, WithTable(list, WritePartitionProducers)); !strings.HasPrefix(got, "TOPIC  PARTITION  PRODUCER") {
		t.Errorf("got\n%s", got)
	}
	if _, err := operations.ListProducers(t.Context(), target, nil); !isUsage(err) {
		t.Errorf("nothing selected: %v", err)
	}
}

func TestTheOldestRecordsAreDeleted(t *testing.T) {
	target := fake(t, kfake.SeedTopics(2, "a"))
	numbered(t, target, "a", 0, 10)
	numbered(t, target, "a", 1, 4)
	deleteRecords := func(o operations.DeleteRecordsOptions, want string) {
		t.Helper()
		o.Topic = "a"
		d, err := operations.DeleteRecords(t.Context(), target, o)
		if err != nil {
			t.Fatal(err)
		}
		golden(t, table(t, WithTable(d, WriteDeletedRecords)), "PARTITION  START-BEFORE  START  END  DELETED\n"+want)
	}
	deleteRecords(operations.DeleteRecordsOptions{Offsets: map[int32]int64{0: 5}, DryRun: true}, "0          0             5      10   5\n")
	deleteRecords(operations.DeleteRecordsOptions{Offsets: map[int32]int64{0: 3}}, "0          0             3      10   3\n")
	deleteRecords(operations.DeleteRecordsOptions{Offsets: map[int32]int64{0: 1}}, "0          3             3      10   0\n")
	deleteRecords(operations.DeleteRecordsOptions{Before: time.UnixMilli(1005)}, "0          3             5      10   2\n1          0             4      4    4\n")
	deleteRecords(operations.DeleteRecordsOptions{Offsets: map[int32]int64{0: -1}}, "0          5             10     10   5\n")
	for want, o := range map[string]operations.DeleteRecordsOptions{
		"offset 11 is past the end offset 10": {Topic: "a", Offsets: map[int32]int64{0: 11}},
		"topic a has no partition 2":          {Topic: "a", Offsets: map[int32]int64{2: 1}},
		"UNKNOWN_TOPIC_OR_PARTITION":          {Topic: "nope", Offsets: map[int32]int64{0: 1}},
		"specify exactly one of":              {Topic: "a"},
	} {
		if _, err := operations.DeleteRecords(t.Context(), target, o); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want %q", o, err, want)
		}
	}
	for _, bad := range []string{"x", "0", "0:", "0:-2", "-1:5", "0:1:2"} {
		if _, err := operations.ParseDeleteOffsets([]string{bad}); !isUsage(err) {
			t.Errorf("%q: %v", bad, err)
		}
	}
	if _, err := operations.ParseDeleteOffsets([]string{"0:1", "0:end"}); !isUsage(err) {
		t.Errorf("a partition twice: %v", err)
	}
}

func TestTopicsAreAltered(t *testing.T) {
	target := fake(t, kfake.SeedTopics(2, "a"))
	o := operations.AlterTopicOptions{Name: "a", Partitions: 4, Configs: []string{"retention.ms=1000"}, DryRun: true}
	for _, o.DryRun = range []bool{true, false} {
		if _, err := operations.AlterTopic(t.Context(), target, o); err != nil {
			t.Fatal(err)
		}
		d, err := operations.DescribeTopics(t.Context(), target, []string{"a"})
		if err != nil || (len(d[0].Partitions) == 4) == o.DryRun || (d[0].Configs["retention.ms"] == "1000") == o.DryRun {
			t.Errorf("dry run %v: %+v, %v", o.DryRun, d, err)
		}
	}
	altered, err := operations.AlterTopic(t.Context(), target, operations.AlterTopicOptions{Name: "a", DeleteConfigs: []string{"retention.ms"}})
	if err != nil {
		t.Fatal(err)
	}
	golden(t, table(t, WithTable(altered, WriteAlteredTopic)), `
	changed topic a
	KEY           CHANGE  VALUE  BEFORE
	retention.ms  unset   -      1000
	`)
	if _, err := operations.AlterTopic(t.Context(), target, operations.AlterTopicOptions{Name: "a", Partitions: 3}); !errors.Is(err, kerr.InvalidPartitions) {
		t.Errorf("fewer partitions: %v", err)
	}
	if _, err := operations.AlterTopic(t.Context(), target, operations.AlterTopicOptions{Name: "nope", Partitions: 3}); !errors.Is(err, kerr.UnknownTopicOrPartition) {
		t.Errorf("no such topic: %v", err)
	}
	for _, bad := range []operations.AlterTopicOptions{
		{Name: "a"}, {Name: "a", Partitions: -1}, {Name: "a", Configs: []string{"x"}},
		{Name: "a", Configs: []string{"x=1"}, DeleteConfigs: []string{"x"}},
	} {
		if _, err := operations.AlterTopic(t.Context(), target, bad); !isUsage(err) {
			t.Errorf("%+v: %v", bad, err)
		}
	}
}

func TestDeleteRecordsDryRunChecksCleanupPolicy(t *testing.T) {
	target := fake(t, kfake.SeedTopics(1, "a"))
	numbered(t, target, "a", 0, 3)
	for policy, want := range map[string]error{"compact": kerr.PolicyViolation, "compact,delete": nil} {
		mustAlter(t, target, operations.ConfigResource{Kind: "topic", Name: "a"}, operations.ConfigSet, "cleanup.policy="+policy)
		_, err := operations.DeleteRecords(t.Context(), target, operations.DeleteRecordsOptions{Topic: "a", Offsets: map[int32]int64{0: 2}, DryRun: true})
		if !errors.Is(err, want) {
			t.Errorf("%s: %v", policy, err)
		}
	}
}
