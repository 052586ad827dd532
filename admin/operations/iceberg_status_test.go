package operations

import (
	"errors"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/extension/icebergstatus"
)

func TestIcebergStatusErrors(t *testing.T) {
	for state, fails := range map[icebergstatus.State]bool{"starting": false, "running": false, "failing": true, "unknown": true, "of a newer release": true} {
		if err := (IcebergTopics{{State: state}}).Err(); (err != nil) != fails {
			t.Errorf("state %s: %v", state, err)
		}
	}
	if (IcebergTopics{{State: icebergstatus.Running, MaintenanceError: "denied"}}).Err() == nil {
		t.Error("failed maintenance is not an error")
	}
	if err := (IcebergTopics{{State: icebergstatus.Failing, Committer: 4}}).Err(); !strings.Contains(err.Error(), "broker 4") {
		t.Errorf("the error does not name the committer: %v", err)
	}
	_, err := IcebergStatus(t.Context(), Target{Bootstrap: []string{"127.0.0.1:0"}}, IcebergStatusOptions{Topics: []string{""}})
	if _, ok := errors.AsType[*UsageError](err); !ok {
		t.Errorf("an empty name: %v", err)
	}
}
