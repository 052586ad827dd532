package quorum

import (
	"context"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/bubble"
	"github.com/streambus/streambus/internal/testwait"
)

func TestWaitNamesItsReason(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes, quorums := openThreeNodes(t)
		for _, q := range quorums {
			ready(t, q)
		}
		_ = quorums[2].Close()
		back, err := Open(context.Background(), nodes[2].options(bubble.Listen(t))) // the others still dial its previous address
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = back.Close() })
		awaitReason := func(reason string) {
			t.Helper()
			testwait.Until(t, reason, func() bool {
				w := back.ExplainWait()
				if strings.Contains(w.Detail.Error(), "cluster recover") {
					t.Fatal(w.Detail)
				}
				return w.Reason == reason
			})
		}
		awaitReason(reasonNotReached)
		_ = quorums[0].Close()
		_ = quorums[1].Close()
		awaitReason(reasonNoMajority)
	})
}
