package main

import (
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/bundle"
	"github.com/streambus/streambus/admin/cli/debug"
)

func newDebugBundle(a *app) *cobra.Command {
	o := debug.BundleOptions{}
	c := &cobra.Command{
		Use:   "bundle [FILE]",
		Short: "Collect a support bundle",
		Long: `Writes a tar.gz with diagnostics from a running cluster: configuration without secrets, metadata, current metrics and
their last day of history, slow requests, recent log lines and profiles. It contains no records, but does contain the
names of topics, groups, clients and hosts.

The command calls the admin listener of one node, which collects from the others. It requires ALTER on the cluster.
Remote callers must always authenticate.`,
		Example: `  streambus debug bundle
  streambus debug bundle /tmp/problem.tar.gz --profile-time 30s
  streambus debug bundle --admin https://broker1.example.com:8080 --tls-ca ca.pem --sasl-user admin --sasl-password-file FILE`,
		Args: takes(0, 1),
	}
	f := c.Flags()
	f.StringVar(&o.URL, "admin", "http://127.0.0.1:8080", "URL of a node's admin listener")
	f.DurationVar(&o.Profile, "profile-time", 5*time.Second, "CPU profile duration, at most 30s; 0: no CPU profile")
	a.cluster(c)
	c.RunE = func(_ *cobra.Command, args []string) (err error) {
		if !strings.Contains(o.URL, "://") {
			return usage(c, fmt.Errorf("--admin %q must begin with http:// or https://", o.URL))
		}
		name := bundle.Name(time.Now())
		if len(args) > 0 {
			name = args[0]
		}
		file, err := os.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
		if err != nil {
			return err
		}
		ctx, stop := a.job.start()
		defer stop()
		result, err := debug.Bundle(ctx, a.target(), o, file)
		if closed := file.Close(); err == nil {
			err = closed
		}
		if err != nil {
			_ = os.Remove(name)
			return err
		}
		for _, w := range result.Warnings {
			a.say("warning: " + w)
		}
		fmt.Fprintf(a.out, "%s: %d files\n", name, result.Files)
		return nil
	}
	return c
}
