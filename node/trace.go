package node

import (
	"os"

	"github.com/streambus/streambus/telemetry/tracing"
)

// trace begins to send spans, if requests are to be traced.
func trace(n *Node) error {
	if n.o.Config.Float("trace.sample.ratio") == 0 {
		return nil
	}
	s, err := tracing.ReadSettings(os.Getenv, n.settings.nodeID)
	if err != nil {
		return err
	}
	e := tracing.New(s, func(err error) {
		n.log.Warn("traces can't be sent: they are dropped until this works again", "error", err)
	})
	n.metrics.Trace(e)
	n.running.Go(func() { e.Run(n.ending) })
	return nil
}
