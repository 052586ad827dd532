package quorum

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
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

func TestEmptyReplacementIsNotAVoter(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes, quorums := openThreeNodes(t)
		for _, q := range quorums {
			ready(t, q)
		}
		_ = quorums[1].Close()
		_ = quorums[2].Close()
		survivor, voters := quorums[0], nodes[0].voters
		testwait.Until(t, "the quorum is lost", func() bool { return survivor.ExplainWait().Reason == reasonNoMajority })

		l, err := bubble.Net(t).Listen("tcp", voters[1].Address)
		if err != nil {
			t.Fatal(err)
		}
		o := newTestNode(t, env.NewMem()).options(l)
		o.NodeID = 2
		o.DirectoryID = [16]byte{99}
		o.Join = []string{voters[0].Address}
		replacement, err := Open(context.Background(), o)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = replacement.Close() })

		const cause = "new data directory"
		if w := survivor.ExplainWait(); w.Reason != reasonNoMajority || !strings.Contains(w.Detail.Error(), cause) {
			t.Errorf("%s: %v", w.Reason, w.Detail)
		}
		if _, err := survivor.CallBroker(2, "health", time.Second); err == nil || IsRejection(err) || !strings.Contains(err.Error(), cause) {
			t.Errorf("CallBroker: %v", err)
		}
	})
}

func TestMissingMetadataIsNotCreated(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		for _, mounted := range []bool{false, true} {
			o := newTestNode(t, env.NewMem()).options(bubble.Listen(t))
			o.MustExist = true
			if mounted {
				if err := makeDir(o.Env.FS.VFS(), o.Dir); err != nil {
					t.Fatal(err)
				}
			}
			_, openErr := Open(context.Background(), o)
			recoverErr := Recover(o, nil, func(Recovery) error { return nil })
			if names, _ := o.Env.FS.List(o.Dir); !errors.Is(openErr, ErrNoState) || !errors.Is(recoverErr, ErrNoState) || len(names) > 0 {
				t.Errorf("mounted=%t: Open: %v; Recover: %v; created %v", mounted, openErr, recoverErr, names)
			}
		}
	})
}
