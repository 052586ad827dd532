package recent

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
)

func TestTheLastLinesStay(t *testing.T) {
	var out bytes.Buffer
	h := NewHandler(slog.NewJSONHandler(&out, nil))
	log := slog.New(h).With("node", 1)
	log.Debug("not logged")
	log.Info("first")
	log.Warn("slow request", "api", "Produce")
	if lines := string(h.Lines()); strings.Count(lines, "\n") != 1 || !strings.Contains(lines, "msg=first node=1") {
		t.Errorf("kept: %s", lines)
	}
	long := strings.Repeat("x", 1000)
	for i := range 3000 {
		log.Info("line", "number", i, "text", long)
	}
	lines := h.Lines()
	if len(lines) > maxBytes || len(lines) < maxBytes/2 || !bytes.Contains(lines, []byte("node=1 number=2999")) || !bytes.HasPrefix(lines, []byte("time=")) {
		t.Errorf("%d bytes, which begin with %.40s", len(lines), lines)
	}
	if strings.Count(out.String(), "\n") != 3002 {
		t.Error("the log itself is not whole")
	}
}
