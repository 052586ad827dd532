package main

import (
	"github.com/spf13/cobra"

	"github.com/streambus/streambus/cli"
	"github.com/streambus/streambus/cli/doctor"
)

func newDoctor(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "doctor",
		Short: "Diagnose connection and cluster problems",
		Long: `Checks each step that a client takes from this machine: DNS, TCP, protocol and API versions, TLS, authentication, the
controller and metadata quorum, offline and under-replicated partitions, and every advertised listener (the most common
cause of failures). Run it on the client's machine, with the client's bootstrap servers and TLS and SASL settings.

Each finding has a severity (ok, warning, problem), an explanation and a suggested fix. The exit code is 1 if there is a
problem. The command is read-only.`,
		Example: `  streambus doctor
  streambus doctor -b kafka.example.com:9092
  streambus doctor -b broker1:9092,broker2:9092 --timeout 2s
  streambus doctor -b kafka.example.com:9093 --tls-ca ca.pem --sasl-mechanism SCRAM-SHA-512 --sasl-user alice --sasl-password-file alice.txt
  streambus doctor --profile prod -o json`,
		Args:              takes(0, 0),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	a.brokers(c)
	a.security(c)
	timeout := c.Flags().Duration("timeout", doctor.DefaultTimeout, "timeout for each check")
	format := a.read(c)
	c.RunE = func(*cobra.Command, []string) error {
		f, err := format()
		if err != nil {
			return err
		}
		ctx, stop := a.job.start()
		defer stop()
		t := a.target()
		report, err := doctor.Run(ctx, doctor.Options{Bootstrap: t.Bootstrap, TLS: t.TLS, TLSForHost: t.TLSForHost, SASL: t.SASL, Timeout: *timeout})
		if err != nil {
			return err
		}
		if err := cli.Print(a.out, f, report); err != nil {
			return err
		}
		if !report.Healthy() {
			return errSilent
		}
		return nil
	}
	return c
}
