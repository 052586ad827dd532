package quorum

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
)

func TestRestoredDirectoryJoinsOnlyItsOwnCluster(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		originalNode := newTestNode(t, env.NewMem())
		original := ready(t, originalNode.open())
		registerAs(t, original, 2, 1)
		registerAs(t, original, 3, 1)
		backup := original.Image()
		start := func(id int32, point kafkaproto.Timestamp, join ...string) (*Quorum, error) {
			n := newListed(t, id)
			o := n.options(n.l)
			n.configure(&o, nil)
			o.Join = join
			o.Observer = len(join) > 0
			var err error
			if o.Restored, err = backup.Restored(controller.RestoreOptions{ForkedAt: point}); err != nil {
				t.Fatal(err)
			}
			q, err := Open(testContext(t), o)
			if err != nil {
				return nil, err
			}
			t.Cleanup(func() { _ = q.Close() })
			return ready(t, q), nil
		}
		must := func(q *Quorum, err error) *Quorum {
			if err != nil {
				t.Fatal(err)
			}
			return q
		}
		restored := must(start(4, 1000))
		late := must(start(2, 1000, restored.options.Advertise))
		registerAs(t, late, 2, 2)
		for name, c := range map[string]struct {
			id      int32
			point   kafkaproto.Timestamp
			cluster *Quorum
		}{
			"the original cluster":      {3, 1000, original},
			"another restore point":     {3, 2000, restored},
			"the broker has registered": {2, 1000, restored},
		} {
			if _, err := start(c.id, c.point, c.cluster.options.Advertise); !errors.Is(err, errForeignRestore) {
				t.Errorf("%s: %v", name, err)
			}
		}

		// A node without metadata does not report its restore point in its hello, so the metadata decides later.
		joined := &Quorum{options: late.options, fsm: original.fsm}
		if err := (&restoreGuard{q: joined}).admit(); !errors.Is(err, errForeignRestore) {
			t.Errorf("with the original's metadata: %v", err)
		}

		// Nodes that have served stay apart, even before they have replayed their metadata.
		if err := original.Close(); err != nil {
			t.Fatal(err)
		}
		original = originalNode.open()
		if got := original.stream.restores.stored; got != "none" {
			t.Errorf("the stored restore id is %q", got)
		}
		for caller, foreign := range map[*Quorum]bool{late: false, original: true, must(start(5, 1000)): true} {
			conn, _, err := caller.stream.dialPeer(restored.options.Advertise, "", purposeProbe, helloTimeout)
			if err == nil {
				_ = conn.Close()
			}
			if (err != nil) != foreign || foreign && !strings.Contains(err.Error(), "different restores") {
				t.Errorf("call of node %d: %v", caller.options.NodeID, err)
			}
		}
	})
}

func TestRestoredVoterNamesTheVoterThatWasNotRestored(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		original := ready(t, newTestNode(t, env.NewMem()).open())
		image, err := original.Image().Restored(controller.RestoreOptions{ForkedAt: 1000})
		if err != nil {
			t.Fatal(err)
		}
		nodes, list := newListedThree(t)
		ctx, cancel := context.WithCancel(t.Context())
		for i, n := range nodes {
			o := n.options(n.l)
			n.configure(&o, list)
			if i < 2 {
				o.ClusterID, o.Restored = "restored", image
			}
			n.startWith(ctx, o)
		}
		awaitLine(t, nodes[0].log, "node 3 at "+list[2]+" was not restored from the backup", 1)
		awaitLine(t, nodes[0].log, "restore the others with the same --timeline and --to", 1)
		cancel()
		for _, n := range nodes {
			if err := <-n.opened; err == nil {
				t.Errorf("node %d bootstrapped a cluster", n.id)
			}
		}
	})
}
