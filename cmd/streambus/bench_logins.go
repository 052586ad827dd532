package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/bench"
)

func newBenchLogins(a *app) *cobra.Command {
	var t benchTarget
	var o bench.LoginsOptions
	c := &cobra.Command{
		Use:   "logins",
		Short: "Benchmark connection setup and authentication",
		Long: `Repeatedly connects, authenticates with the --tls-* and --sasl-* flags, and disconnects. TLS sessions are not resumed,
so every connection performs a full handshake.`,
		Example: `  streambus bench logins --tls-ca ca.pem --sasl-mechanism SCRAM-SHA-512 --sasl-user alice --sasl-password-file secret
  streambus bench logins --connections 64 --duration 30s --pid $(pgrep -x streambus)`,
		Args:              takes(0, 0),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	t.addCluster(a, c)
	f := c.Flags()
	f.IntVar(&o.Connections, "connections", 4, "concurrent connections")
	f.DurationVar(&o.Duration, "duration", 10*time.Second, "run time")
	f.DurationVar(&o.WarmUp, "warm-up", 0, "how long to run before measuring")
	f.BoolVar(&o.Once, "once", false, "authenticate each connection once and keep it open, as after a restart; --duration is the overall timeout")
	return a.bench(c, &t, func(ctx context.Context, target bench.Target) (*bench.Result, error) {
		o.Target, o.Progress = target, t.progress(a.err)
		return bench.Logins(ctx, o)
	})
}
