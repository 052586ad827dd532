package partition

import (
	"slices"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log"
)

// A follower that mistook its leader's retention for an explicit deletion would rewrite its files to meet the deletion
// deadline.
func TestFollowersDistinguishRetentionFromDeleteRecords(t *testing.T) {
	t.Parallel()
	for limit, expired := range map[string]bool{"0": true, "1000000": false} {
		testwait.Run(t, "retention.bytes="+limit, func(t *testing.T) {
			c := startCluster(t, "always")
			id := part(c.topic("t", 1, "retention.ms", "-1", "retention.bytes", limit), 0)
			c.mustProduce(id, "a")
			c.mustProduce(part(c.topic("stays", 1, "retention.ms", "-1"), 0), "b")
			c.equal(id)
			var err error
			if expired {
				err = c.nodes[1].engine.Retain()
			} else {
				_, err = c.on(1, id).DeleteRecords(1)
			}
			if err != nil {
				t.Fatal(err)
			}
			testwait.Until(t, "log start", func() bool { return c.on(2, id).log().Ends().Start == 1 })
			c.nodes[2].close()
			keys, err := log.DumpIndex(c.nodes[2].mem, "data", 1000)
			if err != nil {
				t.Fatal(err)
			}
			if got := slices.ContainsFunc(keys, func(k log.IndexKey) bool { return strings.Contains(k.Value, "only expired true") }); got != expired {
				t.Errorf("the follower has a file with only expired records: %v, want %v", got, expired)
			}
		})
	}
}
