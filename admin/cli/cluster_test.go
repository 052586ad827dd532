package cli

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/streambus/streambus/admin/operations"
)

func TestTheClusterIsDescribedWithItsNodes(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(2), kfake.ClusterID("the-cluster"), kfake.SeedTopics(4, "a"), kfake.SeedTopics(1, "b"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	target := operations.Target{Bootstrap: c.ListenAddrs(), Timeout: 10 * time.Second}
	numbered(t, target, "b", 0, 5)
	d, err := operations.DescribeCluster(t.Context(), target, operations.DescribeClusterOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if d.ID != "the-cluster" || d.Quorum != nil || d.Totals.Topics != 2 || d.Totals.Partitions != 5 || len(d.Nodes) != 2 || d.Totals.Bytes == 0 {
		t.Fatalf("%+v", d)
	}
	leaders, bytes := 0, int64(0)
	for _, n := range d.Nodes {
		leaders, bytes = leaders+n.Leaders, bytes+*n.Bytes
		if n.State != operations.NodeUp || !slices.Equal(n.Roles, []string{"broker"}) {
			t.Errorf("%+v", n)
		}
	}
	if leaders != 5 || bytes != d.Totals.Bytes {
		t.Errorf("%d leaders, %d bytes: %+v", leaders, bytes, d)
	}
}
