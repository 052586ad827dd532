package health

import (
	"fmt"
	"testing"
)

func TestGroupFindings(t *testing.T) {
	stuck := GroupLag{State: "stuck", Diagnosis: "stuck: 7 unread", Topics: []string{"orders"}, Warning: true, Topic: "orders", Position: "orders:0"}
	counted := stuck
	counted.Topics = []string{"orders", "secret"}
	hidden := counted
	hidden.Topic = "secret"
	for _, c := range []struct {
		group GroupLag
		want  string
	}{
		{stuck, "group_lagging[group g: stuck: 7 unread; orders:0]"},
		{counted, "group_lagging[group g: stuck; orders:0]"},
		{hidden, "group_lagging[group g: stuck]"},
		{GroupLag{UnusedTopics: "old,secret"}, "group_offsets_unused[group g: old]"},
		{GroupLag{UnusedTopics: "secret"}, ""},
		{GroupLag{Diagnosis: "no members", Inactive: true}, "group_inactive[group g: no members]"},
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

func TestGroupsDecideTheStatusOnlyOnRequest(t *testing.T) {
	warning, undecided := GroupLag{Warning: true}, GroupLag{Undecided: true}
	for _, c := range []struct {
		groups []GroupLag
		want   string
	}{
		{nil, Healthy},
		{[]GroupLag{undecided, warning}, "warning"},
		{[]GroupLag{undecided}, "unknown"},
	} {
		cluster := &Cluster{Controller: 1, Nodes: []NodeStatus{{Groups: c.groups}}}
		cluster.Nodes[0].Node = Node{ID: 1, Broker: true, State: NodeUp}
		if r := Evaluate(cluster, Options{}); !r.Healthy {
			t.Errorf("%+v: by default, got %+v", c, r.Findings)
		}
		if r := Evaluate(cluster, Options{Groups: true}); r.Status != c.want {
			t.Errorf("%+v: got %+v", c, r.Findings)
		}
	}
}
