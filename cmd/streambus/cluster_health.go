package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/health"
)

func newClusterHealth(a *app) *cobra.Command {
	var o health.Options
	var p poll
	c := &cobra.Command{
		Use:   "health",
		Short: "Check the health of the cluster",
		Long: `Checks the quorum, nodes, partitions, disks, transactions, groups, tiered storage, backups, links, certificates and versions.
Each finding has a severity, the affected objects and the next step. The report ends with the latest results of
"cluster verify" and "backup verify".

The exit code is 0 if the cluster is healthy, and 1 after a critical, warning or unknown finding. Info findings do not count.
Groups with a warning are listed, but count only with --groups.`,
		Example: `  streambus cluster health
  streambus cluster health --watch
  streambus cluster health --exit-when-healthy --max-wait 10m --ignore certificate_expiring
  streambus cluster health --groups
  streambus cluster health -o json`,
		Args:              takes(0, 0),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	choices(c, &o.Ignore, "ignore", "checks to skip", health.Names(health.ClusterChecks))
	c.Flags().BoolVar(&o.Groups, "groups", false, "also fail if a group has a warning, or cannot be checked against its objective")
	c.Flags().BoolVarP(&p.watch, "watch", "w", false, "keep checking, and print a report whenever the findings change")
	c.Flags().BoolVar(&p.untilPassed, "exit-when-healthy", false, "like --watch, but exit once the cluster is healthy")
	return p.command(a, c, func(ctx context.Context, _ []string) (verdict, error) {
		report, err := operations.CheckHealth(ctx, a.target(), o)
		if err != nil {
			return verdict{}, err
		}
		return verdict{cli.WithTable(report, cli.WriteHealthReport), report.Findings, report.Healthy}, nil
	})
}

func newClusterRestartCheck(a *app) *cobra.Command {
	var ignore []string
	var p poll
	c := &cobra.Command{
		Use:   "restart-check NODE",
		Short: "Check that a node has caught up and is safe to stop",
		Long: `Exits with 0 if the node is in the ISR of all its partitions, and stopping it would neither cost the metadata quorum its
majority nor take a partition below min.insync.replicas.
In a rolling restart, run it with --wait before and after restarting each node.`,
		Example: `  streambus cluster restart-check 2
  streambus cluster restart-check 2 --wait --max-wait 30m`,
		Args:              takes(1, 1),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	choices(c, &ignore, "ignore", "checks to skip", health.Names(health.RestartChecks))
	c.Flags().BoolVar(&p.untilPassed, "wait", false, "keep checking until the check passes")
	return p.command(a, c, func(ctx context.Context, args []string) (verdict, error) {
		node, err := strconv.ParseUint(args[0], 10, 31)
		if err != nil {
			return verdict{}, usage(c, fmt.Errorf("invalid node id %q", args[0]))
		}
		result, err := operations.CheckRestart(ctx, a.target(), int32(node), ignore)
		if err != nil {
			return verdict{}, err
		}
		return verdict{cli.WithTable(result, cli.WriteRestartCheck), result.Findings, result.Ready}, nil
	})
}

// verdict is the result of one run of a check.
type verdict struct {
	output   cli.Printable
	findings []health.Finding
	passed   bool
}

// fingerprint leaves out details such as ages, which differ on every run.
func (v verdict) fingerprint() string {
	text := fmt.Sprintln(v.passed)
	for _, f := range v.findings {
		text += fmt.Sprintln(f.Check, f.Count)
		for _, o := range f.Objects {
			o.Detail = ""
			text += o.String()
		}
	}
	return text
}

// poll runs a check once or repeatedly.
type poll struct {
	watch, untilPassed bool
	interval, maxWait  time.Duration
}

func (p *poll) repeats() bool { return p.watch || p.untilPassed }

func (p *poll) command(a *app, c *cobra.Command, check func(context.Context, []string) (verdict, error)) *cobra.Command {
	c.Flags().DurationVar(&p.interval, "interval", time.Second, "time between repeated checks")
	c.Flags().DurationVar(&p.maxWait, "max-wait", 0, "stop repeating after this time; 0: never")
	a.cluster(c)
	format := a.read(c)
	c.RunE = func(_ *cobra.Command, args []string) error {
		f, err := format()
		switch {
		case err != nil:
			return err
		case p.interval <= 0 || p.maxWait < 0:
			return usage(c, errors.New("--interval and --max-wait must be positive"))
		case !p.repeats() && (c.Flags().Changed("interval") || c.Flags().Changed("max-wait")):
			return usage(c, errors.New("--interval and --max-wait apply only when watching or waiting"))
		}
		ctx, stop := interruptible()
		defer stop()
		if p.maxWait > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeoutCause(ctx, p.maxWait, fmt.Errorf("--max-wait of %s exceeded", p.maxWait))
			defer cancel()
		}
		return p.run(ctx, a, f, func() (verdict, error) { return check(ctx, args) })
	}
	return c
}

// run prints each result that differs from the previous one. It succeeds if the last completed check passed.
func (p *poll) run(ctx context.Context, a *app, format cli.Format, check func() (verdict, error)) error {
	var printed string
	var passed bool
	for ctx.Err() == nil {
		v, err := check()
		switch {
		case err != nil && ctx.Err() != nil:
			continue
		case err != nil && (!p.repeats() || permanent(err)):
			return err
		case err != nil && err.Error() != printed:
			printed = err.Error()
			a.say(a.diagnosis.Explain(err) + "; retrying")
		case err == nil && v.fingerprint() != printed:
			printed = v.fingerprint()
			if p.repeats() && format != cli.JSON { // also separates YAML documents
				fmt.Fprintln(a.out, "--- #", time.Now().Format(time.RFC3339))
			}
			if err := cli.Print(a.out, format, v.output); err != nil {
				return err
			}
		}
		passed = v.passed
		if !p.repeats() || passed && p.untilPassed {
			break
		}
		select {
		case <-ctx.Done():
		case <-time.After(p.interval):
		}
	}
	if passed {
		return nil
	}
	return errors.Join(errSilent, context.Cause(ctx))
}

// permanent reports whether an error would recur however long the command waits.
func permanent(err error) bool {
	_, invalid := errors.AsType[*operations.UsageError](err)
	code, _ := operations.BrokerError(err)
	return invalid || code != nil && !code.Retriable && code != kerr.BrokerNotAvailable
}
