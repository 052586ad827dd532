package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/bench"
)

func newBenchLogins(a *app) *cobra.Command {
	var t benchTarget
	var o bench.LoginsOptions
	c := &cobra.Command{
		Use:   "logins",
		Short: "Connect and log in, again and again",
		Long: `Connects, logs in as the flags of TLS and SASL say, and hangs up, as fast as it goes.
No session of TLS is resumed, so each connection costs what that of a new client does.`,
		Example: `  streambus bench logins --tls-ca ca.pem --sasl-mechanism SCRAM-SHA-512 --sasl-user alice --sasl-password-file secret
  streambus bench logins --connections 64 --duration 30s --pid $(pgrep -x streambus)`,
		Args:              takes(0, 0),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	t.addCluster(a, c)
	f := c.Flags()
	f.IntVar(&o.Connections, "connections", 4, "connections that are opened at a time")
	f.DurationVar(&o.Duration, "duration", 10*time.Second, "how long")
	f.DurationVar(&o.WarmUp, "warm-up", 0, "how long to run before measuring")
	f.BoolVar(&o.Once, "once", false, "each connection logs in once and stays, as after a restart; --duration is the limit for all")
	return a.bench(c, &t, func(ctx context.Context, target bench.Target) (*bench.Result, error) {
		o.Target, o.Progress = target, t.progress(a.err)
		return bench.Logins(ctx, o)
	})
}
