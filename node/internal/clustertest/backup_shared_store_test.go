package clustertest

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
)

func TestHealthNamesBrokersThatBackUpToAnotherStore(t *testing.T) {
	t.Parallel()
	const interval = 10 * time.Second
	for name, c := range map[string]struct {
		storeOf [4]int // by node
		want    []string
	}{
		"shared":      {},
		"one differs": {[4]int{3: 1}, []string{"3"}},
		"all differ":  {[4]int{2: 1, 3: 2}, []string{"2", "3"}},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			stores := []string{t.TempDir(), t.TempDir(), t.TempDir()}
			common := slices.Concat(healthSettings, []string{"backup.enable=true", "backup.omit.credentials=true", fmt.Sprint("backup.interval.ms=", interval.Milliseconds())})
			cluster := &healthCluster{t: t, firewall: firewall{Net: bubble.Net(t)}}
			for id := 1; id <= 3; id++ {
				cluster.disks[id] = env.NewMem()
				cluster.settings = append(slices.Clone(common), "remote.log.storage.url=file://"+stores[c.storeOf[id]])
				cluster.start(id)
				if id == 1 {
					common = append(common, "controller.quorum.bootstrap.servers="+clusterAddr(t, cluster.nodes[1]))
				}
			}
			time.Sleep(3 * interval) // two rounds, wherever in an interval the nodes have started
			for range 20 {
				report, err := cluster.nodes[1].Monitor.Report(t.Context(), health.Options{})
				failOn(t, err)
				var got []string
				for _, f := range report.Findings {
					if f.Check != "restore_point_late" {
						continue
					}
					for _, o := range f.Objects {
						got = append(got, o.Name)
					}
				}
				if !slices.Equal(got, c.want) {
					t.Fatalf("got nodes %v, want %v: %+v", got, c.want, report.Findings)
				}
				time.Sleep(1300 * time.Millisecond)
			}
		})
	}
}
