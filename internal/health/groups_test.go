package health

import (
	"fmt"
	"testing"
	"time"
)

func TestGroupFindings(t *testing.T) {
	stuck := GroupLag{Members: 1, Diagnosis: "stuck", Warning: true, Topic: "orders", Position: "orders:0"}
	hidden := stuck
	hidden.Topic = "secret"
	for _, c := range []struct {
		group GroupLag
		want  string
	}{
		{stuck, "group_lagging[group g: stuck; orders:0]"},
		{hidden, "group_lagging[group g: stuck]"},
		{GroupLag{Members: 1, Diagnosis: "unused offsets", Age: time.Hour, UnusedTopics: "old,secret"}, "group_offsets_unused[group g: old]"},
		{GroupLag{Members: 1, Diagnosis: "unused offsets", UnusedTopics: "secret"}, ""},
		{GroupLag{Diagnosis: "no members", Inactive: true}, "group_inactive[group g: no members]"},
		{GroupLag{Members: 1, Records: 3, Age: time.Hour}, "group_lagging[group g: lag 3, oldest unread record is 1h0m0s old]"},
		{GroupLag{Members: 1, Records: 3, Age: time.Second}, ""},
	} {
		c.group.Name = "g"
		fs := newFindings(Options{MayDescribe: func(_ Kind, name string) bool { return name != "secret" }})
		fs.checkGroups(&NodeStatus{Groups: []GroupLag{c.group}})
		got := ""
		for _, f := range fs.list(ClusterChecks) {
			got += fmt.Sprintf("%s%v", f.Check, f.Objects)
		}
		if got != c.want {
			t.Errorf("%+v: got %q, want %q", c.group, got, c.want)
		}
	}
}
