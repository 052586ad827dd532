package node

import (
	"bytes"
	"context"
	"runtime/pprof"
	"time"

	"github.com/streambus/streambus/admin/telemetry/recent"
)

// diagnose returns the implementation of rpc.Options.Diagnose, which collects the recent log and the profiles of this
// process by file name. The CPU profile is omitted if another one is already running.
func (n *Node) diagnose() func(ctx context.Context, profile time.Duration) map[string][]byte {
	return func(ctx context.Context, profile time.Duration) map[string][]byte {
		files := map[string][]byte{}
		if h, ok := n.log.Handler().(*recent.Handler); ok {
			files["log.txt"] = h.Lines()
		}
		for name, debug := range map[string]int{"goroutine": 1, "goroutineleak": 1, "heap": 0, "mutex": 0, "block": 0} {
			var b bytes.Buffer
			suffix := ".pprof"
			if debug > 0 {
				suffix = ".txt"
			}
			if pprof.Lookup(name).WriteTo(&b, debug) == nil {
				files[name+suffix] = b.Bytes()
			}
		}
		var cpu bytes.Buffer
		if profile > 0 && pprof.StartCPUProfile(&cpu) == nil {
			timer := n.o.Env.Clock.NewTimer(profile)
			select {
			case <-timer.C():
			case <-ctx.Done():
				timer.Stop()
			}
			pprof.StopCPUProfile()
			files["cpu.pprof"] = cpu.Bytes()
		}
		return files
	}
}
