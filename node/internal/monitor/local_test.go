package monitor

import (
	"testing"
	"time"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestBackupStaysLateUntilARoundIsOnTime(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		cfg, _, err := config.Load(config.Sources{Set: []string{"backup.enable=true", "remote.log.storage.url=file:///store"}})
		if err != nil {
			t.Fatal(err)
		}
		l := newLocal(t.Context(), "test", time.Now())
		l.Attach(Sources{Env: env.System(), Config: cfg})
		events := l.ObserveBackup(backup.Events{Done: func(time.Time, int64) {}})
		for i, round := range []struct {
			pause, took time.Duration
			late        bool
		}{
			{0, time.Second, false}, {0, 200 * time.Second, false}, {0, 200 * time.Second, true}, {0, 200 * time.Second, true},
			{0, time.Minute, false},
			{time.Hour, time.Second, false}, // after an outage
		} {
			time.Sleep(round.pause)
			due := time.Now()
			time.Sleep(round.took)
			events.Done(due, 0)
			got := l.backupStatus(l.sources.Load())
			if (got.LateRoundMs > 0) != round.late {
				t.Errorf("after round %d: %+v", i, got)
			}
		}
	})
}
