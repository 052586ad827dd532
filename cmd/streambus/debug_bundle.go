package main

import (
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/cli/debug"
)

func newDebugBundle(a *app) *cobra.Command {
	o := debug.BundleOptions{}
	c := &cobra.Command{
		Use:   "bundle [FILE]",
		Short: "Collect what somebody needs who looks for a problem",
		Long: `Writes a tar.gz with files about a running cluster: configurations without secrets, metadata, metrics, figures of the
last day, slow requests, the last lines of each node's log, profiles. There is no record in it, but there are names of
topics, groups, clients and hosts.

It is asked of the admin listener of one node, which asks the others. That needs the right to ALTER the cluster and,
from other machines, always a login.`,
		Example: `  streambus debug bundle
  streambus debug bundle /tmp/problem.tar.gz --profile-time 30s
  streambus debug bundle --admin https://broker1.example.com:8080 --tls-ca ca.pem --sasl-user admin --sasl-password-file FILE`,
		Args: takes(0, 1),
	}
	f := c.Flags()
	f.StringVar(&o.URL, "admin", "http://127.0.0.1:8080", "address of a node's admin listener")
	f.DurationVar(&o.Profile, "profile-time", 5*time.Second, "for how long the nodes profile their processors, 30s at most; 0: not at all")
	a.cluster(c)
	c.RunE = func(_ *cobra.Command, args []string) (err error) {
		name := debug.BundleName(time.Now())
		if len(args) > 0 {
			name = args[0]
		}
		file, err := os.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
		if err != nil {
			return err
		}
		ctx, stop := interruptible()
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
