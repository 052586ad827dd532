package cli

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/streambus/streambus/admin/operations"
)

// table returns the output of Print in table format.
func table(t *testing.T, v Printable) string {
	t.Helper()
	var out bytes.Buffer
	if err := Print(&out, Table, v); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

// golden compares text, ignoring its indentation in the test.
func golden(t *testing.T, got, want string) {
	t.Helper()
	want = strings.ReplaceAll(strings.TrimPrefix(want, "\n"), "\t", "")
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

// reset commits offsets and fails the test if it can't.
func reset(t *testing.T, target operations.Target, group string, to operations.ResetTo, topics ...string) *operations.OffsetReset {
	t.Helper()
	selections, err := operations.ParseSelections(topics)
	if err != nil {
		t.Fatal(err)
	}
	r, err := operations.ResetOffsets(t.Context(), target, operations.ResetOffsetsOptions{Groups: []string{group}, Topics: selections, To: to, Execute: true})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestLagIsLogEndMinusCommittedOffset(t *testing.T) {
	target := fake(t, kfake.SeedTopics(2, "orders"), kfake.SeedTopics(1, "pay"))
	numbered(t, target, "orders", 0, 10)
	numbered(t, target, "orders", 1, 7)
	numbered(t, target, "pay", 0, 3)
	reset(t, target, "g", operations.ResetTo{Offset: "4"}, "orders")
	reset(t, target, "g", operations.ResetTo{Latest: true}, "pay")
	list, err := operations.DescribeGroups(t.Context(), target, operations.DescribeGroupsOptions{Groups: []string{"g"}, View: operations.GroupOffsets})
	if err != nil {
		t.Fatal(err)
	}
	golden(t, table(t, WithTable(list, WriteGroupDescriptions)), `
	group g  classic  Empty  members 0  coordinator 0
	TOPIC   PARTITION  COMMITTED  LOG-END  LAG  MEMBER  HOST  CLIENT-ID
	orders  0          4          10       6    -       -     -
	orders  1          4          7        3    -       -     -
	pay     0          3          3        0    -       -     -
	total lag 9
	diagnosis: unknown: the broker is Apache Kafka or an older release
	`)
	list, err = operations.DescribeGroups(t.Context(), target, operations.DescribeGroupsOptions{All: true, View: operations.GroupState})
	if err != nil || len(list) != 1 || list[0].Members != nil || list[0].Partitions != nil {
		t.Fatalf("%+v, %v", list, err)
	}
	if got := table(t, WithTable(list, WriteGroupDescriptions)); !strings.HasPrefix(got, "GROUP  TYPE     STATE  ASSIGNOR  MEMBERS  COORDINATOR\ng      classic  Empty  -         0        0 (127.0.0.1:") {
		t.Errorf("states:\n%s", got)
	}
}

func TestLagNamesPartitionsWithoutACommittedOffset(t *testing.T) {
	target := fake(t, kfake.SeedTopics(3, "orders"), kfake.SeedTopics(1, "other"))
	numbered(t, target, "orders", 0, 100)
	numbered(t, target, "orders", 1, 10)
	numbered(t, target, "other", 0, 5)
	reset(t, target, "g", operations.ResetTo{Offset: "3"}, "orders:1")
	reset(t, target, "h", operations.ResetTo{Offset: "3"}, "other")
	o := operations.DescribeGroupsOptions{Groups: []string{"g", "h"}, View: operations.GroupOffsets}
	list, err := operations.DescribeGroups(t.Context(), target, o)
	if err != nil {
		t.Fatal(err)
	}
	golden(t, table(t, WithTable(list[:1], WriteGroupDescriptions)), `
	group g  classic  Empty  members 0  coordinator 0
	TOPIC   PARTITION  COMMITTED  LOG-END  LAG  MEMBER  HOST  CLIENT-ID
	orders  0          -          100      -    -       -     -
	orders  1          3          10       7    -       -     -
	total lag 7
	the total excludes 1 of 2 partitions that have no committed offset or no end offset
	diagnosis: unknown: the broker is Apache Kafka or an older release
	`)
	summaries := operations.GroupList{{Group: "g"}, {Group: "h"}}
	summaries.AddDetails(t.Context(), target)
	if got := table(t, WithTable(summaries, WriteGroupList)); !strings.Contains(got, " 7+   unknown: the broker is Apache Kafka") || !strings.Contains(got, " 2    unknown") {
		t.Errorf("want the lags 7+ and 2:\n%s", got)
	}
	o.CountOffsets = true
	if list, err = operations.DescribeGroups(t.Context(), target, o); err != nil || len(list[0].Partitions) != 1 {
		t.Errorf("Kafka's tools list only the committed partition: %+v, %v", list, err)
	}
}

func TestMissingGroupReturnsErrorWithPartialResult(t *testing.T) {
	target := fake(t, kfake.SeedTopics(1, "a"))
	reset(t, target, "g", operations.ResetTo{Earliest: true}, "a")
	list, err := operations.DescribeGroups(t.Context(), target, operations.DescribeGroupsOptions{Groups: []string{"nope", "g", "g"}, View: operations.GroupOffsets})
	if len(list) != 1 || !errors.Is(err, kerr.GroupIDNotFound) || !strings.Contains(err.Error(), "describe group nope: GROUP_ID_NOT_FOUND") {
		t.Errorf("describe: %+v, %v", list, err)
	}
	deleted, err := operations.DeleteGroups(t.Context(), target, operations.DeleteGroupsOptions{Groups: []string{"g", "nope"}})
	if !errors.Is(err, kerr.GroupIDNotFound) || !slices.Equal(deleted.Deleted, []string{"g"}) {
		t.Errorf("delete: %+v, %v", deleted, err)
	}
	deleted, err = operations.DeleteGroups(t.Context(), target, operations.DeleteGroupsOptions{Groups: []string{"g"}, IfExists: true})
	if err != nil {
		t.Fatal(err)
	}
	golden(t, table(t, WithTable(deleted, WriteDeletedGroups)), "group g does not exist\n")
}

func TestOffsetsAreResetAsKafkaDoes(t *testing.T) {
	target := fake(t, kfake.SeedTopics(2, "a"))
	numbered(t, target, "a", 0, 10) // at 1000..1009 ms
	numbered(t, target, "a", 1, 4)
	if _, err := operations.DeleteRecords(t.Context(), target, operations.DeleteRecordsOptions{Topic: "a", Offsets: map[int32]int64{0: 2}}); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		to       operations.ResetTo
		want     [2]int64
		warnings int
	}{
		{operations.ResetTo{Earliest: true}, [2]int64{2, 0}, 0},
		{operations.ResetTo{Latest: true}, [2]int64{10, 4}, 0},
		{operations.ResetTo{Current: true}, [2]int64{5, 4}, 0}, // partition 1 has no committed offset
		{operations.ResetTo{Offset: "3"}, [2]int64{3, 3}, 0},
		{operations.ResetTo{Offset: "7"}, [2]int64{7, 4}, 1},
		{operations.ResetTo{Offset: "-1"}, [2]int64{2, 0}, 2},
		{operations.ResetTo{Datetime: "1970-01-01T00:00:01.003"}, [2]int64{3, 3}, 0},
		{operations.ResetTo{Datetime: "1970-01-01T01:00:01.006+01:00"}, [2]int64{6, 4}, 1},
		{operations.ResetTo{Datetime: "1009"}, [2]int64{9, 4}, 1},
		{operations.ResetTo{Duration: "PT0S"}, [2]int64{10, 4}, 2},
		{operations.ResetTo{Duration: "P36500D"}, [2]int64{2, 0}, 0},
	} {
		reset(t, target, "g", operations.ResetTo{Offset: "5"}, "a:0")
		r, err := operations.ResetOffsets(t.Context(), target, operations.ResetOffsetsOptions{
			Groups: []string{"g"}, Topics: []operations.PartitionSelection{{Topic: "a"}}, To: c.to, AsKafka: true,
		})
		if err != nil || len(r.Offsets) != 2 || r.Executed {
			t.Fatalf("%+v: %+v, %v", c.to, r, err)
		}
		if got := [2]int64{r.Offsets[0].Offset, r.Offsets[1].Offset}; got != c.want || len(r.Warnings()) != c.warnings {
			t.Errorf("%+v: got %v, warnings %q, want %v and %d", c.to, got, r.Warnings(), c.want, c.warnings)
		}
	}
}

func TestShiftRequiresCommittedOffset(t *testing.T) {
	target := fake(t, kfake.SeedTopics(2, "a"))
	numbered(t, target, "a", 0, 10)
	reset(t, target, "g", operations.ResetTo{Offset: "5"}, "a:0")
	for by, want := range map[string]int64{"3": 8, "-2": 3, "100": 10, "-100": 0} {
		reset(t, target, "g", operations.ResetTo{Offset: "5"}, "a:0")
		if r := reset(t, target, "g", operations.ResetTo{ShiftBy: by}, "a:0"); r.Offsets[0].Offset != want {
			t.Errorf("by %s: %+v", by, r.Offsets)
		}
	}
	_, err := operations.ResetOffsets(t.Context(), target, operations.ResetOffsetsOptions{
		Groups: []string{"g"}, Topics: []operations.PartitionSelection{{Topic: "a"}}, To: operations.ResetTo{ShiftBy: "1"}, Execute: true,
	})
	if err == nil || !strings.Contains(err.Error(), "a:1: no committed offset") {
		t.Errorf("got %v", err)
	}
}

func TestResetOfAllTopicsCoversPartitionsWithoutOffset(t *testing.T) {
	target := fake(t, kfake.SeedTopics(2, "a", "unread"))
	numbered(t, target, "a", 0, 10)
	numbered(t, target, "a", 1, 4)
	reset(t, target, "g", operations.ResetTo{Offset: "5"}, "a:0")
	file := filepath.Join(t.TempDir(), "saved.csv")
	const saved = "a,1,none\na,0,5\n"
	if err := os.WriteFile(file, []byte(saved), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		to               operations.ResetTo
		asKafka, execute bool
		want             string // empty: an error
	}{
		{operations.ResetTo{Latest: true}, true, false, "a,0,10\n"},
		{operations.ResetTo{File: file}, true, false, ""},
		{operations.ResetTo{ShiftBy: "1"}, false, true, "a,0,6\na,1,none\n"},
		{operations.ResetTo{Latest: true}, false, true, "a,0,10\na,1,4\n"},
		{operations.ResetTo{File: file}, false, true, "a,0,5\na,1,none\n"},
		{operations.ResetTo{Current: true}, false, false, "a,0,5\na,1,none\n"},
	} {
		r, err := operations.ResetOffsets(t.Context(), target, operations.ResetOffsetsOptions{Groups: []string{"g"}, AllTopics: c.to.File == "", To: c.to, AsKafka: c.asKafka, Execute: c.execute})
		if (err != nil) != (c.want == "") {
			t.Fatalf("%+v: %v", c, err)
		}
		if err == nil {
			golden(t, table(t, WithTable(r, operations.WriteResetCSV)), c.want)
		}
	}
}

func TestADryRunCommitsNothing(t *testing.T) {
	target := fake(t, kfake.SeedTopics(1, "a"))
	numbered(t, target, "a", 0, 10)
	reset(t, target, "g", operations.ResetTo{Offset: "5"}, "a")
	o := operations.ResetOffsetsOptions{Groups: []string{"g"}, AllTopics: true, To: operations.ResetTo{Earliest: true}}
	for _, execute := range []bool{false, true} {
		o.Execute = execute
		r, err := operations.ResetOffsets(t.Context(), target, o)
		if err != nil || *r.Offsets[0].Before != 5 || r.Offsets[0].Offset != 0 {
			t.Errorf("execute %v: %+v, %v", execute, r, err)
		}
	}
	if r, err := operations.ResetOffsets(t.Context(), target, o); err != nil || *r.Offsets[0].Before != 0 {
		t.Errorf("afterwards: %+v, %v", r, err)
	}
}

func TestAnExportIsReadBack(t *testing.T) {
	target := fake(t, kfake.SeedTopics(2, "a"))
	numbered(t, target, "a", 0, 10)
	numbered(t, target, "a", 1, 10)
	reset(t, target, "g", operations.ResetTo{Offset: "5"}, "a:0")
	reset(t, target, "g", operations.ResetTo{Offset: "6"}, "a:1")
	reset(t, target, "h", operations.ResetTo{Offset: "7"}, "a:1")
	for _, c := range []struct {
		groups []string
		csv    string
	}{
		{[]string{"g"}, "a,0,5\na,1,6\n"},
		{[]string{"h", "g"}, "g,a,0,5\ng,a,1,6\nh,a,0,none\nh,a,1,7\n"},
	} {
		o := operations.ResetOffsetsOptions{Groups: c.groups, AllTopics: true, To: operations.ResetTo{Current: true}}
		r, err := operations.ResetOffsets(t.Context(), target, o)
		if err != nil {
			t.Fatal(err)
		}
		golden(t, table(t, WithTable(r, operations.WriteResetCSV)), c.csv)
		file := filepath.Join(t.TempDir(), "plan.csv")
		if err := os.WriteFile(file, []byte(c.csv), 0o600); err != nil {
			t.Fatal(err)
		}
		again, err := operations.ResetOffsets(t.Context(), target, operations.ResetOffsetsOptions{Groups: c.groups, To: operations.ResetTo{File: file}})
		if err != nil || table(t, WithTable(again, WriteOffsetReset)) != table(t, WithTable(r, WriteOffsetReset)) {
			t.Errorf("%v: %v", c.groups, err)
		}
	}
}

func TestOffsetsOfAPartitionAreDeleted(t *testing.T) {
	target := fake(t, kfake.SeedTopics(2, "a"))
	reset(t, target, "g", operations.ResetTo{Latest: true}, "a")
	deleted, err := operations.DeleteGroupOffsets(t.Context(), target, "g", []operations.PartitionSelection{{Topic: "a", Partitions: []int32{1}}, {Topic: "nope"}})
	if !errors.Is(err, kerr.UnknownTopicOrPartition) {
		t.Errorf("the topic that is not there: %v", err)
	}
	golden(t, table(t, WithTable(deleted, WriteDeletedOffsets)), "TOPIC  PARTITION  STATUS\na      1          deleted\n")
	list, err := operations.DescribeGroups(t.Context(), target, operations.DescribeGroupsOptions{Groups: []string{"g"}, View: operations.GroupOffsets})
	if err != nil || len(list[0].Partitions) != 1 || list[0].Partitions[0].Partition != 0 {
		t.Errorf("left: %+v, %v", list, err)
	}
}

func TestAnActiveGroupIsNotReset(t *testing.T) {
	target := fake(t, kfake.SeedTopics(1, "a"))
	numbered(t, target, "a", 0, 1)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	member := startMember(ctx, t, target, ConsumeGroupOptions{Group: "g", Topics: []string{"a"}})
	member.line(t)
	_, err := operations.ResetOffsets(t.Context(), target, operations.ResetOffsetsOptions{
		Groups: []string{"g"}, Topics: []operations.PartitionSelection{{Topic: "a"}}, To: operations.ResetTo{Latest: true}, Execute: true,
	})
	if err == nil || !strings.Contains(err.Error(), "reset offsets of group g: the group must be inactive, but its state is Stable with 1 members") {
		t.Errorf("got %v", err)
	}
	list, err := operations.DescribeGroups(t.Context(), target, operations.DescribeGroupsOptions{Groups: []string{"g"}, View: operations.GroupMembers})
	if err != nil || len(list[0].Members) != 1 || !slices.Equal(list[0].Members[0].Assignment["a"], []int32{0}) {
		t.Fatalf("%+v, %v", list, err)
	}
	if got := table(t, WithTable(list, WriteGroupDescriptions)); !strings.HasSuffix(got, "  1           a:0\n") {
		t.Errorf("members:\n%s", got)
	}
	stop()
	if err := member.end(); err != nil {
		t.Error(err)
	}
	reset(t, target, "g", operations.ResetTo{Latest: true}, "a")
}
