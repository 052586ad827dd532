package clustertest

import (
	"fmt"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// minuteAhead is a clock that is set wrong.
type minuteAhead struct{ env.Clock }

func (c minuteAhead) Now() time.Time { return c.Clock.Now().Add(time.Minute) }

// Secured brokers without a cluster secret read each other's clocks over the inter-broker listener.
func TestHealthNamesNodeWithClockSkew(t *testing.T) {
	t.Parallel()
	for name, security := range map[string][]string{
		"cluster listener":      nil,
		"inter-broker listener": append(withTLS(t), enforceACLs, "allow.everyone.if.no.acl.found=true"),
	} {
		bubble.Run(t, name, func(t *testing.T) {
			controller := startNode(t, env.NewMem(), "node.id=100", "process.roles=controller", "listeners=CONTROLLER://127.0.0.1:0")
			settings := append(security, "process.roles=broker", "controller.quorum.bootstrap.servers="+clusterAddr(t, controller))
			correct := startNode(t, env.NewMem(), append(settings, "node.id=1")...)
			e := bubble.Env(t)
			e.FS = env.NewMem()
			e.Clock = minuteAhead{e.Clock}
			skewed, err := tryNodeIn(t, e, append(settings, "node.id=2")...)
			failOn(t, err)
			t.Cleanup(func() { stopNode(t, skewed) })
			for _, from := range []*Node{correct, skewed} {
				testwait.NoError(t, func() error {
					report, err := from.Monitor.Report(t.Context(), health.Options{})
					failOn(t, err)
					for _, f := range report.Findings {
						if f.Check == "clock_skew" && f.Count == 1 && f.Objects[0].Name == "2" {
							return nil
						}
					}
					return fmt.Errorf("node %d reports %+v", from.ID, report.Findings)
				})
			}
		})
	}
}
