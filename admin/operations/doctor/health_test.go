package doctor

import (
	"testing"

	"github.com/streambus/streambus/internal/health"
)

func TestShareOfSyncsIsShownForBrokersThatReportIt(t *testing.T) {
	got := reportFindings(&health.Report{Nodes: []health.Node{{ID: 1}, {ID: 2, SyncWait: &health.SyncWait{Percent: 30}}}})
	if len(got) != 1 || got[0].What != "produce time that waits for syncs: 30% on broker 2" {
		t.Errorf("%+v", got)
	}
}
