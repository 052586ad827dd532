package quorum

import (
	"log/slog"
	"strings"
	"testing"
	"time"
)

func TestUnreachablePeerIsLoggedOnlyAfterTheStart(t *testing.T) {
	var out strings.Builder
	now := time.Now()
	l := newRaftLogger(slog.New(slog.NewTextHandler(&out, nil)), &repeatLimiter{now: func() time.Time { return now }}, func() bool { return false })
	l.Error("failed to heartbeat to", "peer", "node-3")
	if out.Len() > 0 {
		t.Errorf("during the start: %s", &out)
	}
	l.Error("failed to commit logs")
	now = now.Add(startGrace)
	l.Error("failed to heartbeat to", "peer", "node-3")
	for _, want := range []string{`ERROR msg="failed to commit logs"`, `WARN msg="failed to heartbeat to"`} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%s is not in %s", want, &out)
		}
	}
}
