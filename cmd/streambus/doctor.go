package main

import (
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/admin/operations/doctor"
	"github.com/streambus/streambus/internal/health/production"
)

// productionTimeout exceeds the time that a broker waits for frozen nodes.
const productionTimeout = 15 * time.Second

func newDoctor(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "doctor",
		Short: "Diagnose connection and cluster problems, or check production readiness",
		Long: `Checks each step that a client takes from this machine: DNS, TCP, protocol and API versions, TLS, authentication, the
controller and metadata quorum, offline and under-replicated partitions, and every advertised listener (the most common
cause of failures). Run it on the client's machine, with the client's bootstrap servers and TLS and SASL settings.

Each finding has a severity (ok, warning, problem), an explanation and a suggested fix. The exit code is 1 if there is a
problem. The command is read-only.

With --production, it checks instead whether every node is set up for production: replication, racks, voters, security,
resource limits, backups, feature levels and preview features (docs/production.md). This needs DESCRIBE and
DESCRIBE_CONFIGS on the cluster. The exit code is 1 if a check fails or cannot run.`,
		Example: `  streambus doctor
  streambus doctor -b kafka.example.com:9092
  streambus doctor -b broker1:9092,broker2:9092 --timeout 2s
  streambus doctor -b kafka.example.com:9093 --tls-ca ca.pem --sasl-mechanism SCRAM-SHA-512 --sasl-user alice --sasl-password-file alice.txt
  streambus doctor --profile prod -o json
  streambus doctor --profile prod --production --ignore racks`,
		Args:              takes(0, 0),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	a.brokers(c)
	a.security(c)
	timeout := c.Flags().Duration("timeout", doctor.DefaultTimeout, "timeout for each check")
	checklist := c.Flags().Bool("production", false, "check the production readiness of all nodes")
	var ignore []string
	choices(c, &ignore, "ignore", "production checks whose findings are accepted", production.Names())
	format := a.read(c)
	c.RunE = func(*cobra.Command, []string) error {
		f, err := format()
		if err != nil {
			return err
		}
		if len(ignore) > 0 && !*checklist {
			return usage(c, errors.New("--ignore requires --production"))
		}
		ctx, stop := a.job.start()
		defer stop()
		t := a.target()
		run := func() (cli.Printable, bool, error) {
			if *checklist {
				t.Timeout = productionTimeout
				if c.Flags().Changed("timeout") {
					t.Timeout = *timeout
				}
				report, ready, err := operations.CheckProduction(ctx, t, ignore)
				return cli.WithTable(report, cli.WriteProductionReport), ready, err
			}
			report, err := doctor.Run(ctx, doctor.Options{Bootstrap: t.Bootstrap, TLS: t.TLS, TLSForHost: t.TLSForHost, SASL: t.SASL, Timeout: *timeout})
			return cli.WithTable(report, writeDoctorReport), err == nil && report.Healthy(), err
		}
		report, ok, err := run()
		if err != nil {
			return err
		}
		if err := cli.Print(a.out, f, report); err != nil {
			return err
		}
		if !ok {
			return errSilent
		}
		return nil
	}
	return c
}
