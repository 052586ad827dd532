package monitor

import (
	"strings"
	"testing"

	"github.com/streambus/streambus/health"
)

func TestReadStatus(t *testing.T) {
	for response, want := range map[string]health.NodeState{
		``:                            health.NodeUnknown, // an older release
		`{"state":"up","newField":1}`: health.NodeUp,
		`{"state":"up",`:              health.NodeUnreachable,
	} {
		if got := readStatus(strings.NewReader(response)); got.State != want {
			t.Errorf("%q: %s, want %s", response, got.State, want)
		}
	}
}
