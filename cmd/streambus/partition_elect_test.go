package main

import (
	"strings"
	"testing"

	"github.com/streambus/streambus/admin/operations"
)

func TestUncleanElectionOfAllListsOnlyOfflinePartitions(t *testing.T) {
	inHome(t)
	args := []string{"partition", "elect", "--all", "--type", "unclean", "--dry-run", "-b", fakeCluster(t, "online")}
	if out := must(t, "", args...); strings.Contains(out, "online") {
		t.Errorf("the table lists a partition that has a leader:\n%s", out)
	}
	if out := must(t, "", append(args, "-o", "json")...); !strings.Contains(out, `"topic": "online"`) {
		t.Errorf("the JSON lacks a partition:\n%s", out)
	}
	var table strings.Builder
	list := offlineElections{operations.Election{Topic: "offline", Leader: -1, Next: 2, Result: "elected"}}
	if err := list.WriteTable(&table); err != nil || !strings.Contains(table.String(), "offline") {
		t.Errorf("the table lacks an elected partition: %v\n%s", err, &table)
	}
}
