package compat

import (
	"encoding/json"
	"fmt"
	"html"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

var (
	rowOfPage  = regexp.MustCompile(`(?s)<tr>(.*?)</tr>`)
	cellOfRow  = regexp.MustCompile(`(?s)<t[dh][^>]*>(.*?)</t[dh]>`)
	tagOfPage  = regexp.MustCompile(`(?s)<svg.*?</svg>|<[^>]*>`)
	spaceInRow = strings.NewReplacer(",", "", "\n", "")
)

// rows returns the rows of a page's tables that have a text as a cell, each as the texts of its cells.
func (b *broker) rows(path, with string) (found [][]string) {
	b.t.Helper()
	for _, row := range rowOfPage.FindAllStringSubmatch(b.call("GET", path, ""), -1) {
		var cells []string
		for _, cell := range cellOfRow.FindAllStringSubmatch(row[1], -1) {
			cells = append(cells, strings.TrimSpace(spaceInRow.Replace(html.UnescapeString(tagOfPage.ReplaceAllString(cell[1], "")))))
		}
		if slices.Contains(cells, with) {
			found = append(found, cells)
		}
	}
	return found
}

// described is what the command line prints of a topic or a group.
func described[T any](b *broker, command ...string) (one T) {
	b.t.Helper()
	out, err := exec.Command(b.program, append(command, "-b", b.addr, "-o", "json")...).Output()
	var list []T
	if err == nil {
		err = json.Unmarshal(out, &list)
	}
	if err != nil || len(list) != 1 {
		b.t.Fatalf("%s: %v %s", command, err, out)
	}
	return list[0]
}

// Transaction markers occupy offsets but are never consumed. The console and the CLI must count them the same way.
func TestConsoleNumbersMatchCLI(t *testing.T) {
	parallel(t)
	notKafka(t)
	b := startBroker(t)
	createTopic(t, b, "orders", 2)
	client := openClient(t, b, kgo.TransactionalID("t"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for i := range 5 {
		if err := client.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Partition: int32(i % 2), Value: []byte("x")}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		if err := client.EndTransaction(t.Context(), kgo.TryCommit); err != nil {
			t.Fatal(err)
		}
	}
	offsets := kadm.Offsets{}
	offsets.AddOffset("orders", 0, 2, -1)
	offsets.AddOffset("orders", 1, 0, -1)
	if err := kadm.NewClient(openClient(t, b)).CommitAllOffsets(t.Context(), "billing", offsets); err != nil {
		t.Fatal(err)
	}
	topic := described[struct {
		Partitions []struct{ Start, End int64 }
	}](b, "topic", "describe", "orders")
	records := int64(0)
	for _, p := range topic.Partitions {
		records += p.End - p.Start
	}
	if got := b.rows("/topics", "orders"); len(got) != 1 || got[0][3] != fmt.Sprint(len(topic.Partitions)) || got[0][5] != fmt.Sprint(records) || records == 0 {
		t.Errorf("Topics has %q, and the command %+v", got, topic)
	}
	group := described[struct {
		TotalLag    int64
		MemberCount int
		State       string
		Partitions  []struct{ Partition, Committed, LogEnd, Lag int64 }
	}](b, "group", "describe", "billing")
	if got := b.rows("/groups", "billing"); len(got) != 1 || got[0][3] != group.State || got[0][4] != fmt.Sprint(group.MemberCount) || got[0][6] != fmt.Sprint(group.TotalLag) {
		t.Errorf("Groups has %q, and the command %+v", got, group)
	}
	got := b.rows("/group?name=billing", "orders")
	for i, p := range group.Partitions {
		if want := []string{"orders", fmt.Sprint(p.Partition), fmt.Sprint(p.Committed), fmt.Sprint(p.LogEnd), fmt.Sprint(p.Lag)}; len(got) != 2 || !slices.Equal(got[i][:5], want) {
			t.Errorf("the group's page has %q, and the command %q", got, want)
		}
	}
	if group.TotalLag != 4 {
		t.Errorf("the lag is %d, want the 4 records that were not read", group.TotalLag)
	}
}
