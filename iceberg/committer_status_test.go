package iceberg

import (
	"errors"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/extension/icebergstatus"
)

func TestFirstFailedRoundIsReportedOnlyIfItWasSlow(t *testing.T) {
	for took, want := range map[time.Duration]icebergstatus.State{time.Second: icebergstatus.Running, time.Minute: icebergstatus.Failing} {
		c := &committer{}
		c.status.Store(&publishedStatus{Topic: icebergstatus.Topic{State: icebergstatus.Running}})
		c.publish(&round{topic: &topic{}, began: time.Unix(1, 0), report: icebergstatus.Round{Took: took, Err: errors.New("no response")}})
		if got := c.status.Load(); got.State != want || got.FailingSince.IsZero() != (want == icebergstatus.Running) {
			t.Errorf("after %v: %+v", took, got)
		}
	}
}

func TestEmptyCommitDoesNotEndAFailure(t *testing.T) {
	c := &committer{}
	c.status.Store(&publishedStatus{Topic: icebergstatus.Topic{State: icebergstatus.Failing, Error: "refused"}})
	c.publish(&round{topic: &topic{}, emptyCommit: true})
	if got := c.status.Load(); got.State != icebergstatus.Failing || got.Error != "refused" {
		t.Errorf("status: %+v", got)
	}
}
